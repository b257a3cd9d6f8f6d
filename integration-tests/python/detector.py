#!/usr/bin/env python3
"""Compares the objects that Omma detects with those of `transformers`, in float and int8 precision.

    pip install torch 'transformers>=5.4' pillow scipy ./client/python
    OMMA_BINARY=target/debug/omma integration-tests/python/detector.py OWLVIT_FOLDER PHOTO_FOLDER

Each of Omma's objects is compared with the reference's closest box of the same label. The reference keeps overlapping
boxes, so one of its boxes only counts as missed if no box of Omma overlaps it. The check fails if, in float, an object
is missed, an intersection over union (IoU) is below 0.95, or a score differs by more than 0.02.
"""

import argparse
import pathlib
import statistics
import sys
import tempfile
from typing import NamedTuple

import omma
import torch
import transformers
from publishers import load_srgb
from regions import iou

LABELS = "person,car,bus,bicycle,traffic light,dog,cat,bird,horse,chair,table,bed,bottle,cup,bowl,laptop,bag,clock"
MIN_SCORE = 0.1
SCORE_TOLERANCE = 0.02
MIN_IOU = 0.95
# Omma suppresses a box at an IoU of 0.5. This leaves a margin for small differences.
SUPPRESSION_IOU = 0.45


class Detection(NamedTuple):
    label: str
    score: float
    box: list[float]


@torch.no_grad()
def reference_objects(folder, paths, labels):
    """Yields all boxes of each image with their best labels, in descending order of score."""
    model = transformers.OwlViTForObjectDetection.from_pretrained(folder).eval()
    processor = transformers.OwlViTImageProcessorPil.from_pretrained(folder)
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder)
    tokens = tokenizer([f"a photo of a {label}" for label in labels], padding="max_length", return_tensors="pt")
    for path in paths:
        output = model(**processor(images=load_srgb(path), return_tensors="pt"), **tokens)
        [result] = processor.post_process_object_detection(output, threshold=0)
        boxes = result["boxes"].clamp(0, 1)
        boxes[:, 2:] -= boxes[:, :2]
        objects = map(Detection, [labels[i] for i in result["labels"]], result["scores"].tolist(), boxes.tolist())
        yield sorted(objects, key=lambda detection: -detection.score)


def omma_objects(folder, paths, labels, precision):
    """Returns the objects of each image, as a server stores them."""
    arguments = [f"--shard-flag=model-precision={precision}"]
    with tempfile.TemporaryDirectory() as data, omma.local(data, arguments=arguments) as db:
        photos = db.collection("photos", create=True)
        photos.add_model(folder, labels=labels, min_score=MIN_SCORE)
        for path in paths:
            photos.upsert(str(path), path)
        return [photos.get(str(path)).objects for path in paths]


def save_resized(source, side, destination):
    """Saves a photo as a square PNG, which takes JPEG decoding and resizing out of the comparison."""
    load_srgb(source).resize((side, side)).save(destination, icc_profile=None)
    return destination


def closest(detection, candidates):
    """Returns the highest IoU with a candidate of the same label, and that candidate's score."""
    pairs = [(iou(detection.box, other.box), other.score) for other in candidates if other.label == detection.label]
    return max(pairs, default=(0, 0))


def compare(precision, actual, expected):
    """Prints the differences between the objects of all images. Returns whether they are within the tolerances."""
    overlaps = []
    score_errors = []
    missed_count = 0
    for objects, references in zip(actual, expected, strict=True):
        for detection in objects:
            overlap, score = closest(detection, references)
            overlaps.append(overlap)
            score_errors.append(abs(score - detection.score))
        confident = [reference for reference in references if reference.score > MIN_SCORE + SCORE_TOLERANCE]
        missed_count += sum(closest(reference, objects)[0] < SUPPRESSION_IOU for reference in confident)

    print(
        f"{precision}: {len(overlaps)} objects in {len(actual)} images, {missed_count} missed; "
        f"IoU: mean {statistics.mean(overlaps):.4f}, lowest {min(overlaps):.4f}; "
        f"score error: mean {statistics.mean(score_errors):.4f}, highest {max(score_errors):.4f}"
    )
    return missed_count == 0 and min(overlaps) >= MIN_IOU and max(score_errors) <= SCORE_TOLERANCE


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", type=pathlib.Path)
    parser.add_argument("photos", type=pathlib.Path)
    parser.add_argument("--labels", default=LABELS)
    parser.add_argument("--count", type=int, default=50, help="the number of photos")
    parser.add_argument("--resize", type=int, metavar="SIDE", help="give both the same pixels, in the model's input size")
    args = parser.parse_args()
    paths = sorted(args.photos.rglob("*.jpg"))[: args.count]
    labels = args.labels.split(",")
    resized_folder = tempfile.TemporaryDirectory()
    if args.resize:
        paths = [save_resized(path, args.resize, f"{resized_folder.name}/{i}.png") for i, path in enumerate(paths)]

    expected = list(reference_objects(args.model, paths, labels))
    has_passed = compare("float", omma_objects(args.model, paths, labels, "float"), expected)
    compare("int8", omma_objects(args.model, paths, labels, "int8"), expected)
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
