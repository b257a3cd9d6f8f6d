#!/usr/bin/env python3
"""Measures how well words find pictures, with words.bin and brute force over the embeddings of the model beside it.

    python3 measure.py DATA_FOLDER                 # the test images, see docs/internals/testing.md
    python3 measure.py --sheet OUT.png FOLDER ...  # the five nearest of all pictures below the folders, to look at

Needs what make.py needs. Reads a text as shard/encoder/src/text/words.rs does. Prints recall@1, 5 and 10 of descriptions, the mean
average precision of class names, and how often the commonest picture is among the first ten: a measure of hubs.
"""

import csv
import re
import struct
import sys
from collections import Counter
from pathlib import Path

import numpy as np
import onnxruntime
import pictures
from make import HERE, key
from PIL import Image, ImageDraw

QUERIES = ["a vase", "a space shuttle", "a ship on the sea", "mountains", "a statue of Buddha", "a planet", "a nebula"]
QUERIES += ["a portrait of a woman"]
SIDE = 130


class Words:
    """words.bin, and texts as sums of its directions."""

    def __init__(self, data):
        assert data[:8] == b"OMMAWORD"
        dimension, directions, words = struct.unpack("<3I", data[8:20])
        at = 20 + directions * dimension // 2
        packed = np.frombuffer(data[20:at], np.uint8).reshape(directions, -1)
        self.rows = np.stack([packed & 15, packed >> 4], axis=2).reshape(directions, dimension).astype(np.float32) - 8
        self.meanings = {}
        for _ in range(words):
            end = at + 1 + data[at]
            word, sure, parts = data[at + 1 : end].decode(), data[end], data[end + 1]
            at = end + 2 + 3 * parts
            self.meanings[word] = sure, list(struct.iter_unpack("<HB", data[end + 2 : at]))

    def find(self, phrase):
        """Its meaning, or that of its singular."""
        endings = [("s", ""), ("ies", "y"), ("ves", "f"), ("ves", "fe"), ("es", "")] if re.search("[^s]s$", phrase) else []
        forms = [phrase, *(phrase[: -len(many)] + one for many, one in endings if phrase.endswith(many))]
        return next((self.meanings[form] for form in forms if form in self.meanings), None)

    def embed(self, text):
        """A unit vector, or zeros if nothing is known."""
        words, total = key(text).split(), np.zeros(self.rows.shape[1], np.float32)
        while words:
            found = next(((n, m) for n in (3, 2, 1) if len(words) >= n and (m := self.find(" ".join(words[:n])))), None)
            length, (sure, parts) = found or (1, (0, []))
            words = words[length:]
            if parts:
                own = sum(weight * self.rows[row] for row, weight in parts)
                total += sure * own / np.linalg.norm(own)
        return total / max(np.linalg.norm(total), 1e-9)


def embeddings(paths):
    session = onnxruntime.InferenceSession(HERE.parent / "model.onnx", providers=["CPUExecutionProvider"])
    return np.array([pictures.embed(session, Image.open(path), squashed_share=0.4) for path in paths])


def recall(ranks):
    return ", ".join(f"{np.mean(np.array(ranks) < k):.2f} among {k}" for k in (1, 5, 10))


def average_precision(scores, relevant):
    hits = np.flatnonzero(relevant[np.argsort(-scores)])
    return np.mean((np.arange(len(hits)) + 1) / (hits + 1))


def measure(words, folder):
    rows = list(csv.DictReader((folder / "captions.csv").open(encoding="utf-8")))
    shown = embeddings([folder / row["path"] for row in rows])
    scores = np.array([words.embed(row["text"]) for row in rows]) @ shown.T
    print(f"{len(rows)} descriptions: the right picture is", recall([(s > s[i]).sum() for i, s in enumerate(scores)]))
    rows = list(csv.DictReader((folder / "labels.csv").open(encoding="utf-8")))
    rows = list({row["path"]: row for row in rows if row["path"].startswith("photos/")}.values())
    every = embeddings([folder / row["path"] for row in rows])
    for dataset, column in (("clothing", "class"), ("grocery", "class"), ("grocery", "coarse_class")):
        chosen = [i for i, row in enumerate(rows) if row["dataset"] == dataset]
        labels, shown = np.array([rows[i][column] for i in chosen]), every[chosen]
        names = sorted(set(labels))
        scores = [words.embed(name) @ shown.T for name in names]
        precision = [average_precision(s, labels == name) for name, s in zip(names, scores)]
        known = [s for s in scores if s.any()]
        hub = Counter(i for s in known for i in np.argsort(-s)[:10]).most_common(1)[0][1]
        print(f"{dataset}, {len(names)} names ({column}), {len(known)} known, {len(chosen)} photos: mean average precision {np.mean(precision):.2f}, "
              f"the commonest photo is among the first ten of {hub} names")


def sheet(words, out, folders):
    paths = sorted(p for folder in folders for p in Path(folder).rglob("*") if p.suffix in (".jpg", ".png", ".webp"))
    shown = embeddings(paths)
    page = Image.new("RGB", (5 * SIDE, len(QUERIES) * (SIDE + 14)), "white")
    for row, query in enumerate(QUERIES):
        ImageDraw.Draw(page).text((2, row * (SIDE + 14)), query, fill="black")
        for column, index in enumerate(np.argsort(-(shown @ words.embed(query)))[:5]):
            picture = Image.open(paths[index]).convert("RGB")
            picture.thumbnail((SIDE - 4, SIDE - 4))
            page.paste(picture, (column * SIDE, row * (SIDE + 14) + 14))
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
