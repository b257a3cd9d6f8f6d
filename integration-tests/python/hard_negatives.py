"""Pictures that look like copies of each other and are none: what a search for duplicates must leave alone.

Usage: hard_negatives.py DATA_FOLDER OUT_FOLDER [--seed N]. Writes OUT_FOLDER/KIND/SET-N.jpg or .png, 10 sets of 4
pictures for each kind. Those of a set are the look-alikes; no two files are copies. Each of the kinds video, product and
template alters photos of DATA_FOLDER, so keep DATA_FOLDER/photos and DATA_FOLDER/iconic out of the same collection.
"""

import argparse
import pathlib
import random

import numpy as np
from PIL import Image, ImageDraw, ImageFilter, ImageFont, ImageOps

SETS, EACH = 10, 4
WORDS = """order meeting delivery annual invoice customer payment report summer sale garden music night open house free
coffee train ticket river friday welcome thanks market school winter paper number office before little happy""".split()


def words(rng, count):
    return " ".join(rng.choices(WORDS, k=count))


def color(rng, low=0, high=255):
    return tuple(rng.randint(low, high) for _ in range(3))


def write(picture, place, text, size, fill, **more):
    ImageDraw.Draw(picture).text(place, text, font=ImageFont.load_default(size), fill=fill, **more)


