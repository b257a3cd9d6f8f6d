#!/usr/bin/env python3
"""Measures the quality of text search with words.bin, by exact search over the built-in model's embeddings.

    python3 measure.py DATA_FOLDER                 # the test images, see docs/reference/benchmarks.md
    python3 measure.py --sheet OUT.png FOLDER ...  # a contact sheet with the top five images for sample queries

The requirements are the same as for make.py. Text is embedded as in shard/encoder/src/text/words.rs. Prints recall@1, 5
and 10 for captions, and the mean average precision for class names. To reveal images that match almost any query,
it also prints the largest number of queries that have the same image in their top ten.
"""

import csv
import re
import struct
import sys
from collections import Counter
from pathlib import Path

import extra_classes
import numpy as np
import onnxruntime
from make import HERE
from make import key as normalize_phrase
from PIL import Image, ImageDraw

QUERIES = ["a vase", "a space shuttle", "a ship on the sea", "mountains", "a statue of Buddha", "a planet", "a nebula"]
QUERIES += ["a portrait of a woman"]
# The layout of the contact sheet, in pixels.
LABEL_HEIGHT = 14
CELL_SIDE = 130


class Words:
    """Embeds text with the table in words.bin."""

    def __init__(self, data):
        # The file has a 20-byte header, a matrix, and a list of words. Each matrix row is the direction of one class in
        # the embedding space. Its values take four bits each, and are stored with 8 added.
        assert data[:8] == b"OMMAWORD"
        dimension, directions, words = struct.unpack("<3I", data[8:20])
        offset = 20 + directions * dimension // 2
        packed = np.frombuffer(data[20:offset], np.uint8).reshape(directions, -1)
        self.rows = np.stack([packed & 15, packed >> 4], axis=2).reshape(directions, dimension).astype(np.float32) - 8
        # A word is stored as its length, its text, a confidence byte, and the number of its components. Each component
        # then takes three bytes: the index of a matrix row, and the weight of that row in the word's vector.
        self.meanings = {}
        for _ in range(words):
            end = offset + 1 + data[offset]
            word = data[offset + 1 : end].decode()
            confidence = data[end]
            components = data[end + 1]
            offset = end + 2 + 3 * components
            self.meanings[word] = confidence, list(struct.iter_unpack("<HB", data[end + 2 : offset]))

    def find(self, phrase):
        """Returns the entry for a phrase or its singular, or None."""
        endings = (
            [("s", ""), ("ies", "y"), ("ves", "f"), ("ves", "fe"), ("es", "")] if re.search("[^s]s$", phrase) else []
        )
        forms = [
            phrase,
            *(phrase[: -len(plural)] + singular for plural, singular in endings if phrase.endswith(plural)),
        ]
        return next((self.meanings[form] for form in forms if form in self.meanings), None)

    def embed(self, text):
        """Returns a unit vector, or zeros if no word is known."""
        words = normalize_phrase(text).split()
        total = np.zeros(self.rows.shape[1], np.float32)
        while words:
            # Take the longest known phrase of up to three words. If there is none, skip one word.
            match = next(((n, m) for n in (3, 2, 1) if len(words) >= n and (m := self.find(" ".join(words[:n])))), None)
            length, (confidence, components) = match or (1, (0, []))
            words = words[length:]
            if components:
                vector = sum(weight * self.rows[row] for row, weight in components)
                total += confidence * vector / np.linalg.norm(vector)
        return total / max(np.linalg.norm(total), 1e-9)


def embeddings(paths):
    session = onnxruntime.InferenceSession(HERE.parent / "model.onnx", providers=["CPUExecutionProvider"])
    return np.array([extra_classes.embed(session, Image.open(path), stretched_weight=0.4) for path in paths])


def recall(ranks):
    return ", ".join(f"{np.mean(np.array(ranks) < k):.2f} among {k}" for k in (1, 5, 10))


def average_precision(scores, relevant):
    hits = np.flatnonzero(relevant[np.argsort(-scores)])
    return np.mean((np.arange(len(hits)) + 1) / (hits + 1))


def measure(words, folder):
    rows = list(csv.DictReader((folder / "captions.csv").open(encoding="utf-8")))
    image_embeddings = embeddings([folder / row["path"] for row in rows])
    scores = np.array([words.embed(row["text"]) for row in rows]) @ image_embeddings.T
    print(f"{len(rows)} descriptions: the right image is", recall([(s > s[i]).sum() for i, s in enumerate(scores)]))
    rows = list(csv.DictReader((folder / "labels.csv").open(encoding="utf-8")))
    rows = list({row["path"]: row for row in rows if row["path"].startswith("photos/")}.values())
    all_embeddings = embeddings([folder / row["path"] for row in rows])
    for dataset, column in (("clothing", "class"), ("grocery", "class"), ("grocery", "coarse_class")):
        chosen = [i for i, row in enumerate(rows) if row["dataset"] == dataset]
        labels = np.array([rows[i][column] for i in chosen])
        image_embeddings = all_embeddings[chosen]
        names = sorted(set(labels))
        scores = [words.embed(name) @ image_embeddings.T for name in names]
        precision = [average_precision(s, labels == name) for name, s in zip(names, scores)]
        known_name_scores = [s for s in scores if s.any()]
        max_top_ten_count = Counter(i for s in known_name_scores for i in np.argsort(-s)[:10]).most_common(1)[0][1]
        print(
            f"{dataset}, {len(names)} names ({column}), {len(known_name_scores)} known, {len(chosen)} photos: mean average precision {np.mean(precision):.2f}, "
            f"the commonest photo is among the first ten of {max_top_ten_count} names"
        )


def sheet(words, out, folders):
    paths = sorted(p for folder in folders for p in Path(folder).rglob("*") if p.suffix in (".jpg", ".png", ".webp"))
    image_embeddings = embeddings(paths)
    page = Image.new("RGB", (5 * CELL_SIDE, len(QUERIES) * (CELL_SIDE + LABEL_HEIGHT)), "white")
    for row, query in enumerate(QUERIES):
        ImageDraw.Draw(page).text((2, row * (CELL_SIDE + LABEL_HEIGHT)), query, fill="black")
        for column, index in enumerate(np.argsort(-(image_embeddings @ words.embed(query)))[:5]):
            image = Image.open(paths[index]).convert("RGB")
            image.thumbnail((CELL_SIDE - 4, CELL_SIDE - 4))
            page.paste(image, (column * CELL_SIDE, row * (CELL_SIDE + LABEL_HEIGHT) + LABEL_HEIGHT))
            print(query, column + 1, paths[index].name)
    page.save(out)


def main():
    words = Words((HERE.parent / "words.bin").read_bytes())
    if len(sys.argv) > 3 and sys.argv[1] == "--sheet":
        sheet(words, sys.argv[2], sys.argv[3:])
    elif len(sys.argv) == 2:
        measure(words, Path(sys.argv[1]))
    else:
        raise SystemExit(__doc__)


if __name__ == "__main__":
    main()
