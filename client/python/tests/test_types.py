"""Tests that typical calls pass `mypy --strict`, which `check` runs on this file."""

import omma
from tests.drawing import draw


def test_inferred_argument_types_are_accepted(photos: omma.Collection) -> None:
    images = [draw(1), draw(2)]
    assert photos.ingest(enumerate(images)).created == 2
    rows = [{"id": "row", "image": draw(3), "price": 5}]
    entries = [("entry", draw(4), {"price": 5})]
    assert photos.ingest(rows).created == photos.ingest(entries).created == 1

    queries = [{"image_id": image.id} for image in photos.list()]
    assert [len(hits) for hits in photos.search_many(queries)] == [3] * 4
    assert len(photos.search_many([{"image_id": "0", "k": 1}, omma.Query(image_id="1")])) == 2

    targets = [{"image_id": "0"}, {"image_id": "1"}]
    filter = {"price": 5}
    assert len(photos.search(targets=targets, filter=filter)) == photos.count(filter) == 2
