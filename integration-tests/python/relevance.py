"""Measures how well the calibration of a running cluster's model separates matches from non-matches.

Usage: relevance.py HOST:PORT DATA_FOLDER, with client/python on PYTHONPATH. Each query uses min_relevance=0.5. It
should find its matches, and nothing in the other dataset: no clothes for grocery queries, and vice versa.
"""

import csv
import pathlib
import sys
from collections import defaultdict

import omma

from quality import ingest_all, recreate_collection

# The number of photos per class.
SAMPLE_SIZES = {"clothing": 22, "grocery": 4}
NAMES = {"longsleeve": "long sleeve shirt", "outwear": "jacket"}

# Disable keyword search, because the IDs contain the class names.
SEMANTIC_ONLY = {"text_weight": 0}


def sample_classes(data: pathlib.Path) -> dict[tuple[str, str], list[str]]:
    """Returns a sample of photos for each dataset and class name."""
    paths_by_class = defaultdict(list)
    for row in {row["path"]: row for row in csv.DictReader((data / "labels.csv").open())}.values():
        if row["path"].startswith("photos/"):
            name = row["class"] if row["dataset"] == "clothing" else row["coarse_class"].lower().replace("-", " ")
            paths_by_class[row["dataset"], NAMES.get(name, name)].append(row["path"])
    return {
        key: paths[:: max(1, len(paths) // SAMPLE_SIZES[key[0]])][: SAMPLE_SIZES[key[0]]]
        for key, paths in paths_by_class.items()
    }


def measure(images: omma.Collection, title: str, cases: list[tuple[dict, str, list[str]]]) -> None:
    """Prints one row. A case is a query, its dataset and its expected hits. Queries that the model rejects are skipped."""
    recalled = []
    has_correct_hit = []
    has_no_false_hit = []
    for query, dataset, expected in cases:
        try:
            hits = images.search(**query, k=1000, min_relevance=0.5)
        except (omma.errors.InvalidArgumentError, omma.errors.PreconditionError):
            continue
        is_hit = [path in {hit.id for hit in hits} for path in expected]
        recalled += is_hit
        has_correct_hit.append(any(is_hit))
        has_no_false_hit.append(all(hit["dataset"] == dataset for hit in hits))

    fractions = (
        f"{sum(values) / len(values):.2f}" if values else "" for values in (recalled, has_correct_hit, has_no_false_hit)
    )
    print(f"| {title}: {len(has_no_false_hit)} | {' | '.join(fractions)} |")


def main() -> None:
    """Prints a table."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    photos = sample_classes(data)
    captions = {row["path"]: row["text"] for row in csv.DictReader((data / "captions.csv").open(encoding="utf-8"))}
    datasets = {path: key[0] for key, paths in photos.items() for path in paths} | dict.fromkeys(captions, "grocery")

    with omma.connect(address) as db:
        images = recreate_collection(db, "relevance")
        ingest_all(images, ((path, data / path, {"dataset": dataset}) for path, dataset in datasets.items()))
        print("| queries | recall | queries with a correct hit | queries without hits in the other dataset |")
        measure(
            images,
            "descriptions",
            [({"text": text, **SEMANTIC_ONLY}, "grocery", [path]) for path, text in captions.items()],
        )
        measure(
            images,
            "names",
            [({"text": name, **SEMANTIC_ONLY}, dataset, paths) for (dataset, name), paths in photos.items()],
        )
        photo_cases = [
            (path, key[0], [p for p in paths if p != path]) for key, paths in photos.items() for path in paths
        ]
        measure(images, "photos", [({"image_id": path}, dataset, expected) for path, dataset, expected in photo_cases])


if __name__ == "__main__":
    main()
