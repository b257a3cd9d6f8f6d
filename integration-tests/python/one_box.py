"""Measures how often the right picture is first for each kind of words that people type, all in one collection.

Usage: one_box.py HOST:PORT DATA_FOLDER OCR_MODEL_FOLDER RECEIPTS, with client/python on PYTHONPATH, and with Pillow. RECEIPTS has
receipts of the SROIE data set: NAME.jpg, and NAME.json with its `company` and `total`.
"""

import collections
import csv
import io
import json
import pathlib
import random
import sys

from PIL import Image, ImageDraw, ImageFont

import omma
from quality import fresh, store

FIRST = "Felix Annika Tobias Marisol Henrik Yusuf Priya Giulia Mateo Chloé Björn Ingrid Kwame Noor Rose Mark".split()
PLACES = "Oberdorf Lisbon Kyoto Tromsø Valparaíso Marrakesh Galway Dubrovnik Hobart Quebec Zürich Bath".split()
EVENTS = "birthday wedding picnic graduation hike concert breakfast market".split()
SIGNS = "FRESH GRAND SUMMER FINAL ORGANIC WEEKEND MIDNIGHT VINTAGE".split(), "SALE OPENING HARVEST OFFER BARGAIN".split()
KEYWORDS = (
    "heirloom allotment taxes insurance portfolio moodboard Christmas Diwali costume recipe kindergarten renovation "
    "Grandma apple orange dress kitchen gift lunch favourite 誕生日 旅行 Präsentation fiançailles"
).split()
XMP = (
    '<x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
    '<rdf:Description xmlns:dc="http://purl.org/dc/elements/1.1/"><dc:{0}><rdf:{1}><rdf:li>{2}</rdf:li></rdf:{1}></dc:{0}>'
    "</rdf:Description></rdf:RDF></x:xmpmeta>"
)


def saved(picture: Image.Image, xmp: str = "") -> bytes:
    file = io.BytesIO()
    picture.save(file, "JPEG", quality=90, xmp=xmp.encode())
    return file.getvalue()


def mistyped(word: str, dice: random.Random) -> str:
    at, letter = dice.randrange(1, len(word) - 1), dice.choice("aeinrst")
    head, own, tail = word[:at], word[at], word[at + 1 :]
    errors = [head + tail, head + letter + tail, head + letter + own + tail, head + tail[0] + own + tail[1:]]
    return dice.choice([error for error in errors if error != word])


def main() -> None:
    """Prints a table."""
    address, (data, model, receipts), dice = sys.argv[1], map(pathlib.Path, sys.argv[2:]), random.Random(1)
    paths = [data / row["path"] for row in csv.DictReader((data / "labels.csv").open())]
    dice.shuffle(paths)
    files: dict[str, bytes | pathlib.Path] = {f"DCIM/IMG_{n:04}.jpg": path for n, path in enumerate(paths)}
    unused, queries = iter(dice.sample(list(files), len(files))), collections.defaultdict(list)
    opened = lambda name: Image.open(files[name]).convert("RGB")  # noqa: E731

    queries["a file's name"] = [(pathlib.Path(name).stem, name) for name, _ in zip(unused, range(50))]
    for keyword, name in zip(KEYWORDS, unused):
        files[name] = saved(opened(name), XMP.format("subject", "Bag", keyword))
        queries["a keyword"].append((keyword.lower(), name))
        if len(keyword) > 4:
            queries["a keyword with a typing error"] += [(mistyped(keyword, dice), name) for _ in range(3)]
    for (who, where), name in zip(dice.sample([(who, where) for who in FIRST for where in PLACES], 50), unused):
        event = dice.choice(EVENTS)
        files[name] = saved(opened(name), XMP.format("description", "Alt", f"{who} at the {event} in {where}, with all of us"))
        queries["words of a caption"].append((f"{who} {event} {where}".lower(), name))
    for text, name in zip([f"{first} {second}" for first in SIGNS[0] for second in SIGNS[1]], unused):
        picture, font = opened(name), ImageFont.load_default(dice.randrange(18, 30))
        place = (dice.randrange(5, 30), dice.randrange(picture.height - 40))
        ImageDraw.Draw(picture).text(place, text, "white", font, stroke_width=2, stroke_fill="black")
        files[name] = saved(picture)
        queries["words drawn on a photo"].append((text.lower(), name))
    for truth in sorted(receipts.glob("*.json")):
        name, fields = f"Scans/scan{truth.stem}.jpg", json.loads(truth.read_text())
        files[name] = truth.with_suffix(".jpg")
        shop = " ".join(fields["company"].lower().split()[:2])
        queries["a shop and a total"].append((f"{shop} {fields['total'].lstrip('RM$ ')}", name))

    with omma.connect(address) as db:
        images = fresh(db, "one-box")
        images.add_model(model, gated=True)
        store(images, files.items())
        print("| query | queries | the right picture is first |")
        for kind, asked in queries.items():
            missed = [text for text, right in asked if [hit.id for hit in images.search(text=text, k=1)] != [right]]
            print(f"| {kind} | {len(asked)} | {1 - len(missed) / len(asked):.2f} |", flush=True)
            print(*missed, sep="; ", file=sys.stderr)


if __name__ == "__main__":
    main()