def video(rng, number, photo):
    """A thing crosses the scene, of a sixteenth to a fifth of its height; the camera stands, pans or zooms."""
    scene, side = ImageOps.fit(photo(), (800, 560)), rng.randint(24, 72)
    thing, mask = ImageOps.fit(photo(), (side, side)), Image.new("L", (side, side))
    ImageDraw.Draw(mask).ellipse((side // 6, 1, side - side // 6, side - 2), fill=255)
    x, y, speed = rng.randint(200, 380), rng.randint(170, 300), rng.uniform(0.3, 1.2) * side
    pan, zoom = [(0, 0), (0, 0), (rng.uniform(3, 20), 0), (0, rng.uniform(3, 10))][number % 4]
    grain = np.random.default_rng(rng.getrandbits(32))
    for n in range(EACH):
        frame = scene.copy()
        frame.paste(thing, (round(x + n * speed), y + 3 * n), mask.filter(ImageFilter.GaussianBlur(1)))
        left, top = 60 + n * (pan + zoom), 100 + n * zoom * 9 / 16
        box = (left, top, 700 + n * (pan - zoom), 560 - top)
        pixels = np.asarray(frame.resize((640, 360), Image.BICUBIC, box)) + grain.normal(0, 2, (360, 640, 1))
        yield Image.fromarray(pixels.clip(0, 255).astype(np.uint8))


def page(rng, number, _photo):
    """One letterhead and layout with other text; in every third set, only one paragraph differs."""
    size, head, fixed = rng.randint(13, 22), words(rng, 3).title(), [words(rng, 20) for _ in range(70)]
    for _ in range(EACH):
        picture = Image.new("RGB", (827, 1169), "white")
        write(picture, (80, 60), head, 34, "navy")
        for line, y in enumerate(range(140, 1080, size * 3 // 2)):
            text = fixed[line] if number % 3 == 2 and line // 7 != 1 else words(rng, 20)
            if line % 7 != 6:
                write(picture, (80, y), text[: 1300 // size].rsplit(" ", 1)[0], size, "black")
        yield picture


def screenshot(rng, number, _photo):
    """One app, light or dark, on a phone or a desktop; all rows of its list differ, or only two."""
    (width, height), left = [((1280, 800), 260), ((540, 1080), 0)][number % 2]
    ground, ink = [("white", "#222"), ("#1e1f24", "#ddd")][number // 2 % 2]
    accent, menu = color(rng, 20, 170), [words(rng, 2) for _ in range(9)]
    fixed = [(words(rng, 2).title(), words(rng, 6)) for _ in range(14)]
    for _ in range(EACH):
        picture = Image.new("RGB", (width, height), ground)
        draw = ImageDraw.Draw(picture)
        draw.rectangle((0, 0, left, height), fill="#8a8f99")
        draw.rectangle((0, 0, width, 70), fill=accent)
        write(picture, (24, 18), menu[0].title(), 30, "white")
        for row, y in enumerate(range(90, height - 70, 80)):
            title, text = fixed[row] if number % 3 == 2 and row > 1 else (words(rng, 2).title(), words(rng, 6))
            if left:
                write(picture, (24, y), menu[row], 20, "white")
            draw.ellipse((left + 20, y, left + 70, y + 50), fill=accent)
            write(picture, (left + 90, y), title, 22, ink)
            write(picture, (left + 90, y + 30), text, 17, "gray")
            draw.line((left + 20, y + 66, width - 20, y + 66), fill="#999")
        yield picture


def product(rng, number, photo):
    """One catalog picture, in which the thing or only its middle has another hue; in half the sets at equal luma."""
    original = ImageOps.pad(photo("iconic"), (480, 480), color="white")
    y, cb, cr = np.moveaxis(np.asarray(original.convert("YCbCr"), float), 2, 0)
    chroma, rows = cb - 128 + 1j * (cr - 128), np.arange(480)[:, None]
    thing = (y < 235) & ((abs(rows - 240) < 90) if number % 3 == 2 else True)
    for n in range(EACH):
        dyed = np.maximum(abs(chroma), 30) * np.exp(1j * (number + (n + rng.uniform(-0.15, 0.15)) * 2 * np.pi / EACH))
        dyed, luma = np.where(thing, dyed, chroma), np.where(thing, y * (1 - number % 2 * 0.12 * n), y)
        pixels = np.dstack([luma, dyed.real + 128, dyed.imag + 128]).clip(0, 255).astype(np.uint8)
        yield Image.frombytes("YCbCr", original.size, pixels.tobytes()).convert("RGB")


def template(rng, number, photo):
    """Other words on one photo, in a bar above it, or on a drawn card."""
    ground, size, y = ImageOps.fit(photo(), (600, 600)), rng.randint(26, 52), rng.choice([60, 300, 540])
    draw, style = ImageDraw.Draw(ground), {"fill": "white", "stroke_width": 2, "stroke_fill": "black"}
    if number % 3 == 1:
        draw.rectangle((0, 0, 600, 110), fill="white")
        y, style = 55, {"fill": "black"}
    elif number % 3 == 2:
        draw.rectangle((0, 0, 600, 600), fill=color(rng, 170))
        for _ in range(25):
            left, top, side = rng.randint(0, 560), rng.choice([0, 450]) + rng.randint(0, 110), rng.randint(15, 60)
            draw.ellipse((left, top, left + side, top + side), fill=color(rng))
        y, style = 300, {"fill": color(rng, 0, 90)}
    for first in rng.sample(WORDS, EACH):
        picture = ground.copy()
        write(picture, (300, y), f"{first} {words(rng, rng.randint(0, 2))}".upper(), size, anchor="mm", **style)
        yield picture


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=pathlib.Path)
    parser.add_argument("out", type=pathlib.Path)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    rng = random.Random(arguments.seed)
    unused = {name: sorted((arguments.data / name).rglob("*.jpg")) for name in ("photos", "iconic")}

    def photo(folder="photos"):
        return Image.open(unused[folder].pop(rng.randrange(len(unused[folder])))).convert("RGB")

    for kind, ending in [(video, "jpg"), (page, "png"), (screenshot, "png"), (product, "jpg"), (template, "jpg")]:
        folder = arguments.out / kind.__name__
        folder.mkdir(parents=True, exist_ok=True)
        for number in range(SETS):
            for n, picture in enumerate(kind(rng, number, photo)):
                picture.save(folder / f"{number}-{n}.{ending}", quality=88)


if __name__ == "__main__":
    main()
