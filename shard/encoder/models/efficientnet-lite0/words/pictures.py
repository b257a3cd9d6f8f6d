"""Directions of their own for common things that none of the model's classes shows.

Each is the mean embedding of a few free pictures, less the mean of others that it should be told apart from. Only these means
go into the table. Where the pictures come from, and what allows it:

- `clipart`: Debian's openclipart-png; public domain.
- `art`: paintings and prints of Dürer's to van Gogh's time, out of Debian's gcompris-qt-data; the works are in the public domain.
- `photo`: PyPI's scikit-image; public domain or CC0.
- `deep-sky`, `planet`: Debian's stellarium-data, whose file of credits allows it: photographs of the Grasslands Observatory and
  others, free to use or under CC BY 3.0, and maps of planets by NASA, JPL-Caltech, Björn Jónsson and James Hastings-Trew.
- `page`: drawn here.
"""

import io
import random
import re
import struct
import zipfile
import zlib
from pathlib import Path

import numpy as np
import onnxruntime
from PIL import Image, ImageDraw, ImageFont

SHARE = "debian/usr/share"
PORTRAITS = "art/(MonaLisa|HokusaiWoman|HokusaiOiran|renoir-filles|cassat|PortraitOfPere)"
SCENES = "art/(PieterBruegel|bazille|gogh_auvert|VincentVanGogh0013|VincentVanGogh0019|EjiriSuruga)"
PEOPLE = "clipart/people/(a_happy_boy|a_man_sing|a_youngster|grandpa|enthusiast)|photo/(astronaut|camera)"
MOONS = "planet/moon|clipart/geography/astronomy/moon-"
# Name, pictures that show it, pictures that do not: patterns of the pictures' names.
OWN = [
    ("portrait", PORTRAITS, "art/"),
    ("person", f"{PEOPLE}|{PORTRAITS}", "photo/|art/"),
    ("landscape", SCENES, "photo/|art/"),
    ("painting", "art/", "photo/"),
    ("drawing", "clipart/", "photo/|art/"),
    ("text", "page/|photo/(page|text)", "photo/|art/"),
    ("map", "clipart/geography/[^/]*$", "clipart/"),
    ("planet", "planet/(?!moon)", f"photo/|art/|deep-sky/|{MOONS}"),
    ("moon", MOONS, "photo/|art/"),
    ("nebula", "deep-sky/", "photo/|art/|planet/"),
    ("flower", "clipart/plants/flowers/", "clipart/"),
    ("house", "clipart/buildings/homes/", "clipart/"),
]
PHOTOS = "astronaut camera coffee chelsea rocket motorcycle_left gravel grass brick coins hubble_deep_field page text horse moon"
DEEP_SKY = "n281 n6543 n6960 n7023 ic4592 ic4601 n891 n1333 n2903oleg n3190oleg n4490 n7129 etaCarinae m31 m74 m77 m83 m98 m99"
PLANETS = ["mars", "jupiter", "earth_cmap", "mercury", "neptune", "uranus", "saturn", "moon"]
LIGHTS = [(-0.5, -0.3, 0.8), (0.8, 0.1, 0.5), (0, 0, 1)]


def directions(folder, model):
    """The names of OWN, and a row for each, of about the length that its pictures give."""
    session = onnxruntime.InferenceSession(model, providers=["CPUExecutionProvider"])
    embedded = {name: embed(session, picture) for name, picture in pictures(Path(folder))}
    mean = lambda pattern: np.mean([row for name, row in embedded.items() if re.match(pattern, name)], axis=0)
    return [name for name, _, _ in OWN], np.array([mean(shown) - mean(others) for _, shown, others in OWN])


