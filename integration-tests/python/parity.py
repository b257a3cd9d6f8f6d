#!/usr/bin/env python3
"""Compares Omma's embeddings with those of a reference in Python: Pillow, numpy and onnxruntime on the same model.

    python3 -m venv venv && venv/bin/pip install pillow numpy onnxruntime==1.24.4
    cargo build -p omma-shard --example embed
    venv/bin/python integration-tests/python/parity.py --data ../shared/data --embed target/debug/examples/embed

The reference does the steps of Hugging Face's image processors one after the other: EXIF orientation, RGB, resize,
center crop, rescale, normalize. Prints percentiles of the cosine between the two, by folder, and the worst images;
fails if the 1st percentile of all is below 0.999.

reference() and load_model() may be imported by other tests.
"""

import argparse
import collections
import json
import pathlib
import subprocess
import sys
import tempfile
import warnings

import numpy as np
import onnxruntime
from PIL import Image, ImageOps

HERE = pathlib.Path(__file__).resolve().parent
MODEL = HERE.parent.parent / "shard/encoder/models/efficientnet-lite0"
FOLDERS = ("photos", "iconic", "neardup/queries", "malformed")
SUFFIXES = {".jpg", ".jpeg", ".png", ".gif", ".webp", ".bmp", ".tif", ".tiff"}
# If the resized image would have more pixels than this, resize_and_crop only computes the cropped part.
MAX_RESIZED_PIXELS = 16_000_000
MIN_COSINE = 0.999

Image.MAX_IMAGE_PIXELS = 64_000_000
warnings.simplefilter("error", Image.DecompressionBombWarning)


def load_model(folder=MODEL):
    """Returns the ONNX Runtime session and the preprocessing configuration."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(str(folder / "model.onnx"), options, providers=["CPUExecutionProvider"])
    return session, json.loads((folder / "preprocessor_config.json").read_text())


def to_rgb(image):
    """Converts to RGB. Unlike Pillow's convert("RGB"), this scales 16-bit grayscale to 8 bits instead of clipping it."""
    if image.mode.startswith("I;16") or image.mode == "I":
        image = Image.fromarray(np.round(np.asarray(image).astype(np.float64) / 257).astype(np.uint8))
    return image.convert("RGB")


def resize_and_crop(image, config):
    width, height = image.size
    short = config["size"]["shortest_edge"]
    crop = config["crop_size"]["width"]
    if width <= height:
        size = (short, int(short * height / width))
    else:
        size = (int(short * width / height), short)

    left = (size[0] - crop) // 2
    top = (size[1] - crop) // 2
    if size[0] * size[1] <= MAX_RESIZED_PIXELS:
        return image.resize(size, config["resample"]).crop((left, top, left + crop, top + crop))

    # Resize only the cropped part. Otherwise, a 1 x 20000 image would become 256 x 5120000.
    scale = (width / size[0], height / size[1])
    box = (left * scale[0], top * scale[1], (left + crop) * scale[0], (top + crop) * scale[1])
    return image.resize((crop, crop), config["resample"], box=box)


def preprocess(image, config):
    """Returns the model's input tensor, with shape (1, 3, height, width)."""
    image = to_rgb(ImageOps.exif_transpose(image))
    tensor = np.asarray(resize_and_crop(image, config), np.float32)
    if config["do_rescale"]:
        tensor = tensor * np.float32(config["rescale_factor"])
    tensor = (tensor - np.float32(config["image_mean"])) / np.float32(config["image_std"])
    return tensor.transpose(2, 0, 1)[None]


def reference(path, model):
    """The unit-length embedding of the image at `path`."""
    session, config = model
    with Image.open(path) as image:
        vector = session.run(None, {session.get_inputs()[0].name: preprocess(image, config)})[0][0].astype(np.float64)
    return vector / np.linalg.norm(vector)


def list_images(data):
    return sorted(p for folder in FOLDERS for p in (data / folder).rglob("*") if p.suffix.lower() in SUFFIXES)


def embed_with_omma(embed, paths):
    """Runs the Rust example, and returns its embeddings and its errors, both keyed by path."""
    with tempfile.TemporaryDirectory() as folder:
        out = pathlib.Path(folder) / "out.npy"
        listing = pathlib.Path(folder) / "list"
        listing.write_text("\n".join(map(str, paths)))
        subprocess.run([embed, out, "--list", listing], check=True)
        names = pathlib.Path(f"{out}.names").read_text().splitlines()
        errors = pathlib.Path(f"{out}.errors").read_text().splitlines()
        return dict(zip(names, np.load(out))), dict(line.split("\t", 1) for line in errors)


def percentiles(cosines):
    points = (0, 1, 5, 50)
    return "  ".join(f"p{p} {v:.5f}" for p, v in zip(points, np.percentile(cosines, points)))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--data", type=pathlib.Path, required=True, help="folder with photos/, iconic/ ...")
    parser.add_argument("--embed", required=True, help="the built example shard/encoder/examples/embed.rs")
    parser.add_argument("--every", type=int, default=1, help="only every n-th image")
    arguments = parser.parse_args()
    paths = list_images(arguments.data)[:: arguments.every]
    vectors, errors = embed_with_omma(arguments.embed, paths)
    model = load_model()
    cosines = collections.defaultdict(dict)
    decode_mismatches = []

    for path in paths:
        relative = path.relative_to(arguments.data)
        try:
            expected = reference(path, model)
        except Exception as error:  # Pillow raises many exception types for unreadable files
            if str(path) in vectors:
                decode_mismatches.append(f"{relative}: only Omma; Pillow: {type(error).__name__} {error}")
            continue

        if str(path) in vectors:
            cosines[relative.parts[0]][str(relative)] = float(vectors[str(path)] @ expected)
        else:
            decode_mismatches.append(f"{relative}: only Pillow; Omma: {errors[str(path)]}")

    print("\n".join(decode_mismatches))
    for folder, values in cosines.items():
        print(f"{folder:10} {len(values):5} images  {percentiles(list(values.values()))}")

    all_cosines = {name: value for values in cosines.values() for name, value in values.items()}
    print(f"{'all':10} {len(all_cosines):5} images  {percentiles(list(all_cosines.values()))}")
    print(f"{sum(value < MIN_COSINE for value in all_cosines.values())} below {MIN_COSINE}; the worst:")
    for name, value in sorted(all_cosines.items(), key=lambda item: item[1])[:40]:
        print(f"  {value:.5f}  {name}")

    first_percentile = float(np.percentile(list(all_cosines.values()), 1))
    print(f"1st percentile {first_percentile:.5f}: {'good' if first_percentile >= MIN_COSINE else 'TOO LOW'}")
    return 0 if first_percentile >= MIN_COSINE else 1


if __name__ == "__main__":
    sys.exit(main())
