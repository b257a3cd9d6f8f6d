#!/usr/bin/env python3
"""Writes `expected.json` and `expected_objects.json`: what `transformers` makes of the photos here.

Usage: make.py DINOV2_FOLDER SIGLIP2_FOLDER OWLVIT_FOLDER

The photos are sample data of scikit-image: the cat by Stefan van der Walt and the cup by Rachel Michetti (both CC0), the rocket
by SpaceX (public domain).
"""

import json
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[2] / "python"))
from detector import reference_objects
from publishers import reference

photos, expected = sorted(HERE.glob("*.jpg")), {}
for model, folder in zip(["dinov2-small", "siglip2"], sys.argv[1:3], strict=True):
    embeddings = reference(folder, {"images": photos, "texts": []})["images"].tolist()
    expected[model] = {photo.name: [round(n, 5) for n in row] for photo, row in zip(photos, embeddings)}
(HERE / "expected.json").write_text(json.dumps(expected, separators=(",", ":")) + "\n")

detections = reference_objects(sys.argv[3], photos, [photo.stem for photo in photos])
best_objects = {photo.name: objects[0] for photo, objects in zip(photos, detections)}
(HERE / "expected_objects.json").write_text(json.dumps(best_objects) + "\n")
