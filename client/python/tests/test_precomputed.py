"""Tests images that are stored together with their precomputed embeddings."""

import numpy as np
import pytest

import omma
from omma import errors
from tests.drawing import draw, jpeg


def test_image_with_its_embedding(photos: omma.Collection) -> None:
    file = jpeg(draw(1))
    photos.upsert("computed", file)
    embedding = np.array(photos.get("computed", embeddings=True).embedding)

    photos.upsert("a", file, embedding=embedding)
    photos.upsert("vector", None, embedding=embedding)
    report = photos.ingest([("b", file, {"embedding": embedding}), {"id": "c", "image": file, "embedding": embedding}])
    assert report.created == 2
    for id in "abc":
        image = photos.get(id, thumbnail=True)
        assert image.thumbnail and not image.attributes


def test_wrong_model_aborts_an_ingest(photos: omma.Collection) -> None:
    file = jpeg(draw(1))
    photos.upsert("computed", file)
    wrong = {"embedding": -np.array(photos.get("computed", embeddings=True).embedding)}

    with pytest.raises(errors.PreconditionError, match="VECTOR_SPACE_MISMATCH"):
        photos.ingest((number, file, wrong) for number in range(3))
    assert photos.count() == 1
