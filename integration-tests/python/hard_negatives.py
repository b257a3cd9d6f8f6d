"""Generates hard negatives for duplicate detection: images that are very similar, but are not copies.

Usage: hard_negatives.py DATA_FOLDER OUT_FOLDER [--seed N]. Writes OUT_FOLDER/KIND/SET-N.jpg or .png, 10 sets of 4
images for each kind. The images of a set resemble each other, but no two files are copies. Each of the kinds video,
product and template alters photos of DATA_FOLDER, so keep DATA_FOLDER/photos and DATA_FOLDER/iconic out of the same
collection.
"""

import argparse
import pathlib
import random

import numpy as np
from PIL import Image, ImageDraw, ImageFilter, ImageFont, ImageOps

SET_COUNT = 10
IMAGES_PER_SET = 4
WORDS = """order meeting delivery annual invoice customer payment report summer sale garden music night open house free
coffee train ticket river friday welcome thanks market school winter paper number office before little happy""".split()


def random_words(rng, count):
    return " ".join(rng.choices(WORDS, k=count))


def random_color(rng, low=0, high=255):
    return tuple(rng.randint(low, high) for _ in range(3))


def draw_text(image, position, text, size, fill, **options):
    ImageDraw.Draw(image).text(position, text, font=ImageFont.load_default(size), fill=fill, **options)


