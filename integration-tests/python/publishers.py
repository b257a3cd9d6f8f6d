#!/usr/bin/env python3
"""Compares Omma's embeddings of a publisher's model with those of `transformers`, in floats and in 8 bits.

    pip install torch 'transformers>=5.4' pillow
    cargo build --workspace --example model_cost
    integration-tests/python/publishers.py MODEL_FOLDER ../shared/data target/debug/examples/model_cost

It takes pictures and descriptions of `captions.csv`, and photos. It fails below a cosine of 0.999 for any of them in floats,
or below a mean of 0.995 in 8 bits. Both sides get pictures with a color profile as the same sRGB pixels: libraries round that
conversion differently.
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


def as_shown(path):
    """A picture as viewers show it, and as Omma reads it: upright, and in sRGB. `transformers` ignores color profiles."""
    picture = ImageOps.exif_transpose(Image.open(path))
    if profile := picture.info.get("icc_profile"):
        return ImageCms.profileToProfile(picture, io.BytesIO(profile), ImageCms.createProfile("sRGB"), outputMode="RGB")
    return picture.convert("RGB")


@torch.no_grad()
def reference(folder, queries):
    model = transformers.AutoModel.from_pretrained(folder).eval()
    # The processor that resizes with Pillow, as these models were trained.
    kind = {"siglip": "Siglip", "clip": "CLIP", "dinov2": "Bit"}[model.config.model_type]
    processor = getattr(transformers, f"{kind}ImageProcessorPil").from_pretrained(folder)
    embed = getattr(model, "get_image_features", model)
    pooled = lambda output: getattr(output, "pooler_output", output)[0]
    pixels = lambda path: processor(images=as_shown(path), return_tensors="pt")["pixel_values"]
    embeddings = {"pictures": [pooled(embed(pixels(path))) for path in queries["pictures"]]}
    if queries["texts"]:
        tokenizer = transformers.AutoTokenizer.from_pretrained(folder)
        padding = {"padding": "max_length", "max_length": 64} if model.config.model_type == "siglip" else {}
        ids = lambda text: tokenizer(text.lower(), truncation=True, return_tensors="pt", **padding)["input_ids"]
        embeddings["texts"] = [pooled(model.get_text_features(ids(text))) for text in queries["texts"]]
    return {kind: torch.nn.functional.normalize(torch.stack(rows)).numpy() for kind, rows in embeddings.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in ("model", "data", "model_cost"):
        parser.add_argument(name, type=pathlib.Path)
    parser.add_argument("--count", type=int, default=40, help="pictures, and texts")
    args = parser.parse_args()
    rows = list(csv.DictReader((args.data / "captions.csv").open()))[: args.count]
    photos = sorted((args.data / "photos").rglob("*.jpg"))
    pictures = [args.data / row["path"] for row in rows[::2]] + photos[:: 2 * len(photos) // args.count + 1]
    converted = tempfile.TemporaryDirectory()
    for i, path in enumerate(pictures):
        if "icc_profile" in Image.open(path).info:
            pictures[i] = pathlib.Path(converted.name, f"{i}.png")
            as_shown(path).save(pictures[i], icc_profile=None)
    texts = [text for row in rows[::2] for text in (row["text"], row["class"].replace("-", " "))]
    queries = {"pictures": list(map(str, pictures)), "texts": texts if (args.model / "tokenizer.json").exists() else []}
    expected, is_good = reference(args.model, queries), True
    for precision in ("float", "int8"):
        command = [args.model_cost, args.model, precision]
        ours = json.loads(subprocess.run(command, input=json.dumps(queries).encode(), stdout=subprocess.PIPE, check=True).stdout)
        print(f"{precision}: {ours['space']}, start {ours['start']}, {' '.join(' '.join(ours['memory']).split())}")
        for kind, theirs in expected.items():
            cosines, cost = (np.array(ours[kind]["embeddings"]) * theirs).sum(1), ours[kind]
            print(
                f"  {len(cosines)} {kind}: mean cosine {cosines.mean():.5f}, lowest {cosines.min():.5f}; "
                f"{cost['cpu_seconds'] * 1e3:.0f} CPU ms, in {cost['seconds'] * 1e3:.0f} ms"
            )
            is_good &= cosines.min() >= 0.999 if precision == "float" else cosines.mean() >= 0.995
    sys.exit(not is_good)


if __name__ == "__main__":
    main()
