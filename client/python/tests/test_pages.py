"""Tests pagination, the selection of hit contents, and results that span several responses."""

import omma
from tests.drawing import draw


def test_pages_include_the_requested_data(photos: omma.Collection) -> None:
    photos.ingest((n, draw(n), {"price": n, "name": "x"}) for n in range(5))
    first = photos.search(draw(0), k=3, attributes=["price"], thumbnail=True)
    second = photos.search(draw(0), k=3, attributes=False, after=first.next_page)
    assert [hit.id for hit in first + second] == [hit.id for hit in photos.search(draw(0))] and not second.next_page
    assert (first[0].attributes, first[0].thumbnail) == ({"price": 0}, photos.thumbnail("0"))
    assert (second[0].attributes, second[0].thumbnail) == ({}, None)
    first = photos.recommend(["0"], k=2)
    assert sorted(hit.id for hit in first + photos.recommend(["0"], after=first.next_page)) == [*"1234"]


def test_large_results_are_not_truncated(db: omma.Client) -> None:
    collection = db.collection("large-results", create=True, dimension=2)
    ids = [f"{n:02}" for n in range(90)]
    attributes = {f"a{n}": "x" * 1000 for n in range(55)}
    assert collection.ingest((id, [50.0, float(id)], attributes) for id in ids).created == 90
    assert [image.id for image in collection.get_many(ids)] == ids

    hits = collection.search([1.0, 0.0], k=85)
    assert len(hits) == 85 and [hit.id for hit in hits + collection.search([1.0, 0.0], after=hits.next_page)] == ids
    assert [*map(len, collection.search_many([{"image_id": "00", "k": k} for k in (85, 1)]))] == [85, 1]
    assert len(collection.recommend(["00"], k=85)) == 85
