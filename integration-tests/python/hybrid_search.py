"""Measures the top-1 accuracy of hybrid search for file names, keywords, captions and visible text, in one collection.

Usage: hybrid_search.py HOST:PORT DATA_FOLDER OCR_MODEL_FOLDER RECEIPTS, with client/python on PYTHONPATH, and with
Pillow. RECEIPTS has receipts of the SROIE dataset: NAME.jpg, and NAME.json with its `company` and `total`.
"""

import collections
import csv
import io
import json
import pathlib
import random
import sys

import omma
from PIL import Image, ImageDraw, ImageFont

from quality import ingest_all, recreate_collection

FIRST_NAMES = (
    "Felix Annika Tobias Marisol Henrik Yusuf Priya Giulia Mateo Chloé Björn Ingrid Kwame Noor Rose Mark".split()
)
PLACES = "Oberdorf Lisbon Kyoto Tromsø Valparaíso Marrakesh Galway Dubrovnik Hobart Quebec Zürich Bath".split()
EVENTS = "birthday wedding picnic graduation hike concert breakfast market".split()
SIGNS = (
    "FRESH GRAND SUMMER FINAL ORGANIC WEEKEND MIDNIGHT VINTAGE".split(),
    "SALE OPENING HARVEST OFFER BARGAIN".split(),
)
KEYWORDS = (
    "heirloom allotment taxes insurance portfolio moodboard Christmas Diwali costume recipe kindergarten renovation "
    "Grandma apple orange dress kitchen gift lunch favourite 誕生日 旅行 Präsentation fiançailles"
).split()
XMP = (
    '<x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
    '<rdf:Description xmlns:dc="http://purl.org/dc/elements/1.1/"><dc:{0}><rdf:{1}><rdf:li>{2}</rdf:li></rdf:{1}></dc:{0}>'
    "</rdf:Description></rdf:RDF></x:xmpmeta>"
)


def encode_jpeg(image: Image.Image, xmp: str = "") -> bytes:
    file = io.BytesIO()
    image.save(file, "JPEG", quality=90, xmp=xmp.encode())
    return file.getvalue()


def add_typo(word: str, rng: random.Random) -> str:
    index = rng.randrange(1, len(word) - 1)
    letter = rng.choice("aeinrst")
    head = word[:index]
    original = word[index]
    tail = word[index + 1 :]
    errors = [head + tail, head + letter + tail, head + letter + original + tail, head + tail[0] + original + tail[1:]]
    return rng.choice([error for error in errors if error != word])


def main() -> None:
    """Prints a table."""
    address = sys.argv[1]
    (data, model, receipts) = map(pathlib.Path, sys.argv[2:])
    rng = random.Random(1)
    paths = [data / row["path"] for row in csv.DictReader((data / "labels.csv").open())]
    rng.shuffle(paths)
    files: dict[str, bytes | pathlib.Path] = {f"DCIM/IMG_{n:04}.jpg": path for n, path in enumerate(paths)}
    unused = iter(rng.sample(list(files), len(files)))
    queries = collections.defaultdict(list)
    open_image = lambda name: Image.open(files[name]).convert("RGB")  # noqa: E731

    queries["a file's name"] = [(pathlib.Path(name).stem, name) for name, _ in zip(unused, range(50))]
    for keyword, name in zip(KEYWORDS, unused):
        files[name] = encode_jpeg(open_image(name), XMP.format("subject", "Bag", keyword))
        queries["a keyword"].append((keyword.lower(), name))
        if len(keyword) > 4:
            queries["a keyword with a typo"] += [(add_typo(keyword, rng), name) for _ in range(3)]
    for (person, city), name in zip(
        rng.sample([(person, city) for person in FIRST_NAMES for city in PLACES], 50), unused
    ):
        event = rng.choice(EVENTS)
        files[name] = encode_jpeg(
            open_image(name), XMP.format("description", "Alt", f"{person} at the {event} in {city}, with all of us")
        )
        queries["words of a caption"].append((f"{person} {event} {city}".lower(), name))
    for text, name in zip([f"{first} {second}" for first in SIGNS[0] for second in SIGNS[1]], unused):
        image = open_image(name)
        font = ImageFont.load_default(rng.randrange(18, 30))
        place = (rng.randrange(5, 30), rng.randrange(image.height - 40))
        ImageDraw.Draw(image).text(place, text, "white", font, stroke_width=2, stroke_fill="black")
        files[name] = encode_jpeg(image)
        queries["words drawn on a photo"].append((text.lower(), name))
    for truth in sorted(receipts.glob("*.json")):
        name = f"Scans/scan{truth.stem}.jpg"
        fields = json.loads(truth.read_text())
        files[name] = truth.with_suffix(".jpg")
        shop = " ".join(fields["company"].lower().split()[:2])
        queries["a shop and a total"].append((f"{shop} {fields['total'].lstrip('RM$ ')}", name))

    with omma.connect(address) as db:
        images = recreate_collection(db, "hybrid-search")
        images.add_model(model, prefilter=True)
        ingest_all(images, files.items())
        print("| query | queries | top-1 accuracy |")
        for kind, cases in queries.items():
            missed = [
                text
                for text, expected_id in cases
                if [hit.id for hit in images.search(text=text, k=1)] != [expected_id]
            ]
            print(f"| {kind} | {len(cases)} | {1 - len(missed) / len(cases):.2f} |", flush=True)
            print(*missed, sep="; ", file=sys.stderr)


if __name__ == "__main__":
    main()
