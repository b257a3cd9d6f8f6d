#!/usr/bin/env python3
"""Prints the token IDs from CLIP's original tokenizer, as expected values for the encoder test `tests::clip`.

    pip download --no-deps open-clip-torch==4.3.0 && unzip open_clip_torch-4.3.0-py3-none-any.whl 'open_clip/*'
    pip install ftfy regex numpy
    clip_tokens.py open_clip shard/encoder/models/fixtures/text/captions.txt

The first line is the SHA-256 of the token IDs of all captions. It is followed by the token IDs of each entry in TEXTS.
"""

import hashlib
import importlib.util
import pathlib
import sys
import types

CONTEXT_LENGTH = 77
TEXTS = ["a photo of a red bicycle", "The old man’s boat, at SUNSET!", "2 dogs & a cat: naïve 写真 🚀", "so " * 100]


class TorchStub(types.ModuleType):
    """A stub for PyTorch, which the tokenizer only uses for arrays."""

    def __getattr__(self, name):
        return list


def load_tokenizer(folder):
    """Loads open_clip's tokenizer without importing the rest of the package."""
    sys.modules["torch"] = TorchStub("torch")
    spec = importlib.util.spec_from_file_location("tokenizer", pathlib.Path(folder) / "tokenizer.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.SimpleTokenizer()


def token_ids(clip, text):
    tokens = [clip.sot_token_id, *clip.encode(text), clip.eot_token_id]
    return tokens if len(tokens) <= CONTEXT_LENGTH else [*tokens[: CONTEXT_LENGTH - 1], clip.eot_token_id]


def main():
    clip = load_tokenizer(sys.argv[1])
    captions = pathlib.Path(sys.argv[2]).read_text(encoding="utf-8").splitlines()
    lines = "".join(" ".join(map(str, token_ids(clip, text))) + "\n" for text in captions)
    print(len(captions), hashlib.sha256(lines.encode()).hexdigest())
    for text in TEXTS:
        print(token_ids(clip, text))


if __name__ == "__main__":
    main()
