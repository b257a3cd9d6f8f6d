"""Tests that results and errors lose no data when they are converted to tables, copied or pickled."""

import base64
import copy
import pickle
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pytest

import omma
from omma import errors, results
from omma._thumbnails import ThumbnailLoader
from tests.drawing import draw


def test_tables_keep_all_attributes(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"id": 7, "score": 3, "attribute_score": 4, "color": "red", "width": 2**60 + 1})
    stored = photos.get("a")
    rest = stored.file_attributes | stored.fields | {"file_width": 128}
    rest |= {"width": 2**60 + 1, "attribute_score": 4, "color": "red"}
    (row,) = photos.search(draw(1)).to_pandas().to_dict("records")
    assert row.pop("score") > 0.99 and row.pop("relevance") > 0.9
    assert row == {"id": "a", "attribute_id": 7, "attribute_score_": 3, **rest}

    (row,) = photos.page().to_pandas().to_dict("records")
    assert row == {"id": "a", "attribute_id": 7, "score": 3, **rest}
    photos.upsert("b", draw(1))
    photos.add_field("sharpness")
    table = photos.to_pandas(embeddings=True, thumbnail=True)
    b = photos.get("b", embeddings=True, thumbnail=True)
    assert (table["thumbnail"][1], table["sharpness"][1], int(table["width"][0])) == (b.thumbnail, b["sharpness"], 2**60 + 1)
    assert [*table["embedding"][1]] == [*(b.embedding or ())]
    assert photos.facet("color").to_pandas().to_dict("list") == {"value": ["red"], "count": [1]}

    photos.duplicates.find()
    copies = photos.duplicates.to_pandas()
    assert copies[["group", "id", "kind", "keep", "height"]].iloc[1].tolist() == ["a", "b", "identical", False, 96]
    assert copies.equals(next(photos.duplicates.groups()).to_pandas())
    assert list(photos.search(draw(1), filter="color = 'blue'").to_pandas().columns) == ["id", "score"]


def test_records_display_thumbnails_from_their_collection(db: omma.Client, photos: omma.Collection) -> None:
    others = db.collection("displayed", create=True)
    photos.upsert("a", draw(1))
    others.upsert("a", draw(2))
    thumbnail, other_thumbnail = (base64.b64encode(item.thumbnail("a")).decode() for item in (photos, others))
    assert thumbnail in photos.get("a")._repr_html_() and thumbnail in photos.search(draw(1))[0]._repr_html_()
    html = omma.Images([*photos.list(), *others.get_many(["a"])])._repr_html_()
    assert thumbnail in html and other_thumbnail in html


def through_pickle(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value))


def all_errors(base: type[errors.OmmaError] = errors.OmmaError) -> list[type[errors.OmmaError]]:
    return [base, *(descendant for child in base.__subclasses__() for descendant in all_errors(child))]


@pytest.mark.parametrize("duplicate", [copy.copy, copy.deepcopy, through_pickle])
def test_results_and_errors_can_be_copied(photos: omma.Collection, duplicate: Callable[[Any], Any]) -> None:
    photos.upsert("a", draw(1), {"color": "red"})
    with pytest.warns(UserWarning, match="zyxgrblfx"):
        hits = photos.search(draw(1), text="zyxgrblfx a cat")

    values: list[Any] = [hits, photos.page(), photos.get("a", embeddings=True), photos.facet("color"), photos.info()]
    for item in [*values, photos.ingest([("b", b"no picture")])]:
        clone = duplicate(item)
        assert type(clone) is type(item) and clone == item
    assert duplicate(hits).unknown_words == ("zyxgrblfx",)

    thumbnail_count = 0 if duplicate is through_pickle else 1
    assert duplicate(hits)._repr_html_().count("<img") == thumbnail_count, "a pickle has no connection, and no API key"
    for error_class in all_errors():
        fields = (errors.FieldViolation("images[0].id", "is empty"),)
        error = error_class("message", code="NOT_FOUND", fields=fields, retry_after=1, metadata={"limit": "5"}, advice="x")
        clone = duplicate(error)
        assert type(clone) is error_class and (str(clone), vars(clone)) == (str(error), vars(error))


def test_slices_and_copies_keep_result_metadata() -> None:
    hit = results.Hit("a", 1.0, {"taken": datetime(2024, 5, 1, tzinfo=UTC)})
    hits = results.Hits([hit, hit], ThumbnailLoader())
    hits.complete = False
    assert "some shard groups did not respond" in hits._repr_html_()
    for part in (hits[:1], hits.copy()):
        assert isinstance(part, results.Hits) and not part.complete


def test_every_error_has_a_reason() -> None:
    with pytest.raises(errors.UnavailableError) as raised:
        omma.connect("127.0.0.1:1", timeout=0.1).collections()
    assert raised.value.reason == "CONNECTION_FAILED"
    assert errors.OmmaError("message", code="CANCELLED").reason == "CANCELLED"
    assert errors.invalid_argument("message").reason == "INVALID_ARGUMENT"
    assert errors.server_start_error("message", "advice").reason == "SERVER_NOT_STARTED"


def test_an_id_outside_the_namespace_needs_a_prefix_instead_of_another_key() -> None:
    assert "API key" in str(errors.AccessError("message", code="PERMISSION_DENIED"))
    assert "prefix=" in str(errors.AccessError("message", code="PERMISSION_DENIED", metadata={"id_prefix": "seller1/"}))
