"""Calls the API as programs do that are checked with `mypy --strict`. `check` runs mypy on this file, too."""

import omma
from tests.drawing import draw


def test_variables_have_types_that_are_accepted(photos: omma.Collection) -> None:
    pictures = [draw(1), draw(2)]
    assert photos.ingest(enumerate(pictures)).created == 2
    rows = [{"id": "row", "picture": draw(3), "price": 5}]
    entries = [("entry", draw(4), {"price": 5})]
    assert photos.ingest(rows).created == photos.ingest(entries).created == 1
    queries = [{"image_id": image.id} for image in photos.list()]
    assert [len(hits) for hits in photos.search_many(queries)] == [3] * 4
    assert len(photos.search_many([{"image_id": "0", "k": 1}, omma.Query(image_id="1")])) == 2
    parts = [{"image_id": "0"}, {"image_id": "1"}]
    filter = {"price": 5}
    assert len(photos.search(terms=parts, filter=filter)) == photos.count(filter) == 2
