#!/usr/bin/env python3
"""Measures how many of the products in a photo a search finds: as a whole, with detected objects, and with known boxes.

    integration-tests/python/query_objects.py HOST:PORT CATALOG_FOLDER SCENES_JSON

The cluster needs a detector: run `omma model add owlvit`. The catalog has a folder of photos for each product. The
scenes are given as {"labels": [...], "scenes": {"PHOTO": [{"product": "FOLDER", "box": [left, top, width, height]}]}}.

A known box finds its product if that is the first hit. So does a detected object, but only if most of its box lies
within the product's box. The whole photo finds the products among its first hits, with one hit for each product in it.
"""

import argparse
import collections
import json
import pathlib

import omma


def area(box):
    return box[2] * box[3]


def intersection(a, b):
    """Returns the area that two boxes share. Each is given as left, top, width and height."""
    width = min(a[0] + a[2], b[0] + b[2]) - max(a[0], b[0])
    height = min(a[1] + a[3], b[1] + b[3]) - max(a[1], b[1])
    return max(width, 0) * max(height, 0)


def iou(a, b):
    shared = intersection(a, b)
    return shared / (area(a) + area(b) - shared)


def count_found(catalog, photo, items, labels):
    """Returns how many of the `items` in a photo each method finds."""
    result = catalog.search(photo, objects=labels, k=len(items), group_by="product")
    counts = collections.Counter(products=len(items))
    for item in items:
        product = item["product"]
        objects = [found for found in result.objects if intersection(found.box, item["box"]) > area(found.box) / 2]
        counts["whole photo"] += any(hit["product"] == product for hit in result)
        counts["detected objects"] += any(found.hits[0]["product"] == product for found in objects)
        counts["known boxes"] += catalog.search(photo, box=item["box"], group_by="product")[0]["product"] == product
    return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("address")
    parser.add_argument("catalog", type=pathlib.Path)
    parser.add_argument("scenes", type=pathlib.Path)
    args = parser.parse_args()
    annotations = json.loads(args.scenes.read_text())

    with omma.connect(args.address, timeout=120) as db:
        catalog = db.collection(args.scenes.stem, create=True)
        catalog.ingest((str(path), path, {"product": path.parent.name}) for path in sorted(args.catalog.glob("*/*.jpg")))
        counts = collections.Counter()
        for photo, items in annotations["scenes"].items():
            counts.update(count_found(catalog, args.scenes.parent / photo, items, annotations["labels"]))
    print(", ".join(f"{name}: {count}" for name, count in counts.items()))


if __name__ == "__main__":
    main()
