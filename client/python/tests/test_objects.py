"""Tests object detection. The tiny detector has random weights, so it finds boxes in any image."""

import pytest

import omma
from omma import errors
from tests.drawing import draw
from tests.test_models import TINY_MODELS


def test_objects_are_stored_and_searched_for(db: omma.Client) -> None:
    photos = db.collection("detected", create=True)
    photos.add_model(TINY_MODELS / "owlvit", labels=["dog"], min_score=0)
    field = photos.info().fields["objects"]
    assert (field.object_labels, field.min_score) == (("dog",), 0)

    photos.ingest([("a", draw(1, 96, 128)), ("b", draw(2, 96, 128))])
    [hit] = photos.search(image_id="b", filter="objects = 'dog'")
    assert len(hit.objects) == hit["objects.dog"]
    assert hit.objects == photos.get("a").objects

    query = omma.ObjectQuery(["cat"], min_score=0, max_objects=2)
    first, second = photos.search(image_id="b", objects=query).objects
    assert (first.label, first.score >= second.score) == ("cat", True)
    assert first.hits == photos.search(image_id="b", box=first.box)

    with pytest.raises(errors.InvalidArgumentError, match="single query image"):
        photos.search(text="dog", objects=True)
    photos.drop_field("objects")
