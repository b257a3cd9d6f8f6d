"""Runs the model in float32 with `transformers`, and converts it for OpenVINO. Importing this module takes long."""

import itertools
import json
from pathlib import Path
from typing import Any

import nncf
import numpy
import openvino
import torch
import transformers
from PIL import Image

from ..node import download_model
from ..settings import Settings
from .photos import shuffled_photos
from .texts import unique_queries

SAMPLE_SIZE = 24
TEXT_TOKENS = 64
# Differs from the seed of the servers' queries, so that they have not cached these texts.
TEXT_SEED = 2


class Pooled(torch.nn.Module):  # type: ignore[misc]
    """One half of the model, with the embedding as its only output."""

    def __init__(self, tower: Any):
        super().__init__()
        self.tower = tower

    def forward(self, inputs: Any) -> Any:
        return self.tower(inputs).pooler_output


def write_photos(settings: Settings, folder: Path) -> list[Image.Image]:
    """Writes photos as PNG without metadata, so that every runtime gets the same pixels."""
    photos = []
    for number, path in enumerate(itertools.islice(shuffled_photos(settings.photos), SAMPLE_SIZE)):
        with Image.open(path) as file:
            photo = file.convert("RGB")
        photo.info.clear()
        photo.save(folder / f"{number:02}.png")
        photos.append(photo)
    return photos


def export_tower(tower: Any, inputs: Any, folder: Path, modality: str) -> None:
    module = Pooled(tower).eval()
    with torch.no_grad():
        embeddings = torch.nn.functional.normalize(module(inputs))
        converted = openvino.convert_model(torch.export.export(module, (inputs[:1],)), input=list(inputs[:1].shape))
    numpy.savez(folder / f"{modality}.npz", inputs=inputs.numpy(), embeddings=embeddings.numpy())

    openvino.save_model(converted, folder / f"{modality}-float.xml", compress_to_fp16=False)
    compressed = nncf.compress_weights(converted, mode=nncf.CompressWeightsMode.INT8_ASYM)
    openvino.save_model(compressed, folder / f"{modality}-int8.xml", compress_to_fp16=False)


def export(settings: Settings, folder: Path) -> None:
    """Writes sample photos and texts, their tensors and float32 embeddings, and OpenVINO's models to `folder`."""
    source = download_model(settings)
    model = transformers.AutoModel.from_pretrained(source, dtype=torch.float32).eval()

    processor = transformers.SiglipImageProcessorPil.from_pretrained(source)
    pixels = processor(images=write_photos(settings, folder), return_tensors="pt")["pixel_values"]
    export_tower(model.vision_model, pixels, folder, "image")

    texts = list(itertools.islice(unique_queries(TEXT_SEED), SAMPLE_SIZE))
    (folder / "texts.json").write_text(json.dumps(texts))
    tokenizer = transformers.AutoTokenizer.from_pretrained(source)
    lowercase = [text.lower() for text in texts]
    tokens = tokenizer(lowercase, padding="max_length", max_length=TEXT_TOKENS, return_tensors="pt")["input_ids"]
    export_tower(model.text_model, tokens, folder, "text")