def embed(session, picture, squashed_share=0.0):
    """As the encoder does it: the middle of the picture, 224 pixels of 256, mixed with a share of the whole one."""
    picture = Image.alpha_composite(Image.new("RGBA", picture.size, "white"), picture.convert("RGBA")).convert("RGB")
    squashed, scale = picture.resize((224, 224), Image.Resampling.BICUBIC), 256 / min(picture.size)
    picture = picture.resize([max(256, round(side * scale)) for side in picture.size], Image.Resampling.BICUBIC)
    left, top = ((side - 224) // 2 for side in picture.size)
    row = run(session, picture.crop((left, top, left + 224, top + 224)))
    if not squashed_share:
        return row
    row += squashed_share * (run(session, squashed) - row)
    return row / np.linalg.norm(row)


def run(session, picture):
    """The embedding of 224 x 224 pixels."""
    pixels = np.asarray(picture, np.float32)
    row = session.run(None, {"pixel_values": ((pixels - 127) / 128).transpose(2, 0, 1)[None]})[0][0]
    return row / np.linalg.norm(row)


def pictures(folder):
    """All of them, with their names."""
    clipart = folder / SHARE / "openclipart/png"
    every = sorted(path for path in clipart.rglob("*.png") if path.stat().st_size < 100_000)
    wanted = "(people/(a_|grandpa|enthus)|plants/flowers|buildings/homes|geography/)"
    for index, path in enumerate(every):
        name = path.relative_to(clipart).as_posix()
        if re.match(wanted, name) or index % 60 == 0:
            yield f"clipart/{name}", Image.open(path)
    for activity in ("paintings", "details"):
        yield from paintings(resources(folder / SHARE / f"gcompris-qt/rcc/{activity}.rcc"))
    wheel = zipfile.ZipFile(next(folder.glob("scikit_image-*.whl")))
    for name in wheel.namelist():
        found = re.fullmatch(r"skimage/data/(\w+)\.(png|jpg)", name)
        if found and found[1] in PHOTOS.split():
            yield f"photo/{found[1]}", Image.open(io.BytesIO(wheel.read(name)))
    for name in DEEP_SKY.split():
        yield f"deep-sky/{name}", Image.open(folder / SHARE / f"stellarium/nebulae/default/{name}.png").convert("RGB")
    for name in PLANETS:
        texture = Image.open(folder / SHARE / f"stellarium/textures/{name}.png").convert("RGB")
        for index, light in enumerate(LIGHTS):
            yield f"planet/{name}/{index}", planet(texture, light, 0.3 + 0.08 * index, 0.2 + 0.3 * index)
    for seed in range(16):
        yield f"page/{seed}", page(random.Random(seed))


def resources(path):
    """The files in a binary resource file of Qt: a tree of nodes, their names and their data."""
    data = path.read_bytes()
    version, tree, contents, names = struct.unpack(">4I", data[4:20])
    size = 14 if version == 1 else 22
    waiting, files = [0], {}
    while waiting:
        node = data[tree + waiting.pop() * size :]
        name, flags, first, second = struct.unpack(">IHII", node[:14])
        if flags & 2:
            waiting += range(second, second + first)
        else:
            (length,) = struct.unpack(">H", data[names + name : names + name + 2])
            begin = contents + second
            (count,) = struct.unpack(">I", data[begin : begin + 4])
            title = data[names + name + 6 : names + name + 6 + 2 * length].decode("utf-16-be")
            file = data[begin + 4 : begin + 4 + count]
            files[title] = zlib.decompress(file[4:]) if flags & 1 else file
    return files


def paintings(files):
    """Whole pictures: some lie there cut into the pieces of a puzzle, with a file that says where each belongs."""
    for name, data in files.items():
        if re.match("(Gogh|VincentVan|Van_Gogh|Eglise|PortraitOf).*_background.webp", name):
            yield f"art/{name}", Image.open(io.BytesIO(data))
        pieces = re.findall(r'image/([\w-]+\.webp)",\s*"x" *: *"([\d.]+)",\s*"y" *: *"([\d.]+)"', data.decode("latin1"))
        if name.startswith("board") and len(pieces) > 3 and not pieces[0][0].endswith("_0.webp"):
            whole = Image.new("RGBA", (702, 515))
            for piece, x, y in pieces:
                piece = Image.open(io.BytesIO(files[piece])).convert("RGBA")
                corner = round(float(x) * 702 - piece.width / 2), round(float(y) * 515 - piece.height / 2)
                whole.paste(piece, corner, piece)
            yield f"art/{pieces[0][0]}", whole.crop(whole.getbbox())


def planet(texture, light, radius, turn):
    """A sphere on black, lit from one side."""
    colors, size = np.asarray(texture, np.float32), 256
    y, x = (np.mgrid[:size, :size] - size / 2 + 0.5) / (size * radius)
    beyond = 1 - x * x - y * y
    z = np.sqrt(np.clip(beyond, 0, 1))
    rows = np.clip((np.arcsin(np.clip(y, -1, 1)) / np.pi + 0.5) * len(colors), 0, len(colors) - 1).astype(int)
    columns = ((np.arctan2(x, z) / (2 * np.pi) + turn) * colors.shape[1]).astype(int) % colors.shape[1]
    shade = np.clip((x * light[0] + y * light[1] + z * light[2]) / np.linalg.norm(light), 0, 1) ** 0.7
    shade *= np.clip(beyond * 40, 0, 1)
    return Image.fromarray((colors[rows, columns] * shade[..., None]).astype(np.uint8))


def page(chance):
    """Lines of nonsense in black on white or nearly so."""
    sheet = Image.new("RGB", (480, chance.choice([360, 480, 640])), chance.choice(["white", "#f4f0e6", "#eeeeee"]))
    size, draw, y = chance.choice([11, 14, 18, 24]), ImageDraw.Draw(sheet), 24
    while y < sheet.height - 20:
        words = ("".join(chance.choices("etaoinshrdlu", k=chance.randint(2, 9))) for _ in range(480 // (4 * size)))
        if chance.random() > 0.12:
            draw.text((24, y), " ".join(words), font=ImageFont.load_default(size), fill="black")
        y += int(size * 1.45)
    return sheet