def video(rng, number, photo):
    """Yields frames in which an object, 1/16 to 1/5 of the frame height, moves while the camera is still, pans or
    zooms.
    """
    scene = ImageOps.fit(photo(), (800, 560))
    side = rng.randint(24, 72)
    subject = ImageOps.fit(photo(), (side, side))
    mask = Image.new("L", (side, side))
    ImageDraw.Draw(mask).ellipse((side // 6, 1, side - side // 6, side - 2), fill=255)
    x = rng.randint(200, 380)
    y = rng.randint(170, 300)
    speed = rng.uniform(0.3, 1.2) * side
    pan, zoom = [(0, 0), (0, 0), (rng.uniform(3, 20), 0), (0, rng.uniform(3, 10))][number % 4]
    grain = np.random.default_rng(rng.getrandbits(32))

    for n in range(IMAGES_PER_SET):
        frame = scene.copy()
        frame.paste(subject, (round(x + n * speed), y + 3 * n), mask.filter(ImageFilter.GaussianBlur(1)))
        left = 60 + n * (pan + zoom)
        top = 100 + n * zoom * 9 / 16
        box = (left, top, 700 + n * (pan - zoom), 560 - top)
        pixels = np.asarray(frame.resize((640, 360), Image.BICUBIC, box)) + grain.normal(0, 2, (360, 640, 1))
        yield Image.fromarray(pixels.clip(0, 255).astype(np.uint8))


def page(rng, number, _photo):
    """Yields letters with the same layout but different text. In every third set, only one paragraph differs."""
    size = rng.randint(13, 22)
    head = random_words(rng, 3).title()
    shared_text = [random_words(rng, 20) for _ in range(70)]
    for _ in range(IMAGES_PER_SET):
        image = Image.new("RGB", (827, 1169), "white")
        draw_text(image, (80, 60), head, 34, "navy")
        for line, y in enumerate(range(140, 1080, size * 3 // 2)):
            text = shared_text[line] if number % 3 == 2 and line // 7 != 1 else random_words(rng, 20)
            if line % 7 != 6:
                draw_text(image, (80, y), text[: 1300 // size].rsplit(" ", 1)[0], size, "black")
        yield image


def screenshot(rng, number, _photo):
    """Yields screenshots of one app, light or dark, on a phone or desktop. Either all list rows differ, or only two."""
    (width, height), left = [((1280, 800), 260), ((540, 1080), 0)][number % 2]
    background, text_color = [("white", "#222"), ("#1e1f24", "#ddd")][number // 2 % 2]
    accent = random_color(rng, 20, 170)
    menu = [random_words(rng, 2) for _ in range(9)]
    shared_text = [(random_words(rng, 2).title(), random_words(rng, 6)) for _ in range(14)]

    for _ in range(IMAGES_PER_SET):
        image = Image.new("RGB", (width, height), background)
        draw = ImageDraw.Draw(image)
        draw.rectangle((0, 0, left, height), fill="#8a8f99")
        draw.rectangle((0, 0, width, 70), fill=accent)
        draw_text(image, (24, 18), menu[0].title(), 30, "white")

        for row, y in enumerate(range(90, height - 70, 80)):
            title, text = (
                shared_text[row]
                if number % 3 == 2 and row > 1
                else (random_words(rng, 2).title(), random_words(rng, 6))
            )
            if left:
                draw_text(image, (24, y), menu[row], 20, "white")
            draw.ellipse((left + 20, y, left + 70, y + 50), fill=accent)
            draw_text(image, (left + 90, y), title, 22, text_color)
            draw_text(image, (left + 90, y + 30), text, 17, "gray")
            draw.line((left + 20, y + 66, width - 20, y + 66), fill="#999")
        yield image


def product(rng, number, photo):
    """Yields a catalog photo in which the product, or only its middle, is recolored. Half of the sets keep the same
    luma.
    """
    original = ImageOps.pad(photo("iconic"), (480, 480), color="white")
    y, cb, cr = np.moveaxis(np.asarray(original.convert("YCbCr"), float), 2, 0)
    chroma = cb - 128 + 1j * (cr - 128)
    rows = np.arange(480)[:, None]
    subject = (y < 235) & ((abs(rows - 240) < 90) if number % 3 == 2 else True)

    for n in range(IMAGES_PER_SET):
        new_chroma = np.maximum(abs(chroma), 30) * np.exp(
            1j * (number + (n + rng.uniform(-0.15, 0.15)) * 2 * np.pi / IMAGES_PER_SET)
        )
        new_chroma = np.where(subject, new_chroma, chroma)
        luma = np.where(subject, y * (1 - number % 2 * 0.12 * n), y)
        pixels = np.dstack([luma, new_chroma.real + 128, new_chroma.imag + 128]).clip(0, 255).astype(np.uint8)
        yield Image.frombytes("YCbCr", original.size, pixels.tobytes()).convert("RGB")


def template(rng, number, photo):
    """Yields different captions on one photo, in a bar above it, or on a generated card."""
    background = ImageOps.fit(photo(), (600, 600))
    size = rng.randint(26, 52)
    y = rng.choice([60, 300, 540])
    draw = ImageDraw.Draw(background)
    style = {"fill": "white", "stroke_width": 2, "stroke_fill": "black"}
    if number % 3 == 1:
        draw.rectangle((0, 0, 600, 110), fill="white")
        y = 55
        style = {"fill": "black"}
    elif number % 3 == 2:
        draw.rectangle((0, 0, 600, 600), fill=random_color(rng, 170))
        for _ in range(25):
            left = rng.randint(0, 560)
            top = rng.choice([0, 450]) + rng.randint(0, 110)
            side = rng.randint(15, 60)
            draw.ellipse((left, top, left + side, top + side), fill=random_color(rng))
        y = 300
        style = {"fill": random_color(rng, 0, 90)}

    for first in rng.sample(WORDS, IMAGES_PER_SET):
        image = background.copy()
        draw_text(
            image, (300, y), f"{first} {random_words(rng, rng.randint(0, 2))}".upper(), size, anchor="mm", **style
        )
        yield image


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

    for kind, extension in [(video, "jpg"), (page, "png"), (screenshot, "png"), (product, "jpg"), (template, "jpg")]:
        folder = arguments.out / kind.__name__
        folder.mkdir(parents=True, exist_ok=True)
        for number in range(SET_COUNT):
            for n, image in enumerate(kind(rng, number, photo)):
                image.save(folder / f"{number}-{n}.{extension}", quality=88)


if __name__ == "__main__":
    main()
