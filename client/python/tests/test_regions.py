"""Tests regions and boxes, with few pictures: each costs many runs of the model."""

from typing import Any

import numpy as np
import pandas as pd
import pytest

import omma
from omma import errors
from tests.drawing import draw

CORNER = (0.5, 0.0, 0.5, 0.5)


def scene(seed: int) -> Any:
    """Returns a picture of 512 x 384 pixels with many edges."""
    return np.vstack([np.hstack([draw(seed * 4 + row * 2 + column, 192, 256) for column in (0, 1)]) for row in (0, 1)])


def test_a_thing_is_found_inside_a_picture(db: omma.Client) -> None:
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

    photos.put("thing", scene(1)[:192, 256:])
    alone, mixed = photos.search_many(
        [
            {"image_id": "a", "box": hits[0].box},
            {"terms": [{"image_id": "a", "box": CORNER}, {"image_id": "b", "weight": 0.01}]},
        ],
        without_regions=True,
    )
    assert alone[0].id == mixed[0].id == "thing" != photos.search(image_id="a", without_regions=True)[0].id


def test_regions_are_turned_on_and_off(db: omma.Client, photos: omma.Collection) -> None:
    photos.put("a", draw(1))
    job = photos.add_regions(background=True)
    assert (job.state, photos.info().fields[job.field].images) == ("waiting", 1)
    db.jobs.cancel(job)
    photos.put("b", draw(2))
    hits = photos.search(draw(1))
    assert hits.missing_counts == {job.field: 1} and "regions has not seen 1 of" in hits._repr_html_()
    assert len(photos.drop_regions().fields) == len(photos.drop_regions().fields) == 1


def test_boxes_are_sent_with_pictures(db: omma.Client) -> None:
    photos = db.collection("detected", create=True, regions=True)
    photos.put("a", scene(1), boxes=[CORNER])
    assert photos.search(scene(1)[:192, 256:])[0].box == pytest.approx(CORNER, abs=0.03)
    table = pd.DataFrame({"id": ["a"], "picture": [scene(1)], "boxes": [np.array([[0.1, 0.2, 0.3, 0.4]])]})
    assert (photos.ingest(table).replaced, photos.ingest(table).unchanged) == (1, 1)
    assert (photos.get("a").attributes, photos.get("a")["boxes"]) == ({}, ["0.1,0.2,0.3,0.4"])


def test_wrong_boxes_are_explained(photos: omma.Collection) -> None:
    with pytest.raises(errors.InvalidArgumentError, match="not pixels"):
        photos.search(draw(1), box=(10, 20, 50, 40))
    with pytest.raises(errors.InvalidArgumentError, match="needs either a picture or image_id="):
        photos.search(text="a lamp", box=CORNER)
    with pytest.raises(errors.InvalidArgumentError, match=r"must be \(left, top, width, height\)"):
        photos.put("a", draw(1), boxes=CORNER)
    with pytest.raises(errors.InvalidArgumentError, match="must be a list of rectangles"):
        photos.put("a", draw(1), boxes=["0.1,0.2,0.3,0.4"])
    photos.put("a", draw(1), {"boxes": 3})
    assert photos.get("a")["boxes"] == 3, "other values are attributes"


def test_a_model_is_added_as_published(db: omma.Client, photos: omma.Collection) -> None:
    first, own = photos.info().default_field, db.status().vector_space
    second = photos.add_model(first, as_published=True).field
    assert {m.name: m.vector_space for m in photos.info().fields.values()} == {first: f"{own}-whole", second: own}
    assert photos.add_model(first, as_published=True).field == second
