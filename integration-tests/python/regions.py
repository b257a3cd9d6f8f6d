"""Makes the tables of docs/guides/region-search.md through a running server.

Usage: regions.py HOST:PORT DATA_FOLDER SCENES_FOLDER [TABLE ...], with client/python on PYTHONPATH. The tables are strips,
things, products and wholes; without any, all are made. SCENES_FOLDER has photos at any depth. If it also has labels in YOLO's
format (a NAME.txt for each photo, with lines "class x y width height"), the things are those; otherwise, random boxes.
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
from quality import precision_and_average_precision, store

THINGS = 300
# The share of its scene that a thing covers.
AREA = (0.02, 0.15)


def jpeg(picture: Image.Image) -> bytes:
    """As a file."""
    file = io.BytesIO()
    picture.convert("RGB").save(file, "JPEG", quality=90)
    return file.getvalue()


def collection(db: omma.Client, name: str, pictures: dict, *, regions: bool) -> omma.Collection:
    """A new one with these pictures. Prints what storing them took."""
    if name in [known.name for known in db.collections()]:
        db.delete_collection(name)
    images, begun = db.collection(name, create=True, regions=regions), time.perf_counter()
    store(images, pictures.items())
    print(f"\n{name}: {len(pictures)} pictures, {1000 * (time.perf_counter() - begun) / len(pictures):.0f} ms each")
    return images


def overlap(found, true) -> float:
    """Intersection over union of two boxes; a hit without one has the whole picture."""
    a, b = tuple(found or (0, 0, 1, 1)), tuple(true)
    sides = [max(0, min(a[i] + a[i + 2], b[i] + b[i + 2]) - max(a[i], b[i])) for i in (0, 1)]
    return sides[0] * sides[1] / (a[2] * a[3] + b[2] * b[3] - sides[0] * sides[1])


def find(images: omma.Collection, queries: list[tuple[bytes, dict]]) -> None:
    """Each query comes with the scenes that have it, and where. Prints a row for each way to search."""
    ways = {
        "without regions": {"without_regions": True},
        "without regions, with a box": {"without_regions": True, "box": (0, 0, 1, 1)},
        "with regions": {},
    }
    for way, options in ways.items():
        first, among_ten, overlaps, begun = [], [], [], time.perf_counter()
        for picture, right in queries:
            hits = list(images.search(picture, k=10, **options))
            first.append(hits[0].id in right)
            among_ten.append(any(hit.id in right for hit in hits))
            overlaps += [overlap(hits[0].box, right[hits[0].id]) >= 0.5] if first[-1] else []
        took = 1000 * (time.perf_counter() - begun) / len(queries)
        print(
            f"  {way:36} first {np.mean(first):.3f}, among ten {np.mean(among_ten):.3f}, "
            f"box right {np.mean(overlaps):.3f}, {took:.0f} ms, {len(queries)} queries"
        )


def strips(db: omma.Client, photos: list[pathlib.Path], rng: random.Random) -> None:
    """Four photos side by side or on top of each other, found by the outer ones."""
    chosen, stored, queries = rng.sample(photos, 200), {}, []
    for n in range(50):
        quarters = [Image.open(path).convert("RGB").resize((300, 300)) for path in chosen[4 * n : 4 * n + 4]]
        stored[str(n)] = jpeg(Image.fromarray(np.concatenate([np.asarray(one) for one in quarters], axis=n % 2)))
        queries += [(jpeg(quarters[end]), str(n)) for end in (0, 3)]
    images = collection(db, "strips", stored, regions=False)
    print(f"  first: {sum(images.search(picture, k=1)[0].id == strip for picture, strip in queries)} of {len(queries)}")


def things(db: omma.Client, folder: pathlib.Path, scenes: list[pathlib.Path], rng: random.Random) -> None:
    """Things that are cut out of the stored scenes."""
    labels = {path.stem: path for path in folder.rglob("*.txt") if "segmentation" not in str(path)}
    boxes = []
    for scene in scenes:
        for line in labels[scene.stem].read_text().splitlines() if scene.stem in labels else []:
            x, y, width, height = map(float, line.split()[1:5])
            boxes += [(scene, (x - width / 2, y - height / 2, width, height))] * (AREA[0] <= width * height <= AREA[1])
    for _ in range(0 if boxes else THINGS):
        side = rng.uniform(*AREA) ** 0.5
        boxes.append((rng.choice(scenes), (rng.uniform(0, 1 - side), rng.uniform(0, 1 - side), side, side)))
    queries = []
    for scene, (left, top, width, height) in rng.sample(boxes, min(THINGS, len(boxes))):
        picture = Image.open(scene)
        corners = np.array([left, top, left + width, top + height]) * (picture.size * 2)
        queries.append((jpeg(picture.crop(tuple(corners))), {scene.name: (left, top, width, height)}))
    images = collection(db, "things", {scene.name: scene for scene in scenes}, regions=True)
    find(images, queries)
    took = {True: 0.0, False: 0.0}
    for scene in scenes[::4]:
        for without in took:
            took[without] += images.search(scene, without_regions=without).seconds
    print(f"  a whole scene as the query takes {took[False] / took[True]:.2f} times as long with regions")


def products(db: omma.Client, data: pathlib.Path, rows: list[dict], scenes: list[pathlib.Path], rng: random.Random) -> None:
    """A photo of each product is pasted into a scene. The query is that photo, or another one of the product."""
    by_class, stored, same, other = {}, {}, [], []
    for row in rows:
        if row["dataset"] == "grocery":
            by_class.setdefault(row["class"], []).append(data / row["path"])
    for (name, photos), path in zip(by_class.items(), rng.sample(scenes, len(by_class))):
        scene = Image.open(path).convert("RGB")
        side = int((rng.uniform(0.06, AREA[1]) * scene.width * scene.height) ** 0.5)
        left, top = rng.randint(0, max(0, scene.width - side)), rng.randint(0, max(0, scene.height - side))
        pasted = Image.open(photos[0])
        pasted.thumbnail((side, side))
        scene.paste(pasted, (left, top))
        stored[name], box = jpeg(scene), np.array([left, top, *pasted.size]) / (scene.size * 2)
        same.append((photos[0].read_bytes(), {name: box}))
        other += [(photo.read_bytes(), {name: box}) for photo in photos[1:3]]
    images = collection(db, "products", stored, regions=True)
    for title, queries in (("the pasted photo", same), ("another photo", other)):
        print(f" {title}")
        find(images, queries)


def wholes(db: omma.Client, data: pathlib.Path, rows: list[dict]) -> None:
    """The measurements of quality.py with and without regions, in turns, with a third of the queries."""
    copies = list(csv.DictReader((data / "neardup/groundtruth.csv").open()))
    for dataset in ("clothing", "grocery"):
        classes = {row["path"]: row["class"] for row in rows if row["dataset"] == dataset}
        images = collection(db, dataset, {path: data / path for path in classes}, regions=True)
        figures = {without: {} for without in (True, False)}

        def search(name: str, without: bool, *target, **options) -> list[str]:
            begun = time.perf_counter()
            found = [hit.id for hit in images.search(*target, without_regions=without, **options)]  # noqa: B023
            figures[without].setdefault(name, []).append(1000 * (time.perf_counter() - begun))  # noqa: B023
            return found

        for n, path in enumerate(list(classes)[::3]):
            relevant = {other for other in classes if classes[other] == classes[path] and other != path}
            for without, of_way in figures.items():
                ranking = search("ms for all", without, image_id=path, k=len(classes))
                for name, value in zip(("precision@5", "mAP"), precision_and_average_precision(ranking, relevant)):
                    of_way.setdefault(name, []).append(value)
                search("ms by id", without, image_id=path)
                if n % 2 == 0:
                    found = [hit for hit in search("ms by picture", without, data / path, k=6) if hit != path]
                    of_way.setdefault("precision@5 by picture", []).append(np.mean([hit in relevant for hit in found[:5]]))
        for copy in (copy for copy in copies[::3] if copy["original"] in classes):
            for without, of_way in figures.items():
                found = search("ms by copy", without, data / "neardup" / copy["query"])
                of_way.setdefault("original first", []).append(found[0] == copy["original"])
        for name in figures[True]:
            print(f"  {name:24} without {np.mean(figures[True][name]):8.3f}  with {np.mean(figures[False][name]):8.3f}")


def main() -> None:
    """The tables that were asked for."""
    address, data, folder = sys.argv[1], pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3])
    by_path = {row["path"]: row for row in csv.DictReader((data / "labels.csv").open())}
    rows = [row for path, row in by_path.items() if path.startswith("photos/")]
    scenes = sorted({path.name: path for path in folder.rglob("*") if path.suffix in (".jpg", ".webp")}.values())
    with omma.connect(address) as db:
        tables = {
            "strips": lambda rng: strips(db, [data / row["path"] for row in rows], rng),
            "things": lambda rng: things(db, folder, scenes, rng),
            "products": lambda rng: products(db, data, rows, scenes, rng),
            "wholes": lambda _: wholes(db, data, rows),
        }
        for name in sys.argv[4:] or tables:
            tables[name](random.Random(48))


if __name__ == "__main__":
    main()
