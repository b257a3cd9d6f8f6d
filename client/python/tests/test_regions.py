"""Tests regions and bounding boxes. The tests use few images, because each one needs many model runs."""

from typing import Any

import numpy as np
import pandas as pd
import pytest

import omma
from omma import errors
from tests.drawing import draw

CORNER = (0.5, 0.0, 0.5, 0.5)


def scene(seed: int) -> Any:
    """Returns an image of 512 x 384 pixels with many edges."""
    return np.vstack([np.hstack([draw(seed * 4 + row * 2 + column, 192, 256) for column in (0, 1)]) for row in (0, 1)])


def test_object_is_found_inside_an_image(db: omma.Client) -> None:
    photos = db.collection("scenes", create=True, regions=True)
    whole, regions = photos.info().fields.values()
    assert (whole.kind, regions.input, regions.vector_space) == ("vector", whole.name, whole.vector_space)

    photos.ingest([("a", scene(1)), ("b", scene(2))])
    hits = photos.search(scene(1), box=CORNER)
    assert ([hit.id for hit in hits], hits[0].verified) == (["a", "b"], True)
    assert hits[0].box == pytest.approx(CORNER, abs=0.03)
    assert "exactly (0." in repr(hits) and "position:absolute;left:" in hits._repr_html_()
    assert hits.to_pandas()["box"][0] == hits[0].box
    assert [hit.box for hit in photos.search(scene(1)[:192, 256:], without_regions=True)] == [None, None]

    photos.upsert("thing", scene(1)[:192, 256:])
    single_target_hits, multi_target_hits = photos.search_many(
        [
            {"image_id": "a", "box": hits[0].box},
            {"targets": [{"image_id": "a", "box": CORNER}, {"image_id": "b", "weight": 0.01}]},
        ],
        without_regions=True,
    )
    assert (
        single_target_hits[0].id
        == multi_target_hits[0].id
        == "thing"
        != photos.search(image_id="a", without_regions=True)[0].id
    )


def test_regions_are_turned_on_and_off(db: omma.Client, photos: omma.Collection) -> None:
    photos.upsert("a", draw(1))
    job = photos.add_regions(background=True)
    assert (job.state, photos.info().fields[job.field].images) == ("waiting", 1)
    db.jobs.cancel(job)
    photos.upsert("b", draw(2))
    hits = photos.search(draw(1))
    assert hits.missing_counts == {job.field: 1} and "regions has no value for 1 of" in hits._repr_html_()
    assert len(photos.drop_regions().fields) == len(photos.drop_regions().fields) == 1


def test_boxes_are_sent_with_images(db: omma.Client) -> None:
    photos = db.collection("detected", create=True, regions=True)
    photos.upsert("a", scene(1), boxes=[CORNER])
    assert photos.search(scene(1)[:192, 256:])[0].box == pytest.approx(CORNER, abs=0.03)
    table = pd.DataFrame({"id": ["a"], "image": [scene(1)], "boxes": [np.array([[0.1, 0.2, 0.3, 0.4]])]})
    assert (photos.ingest(table).updated, photos.ingest(table).unchanged) == (1, 1)
    assert (photos.get("a").attributes, photos.get("a")["boxes"]) == ({}, ["0.1,0.2,0.3,0.4"])


def test_invalid_boxes_raise_helpful_errors(photos: omma.Collection) -> None:
    with pytest.raises(errors.InvalidArgumentError, match="not pixels"):
        photos.search(draw(1), box=(10, 20, 50, 40))
    with pytest.raises(errors.InvalidArgumentError, match="needs either an image or image_id="):
        photos.search(text="a lamp", box=CORNER)
    with pytest.raises(errors.InvalidArgumentError, match=r"must be \(left, top, width, height\)"):
        photos.upsert("a", draw(1), boxes=CORNER)
    with pytest.raises(errors.InvalidArgumentError, match="must be a list of rectangles"):
        photos.upsert("a", draw(1), boxes=["0.1,0.2,0.3,0.4"])

    photos.upsert("a", draw(1), {"boxes": 3})
    assert photos.get("a")["boxes"] == 3, "other values are attributes"


def test_a_model_is_added_as_published(db: omma.Client, photos: omma.Collection) -> None:
    first = photos.info().default_field
    publisher_space = db.status().vector_space
    second = photos.add_model(first, as_published=True).field
    assert {field.name: field.vector_space for field in photos.info().fields.values()} == {
        first: f"{publisher_space}-whole",
        second: publisher_space,
    }
    assert photos.add_model(first, as_published=True).field == second
