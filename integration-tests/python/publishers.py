#!/usr/bin/env python3
"""Compares Omma's embeddings of a publisher's model with those of `transformers`, in float and int8 precision.

    pip install torch 'transformers>=5.4' pillow
    cargo build --workspace --example model_cost
    integration-tests/python/publishers.py MODEL_FOLDER DATA_FOLDER target/debug/examples/model_cost

DATA_FOLDER must contain `captions.csv`, with the columns path (of an image in DATA_FOLDER) and text (its description),
and JPEGs in `photos`. The check fails if any cosine is below 0.999 in float, or if the mean is below 0.995 in int8.
Images with a color profile are converted to sRGB beforehand, because libraries round that conversion differently.
"""

import argparse
import csv
import io
import json
import pathlib
import subprocess
import sys
import tempfile

import numpy as np
import torch
import transformers
from PIL import Image, ImageCms, ImageOps


def load_srgb(path):
    """Loads an image as Omma does: upright and in sRGB. `transformers` ignores color profiles."""
    image = ImageOps.exif_transpose(Image.open(path))
    if profile := image.info.get("icc_profile"):
        return ImageCms.profileToProfile(image, io.BytesIO(profile), ImageCms.createProfile("sRGB"), outputMode="RGB")
    return image.convert("RGB")


@torch.no_grad()
def reference(folder, queries):
    model = transformers.AutoModel.from_pretrained(folder).eval()
    # The processor that resizes with Pillow, as these models were trained.
    kind = {"siglip": "Siglip", "clip": "CLIP", "dinov2": "Bit"}[model.config.model_type]
    processor = getattr(transformers, f"{kind}ImageProcessorPil").from_pretrained(folder)
    embed = getattr(model, "get_image_features", model)
    pool = lambda output: getattr(output, "pooler_output", output)[0]
    pixels = lambda path: processor(images=load_srgb(path), return_tensors="pt")["pixel_values"]
    embeddings = {"images": [pool(embed(pixels(path))) for path in queries["images"]]}
    if queries["texts"]:
        tokenizer = transformers.AutoTokenizer.from_pretrained(folder)
        padding = {"padding": "max_length", "max_length": 64} if model.config.model_type == "siglip" else {}
        ids = lambda text: tokenizer(text.lower(), truncation=True, return_tensors="pt", **padding)["input_ids"]
        embeddings["texts"] = [pool(model.get_text_features(ids(text))) for text in queries["texts"]]
    return {kind: torch.nn.functional.normalize(torch.stack(rows)).numpy() for kind, rows in embeddings.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in ("model", "data", "model_cost"):
        parser.add_argument(name, type=pathlib.Path)

    parser.add_argument("--count", type=int, default=40, help="images, and texts")
    args = parser.parse_args()
    rows = list(csv.DictReader((args.data / "captions.csv").open()))[: args.count]
    photos = sorted((args.data / "photos").rglob("*.jpg"))
    images = [args.data / row["path"] for row in rows[::2]] + photos[:: 2 * len(photos) // args.count + 1]
    srgb_folder = tempfile.TemporaryDirectory()

    for i, path in enumerate(images):
        if "icc_profile" in Image.open(path).info:
            images[i] = pathlib.Path(srgb_folder.name, f"{i}.png")
            load_srgb(path).save(images[i], icc_profile=None)

    texts = [text for row in rows[::2] for text in (row["text"], row["class"].replace("-", " "))]
    queries = {"images": list(map(str, images)), "texts": texts if (args.model / "tokenizer.json").exists() else []}
    expected = reference(args.model, queries)
    has_passed = True

    for precision in ("float", "int8"):
        command = [args.model_cost, args.model, precision]
        result = json.loads(
            subprocess.run(command, input=json.dumps(queries).encode(), stdout=subprocess.PIPE, check=True).stdout
        )
        print(
            f"{precision}: {result['space']}, start {result['start']}, {' '.join(' '.join(result['memory']).split())}"
        )
        for kind, reference_embeddings in expected.items():
            cosines = (np.array(result[kind]["embeddings"]) * reference_embeddings).sum(1)
            cost = result[kind]
            print(
                f"  {len(cosines)} {kind}: mean cosine {cosines.mean():.5f}, lowest {cosines.min():.5f}; "
                f"{cost['cpu_seconds'] * 1e3:.0f} CPU ms, in {cost['seconds'] * 1e3:.0f} ms"
            )
            has_passed &= cosines.min() >= 0.999 if precision == "float" else cosines.mean() >= 0.995
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
