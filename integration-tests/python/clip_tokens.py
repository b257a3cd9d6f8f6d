#!/usr/bin/env python3
"""Prints what CLIP's own tokenizer makes of texts: the reference of the encoder's test `tests::clip`.

    pip download --no-deps open-clip-torch==4.3.0 && unzip open_clip_torch-4.3.0-py3-none-any.whl 'open_clip/*'
    pip install ftfy regex numpy
    clip_tokens.py open_clip ../shared/data/captions.csv

First the SHA-256 over the ids of all captions (a line of numbers for each), then the ids of each text of TEXTS.
"""

import csv
import hashlib
import importlib.util
import pathlib
import sys
import types

LENGTH = 77
TEXTS = ["a photo of a red bicycle", "The old man’s boat, at SUNSET!", "2 dogs & a cat: naïve 写真 🚀", "so " * 100]


class NoTorch(types.ModuleType):
    """Stands for PyTorch, which the tokenizer needs for arrays alone."""

    def __getattr__(self, name):
        return list


def tokenizer(folder):
    """The class of open_clip, without the rest of the package."""
    sys.modules["torch"] = NoTorch("torch")
    spec = importlib.util.spec_from_file_location("tokenizer", pathlib.Path(folder) / "tokenizer.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.SimpleTokenizer()


def ids(clip, text):
    tokens = [clip.sot_token_id, *clip.encode(text), clip.eot_token_id]
    return tokens if len(tokens) <= LENGTH else [*tokens[: LENGTH - 1], clip.eot_token_id]


def main():
    clip = tokenizer(sys.argv[1])
    with open(sys.argv[2], newline="", encoding="utf-8") as file:
        captions = [row["text"] for row in csv.DictReader(file)]
    lines = "".join(" ".join(map(str, ids(clip, text))) + "\n" for text in captions)
    print(len(captions), hashlib.sha256(lines.encode()).hexdigest())
    for text in TEXTS:
        print(ids(clip, text))


if __name__ == "__main__":
    main()
