"""Measures how well the calibration of a running cluster's model tells what matches from what does not.

Usage: relevance.py HOST:PORT DATA_FOLDER, with client/python on PYTHONPATH. Each query is sent with min_relevance=0.5 to
pictures that include what it asks for, and to pictures that do not: clothes for groceries, and groceries for clothes.
"""

import csv
import pathlib
import sys
from collections import defaultdict

import omma
from quality import fresh, store

# Photos of each class.
SAMPLE = {"clothing": 22, "grocery": 4}
NAMES = {"longsleeve": "long sleeve shirt", "outwear": "jacket"}

# The ids name the classes.
SEEN = {"text_weight": 0}


def classes(data: pathlib.Path) -> dict[tuple[str, str], list[str]]:
    """Some photos of each class, by data set and name."""
    found = defaultdict(list)
    for row in {row["path"]: row for row in csv.DictReader((data / "labels.csv").open())}.values():
        if row["path"].startswith("photos/"):
            name = row["class"] if row["dataset"] == "clothing" else row["coarse_class"].lower().replace("-", " ")
            found[row["dataset"], NAMES.get(name, name)].append(row["path"])
    return {key: paths[:: max(1, len(paths) // SAMPLE[key[0]])][: SAMPLE[key[0]]] for key, paths in found.items()}


def measure(images: omma.Collection, what: str, cases: list[tuple[dict, str, list[str]]]) -> None:
    """A case is a query, its data set and its right hits. Queries that the model does not understand are left out."""
    kept, any_kept, nothing = [], [], []
    for query, dataset, right in cases:
        try:
            hits = images.search(**query, k=1000, min_relevance=0.5)
        except (omma.errors.InvalidArgumentError, omma.errors.PreconditionError):
            continue
        found = [path in {hit.id for hit in hits} for path in right]
        kept += found
        any_kept.append(any(found))
        nothing.append(all(hit["dataset"] == dataset for hit in hits))
    shares = (f"{sum(values) / len(values):.2f}" if values else "" for values in (kept, any_kept, nothing))
    print(f"| {what}: {len(nothing)} | {' | '.join(shares)} |")


def main() -> None:
    """Prints a table."""
    address, data = sys.argv[1], pathlib.Path(sys.argv[2])
    photos = classes(data)
    captions = {row["path"]: row["text"] for row in csv.DictReader((data / "captions.csv").open(encoding="utf-8"))}
    datasets = {path: key[0] for key, paths in photos.items() for path in paths} | dict.fromkeys(captions, "grocery")
    with omma.connect(address) as db:
        images = fresh(db, "relevance")
        store(images, ((path, data / path, {"dataset": dataset}) for path, dataset in datasets.items()))
        print("| queries | right hits that are kept | queries that keep one | nothing found where it is missing |")
        measure(images, "descriptions", [({"text": text, **SEEN}, "grocery", [path]) for path, text in captions.items()])
        measure(images, "names", [({"text": name, **SEEN}, dataset, paths) for (dataset, name), paths in photos.items()])
        others = [(path, key[0], [p for p in paths if p != path]) for key, paths in photos.items() for path in paths]
        measure(images, "photos", [({"image_id": path}, dataset, right) for path, dataset, right in others])


if __name__ == "__main__":
    main()
