"""Measures region search for docs/reference/benchmarks.md, using a running server.

Usage: regions.py HOST:PORT DATA_FOLDER SCENES_FOLDER, with client/python on PYTHONPATH.

SCENES_FOLDER is searched recursively for photos. If it has YOLO labels (NAME.txt, with lines "class x y width height"),
they define the objects. Otherwise, random boxes are used.
"""

import csv
import io
import pathlib
import random
import sys
import time

import numpy as np
import omma
from PIL import Image

from quality import ingest_all

SEED = 48
OBJECT_COUNT = 300
# The minimum and maximum fraction of a scene that an object covers.
OBJECT_AREA = (0.02, 0.15)


def jpeg(image: Image.Image) -> bytes:
    """Encodes an image as JPEG."""
    file = io.BytesIO()
    image.convert("RGB").save(file, "JPEG", quality=90)
    return file.getvalue()


def create_collection(db: omma.Client, name: str, files: dict, *, regions: bool) -> omma.Collection:
    """Creates a collection with these files, and prints the ingestion time."""
    if name in [info.name for info in db.collections()]:
        db.delete_collection(name, purge=True)
    images = db.collection(name, create=True, regions=regions)
    started = time.perf_counter()
    ingest_all(images, files.items())
    print(f"\n{name}: {len(files)} images, {1000 * (time.perf_counter() - started) / len(files):.0f} ms each")
    return images


def iou(hit_box, true_box) -> float:
    """Returns the intersection over union of two boxes. A hit without a box covers the whole image."""
    a = tuple(hit_box or (0, 0, 1, 1))
    b = tuple(true_box)
    sides = [max(0, min(a[i] + a[i + 2], b[i] + b[i + 2]) - max(a[i], b[i])) for i in (0, 1)]
    return sides[0] * sides[1] / (a[2] * a[3] + b[2] * b[3] - sides[0] * sides[1])


def measure_modes(images: omma.Collection, queries: list[tuple[bytes, dict]]) -> None:
    """Prints the accuracy of each search mode. Each query has a dict from the scenes that contain it to its boxes."""
    modes = {
        "without regions": {"without_regions": True},
        "without regions, with a box": {"without_regions": True, "box": (0, 0, 1, 1)},
        "with regions": {},
    }

    for mode, options in modes.items():
        top_1 = []
        top_10 = []
        overlaps = []
        started = time.perf_counter()

        for image, expected in queries:
            hits = list(images.search(image, k=10, **options))
            top_1.append(hits[0].id in expected)
            top_10.append(any(hit.id in expected for hit in hits))
            if top_1[-1]:
                overlaps.append(iou(hits[0].box, expected[hits[0].id]) >= 0.5)

        elapsed = 1000 * (time.perf_counter() - started) / len(queries)
        print(
            f"  {mode:36} first {np.mean(top_1):.3f}, among ten {np.mean(top_10):.3f}, "
            f"box right {np.mean(overlaps):.3f}, {elapsed:.0f} ms, {len(queries)} queries"
        )


def measure_objects(db: omma.Client, folder: pathlib.Path, scenes: list[pathlib.Path], rng: random.Random) -> None:
    """Searches for objects that are cropped from the stored scenes."""
    labels = {path.stem: path for path in folder.rglob("*.txt") if "segmentation" not in str(path)}
    boxes = []
    for scene in scenes:
        for line in labels[scene.stem].read_text().splitlines() if scene.stem in labels else []:
            x, y, width, height = map(float, line.split()[1:5])
            if OBJECT_AREA[0] <= width * height <= OBJECT_AREA[1]:
                boxes.append((scene, (x - width / 2, y - height / 2, width, height)))
    for _ in range(0 if boxes else OBJECT_COUNT):
        side = rng.uniform(*OBJECT_AREA) ** 0.5
        boxes.append((rng.choice(scenes), (rng.uniform(0, 1 - side), rng.uniform(0, 1 - side), side, side)))

    queries = []
    for scene, (left, top, width, height) in rng.sample(boxes, min(OBJECT_COUNT, len(boxes))):
        image = Image.open(scene)
        corners = np.array([left, top, left + width, top + height]) * (image.size * 2)
        queries.append((jpeg(image.crop(tuple(corners))), {scene.name: (left, top, width, height)}))

    images = create_collection(db, "objects", {scene.name: scene for scene in scenes}, regions=True)
    measure_modes(images, queries)


def measure_products(
    db: omma.Client, data: pathlib.Path, rows: list[dict], scenes: list[pathlib.Path], rng: random.Random
) -> None:
    """A photo of each product is pasted into a scene. The query is that photo, or another one of the product."""
    by_class = {}
    files = {}
    same_photo_queries = []
    other_photo_queries = []

    for row in rows:
        if row["dataset"] == "grocery":
            by_class.setdefault(row["class"], []).append(data / row["path"])
    for (name, photos), path in zip(by_class.items(), rng.sample(scenes, len(by_class))):
        scene = Image.open(path).convert("RGB")
        side = int((rng.uniform(0.06, OBJECT_AREA[1]) * scene.width * scene.height) ** 0.5)
        left = rng.randint(0, max(0, scene.width - side))
        top = rng.randint(0, max(0, scene.height - side))
        pasted = Image.open(photos[0])
        pasted.thumbnail((side, side))
        scene.paste(pasted, (left, top))
        files[name] = jpeg(scene)
        box = np.array([left, top, *pasted.size]) / (scene.size * 2)
        same_photo_queries.append((photos[0].read_bytes(), {name: box}))
        other_photo_queries += [(photo.read_bytes(), {name: box}) for photo in photos[1:3]]

    images = create_collection(db, "products", files, regions=True)
    for title, queries in (("the pasted photo", same_photo_queries), ("another photo", other_photo_queries)):
        print(f" {title}")
        measure_modes(images, queries)


def main() -> None:
    """Prints the results for cropped objects and for pasted products."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    folder = pathlib.Path(sys.argv[3])
    by_path = {row["path"]: row for row in csv.DictReader((data / "labels.csv").open())}
    rows = [row for path, row in by_path.items() if path.startswith("photos/")]
    scenes = sorted({path.name: path for path in folder.rglob("*") if path.suffix in (".jpg", ".webp")}.values())

    with omma.connect(address) as db:
        measure_objects(db, folder, scenes, random.Random(SEED))
        measure_products(db, data, rows, scenes, random.Random(SEED))


if __name__ == "__main__":
    main()
