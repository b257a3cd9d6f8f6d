"""Tests attribute updates."""

import asyncio
from typing import Any

import numpy as np
import pandas
import pytest

import omma
from omma import errors
from omma._proto import api_pb2 as pb
from tests.drawing import draw


def test_update_attributes_without_the_image_file(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"price": 20, "color": "red", "new": True})
    photos.subscriptions.create("cheap", filter="price < 10")
    before = photos.get("a", thumbnail=True)
    assert photos.update_attributes("a", {"price": 5}, remove="new", if_match=before.etag) == "updated"
    assert photos.update_attributes("a", {"price": 5}) == "unchanged"

    [event] = photos.subscriptions.events("cheap", wait=False, attributes=True)
    assert event.attributes == {"price": 5, "color": "red"} and photos.thumbnail("a") == before.thumbnail
    with pytest.raises(errors.PreconditionError, match="IMAGE_CHANGED"):
        photos.update_attributes("a", {"price": 1}, if_match=before.etag)
    with pytest.raises(errors.PreconditionError, match="CONDITION_NOT_MET"):
        photos.update_attributes("a", {"price": 1}, condition="price > 5")

    photos.update_attributes("a", {"sold": True}, remove_others=True)
    assert photos.get("a").attributes == {"sold": True}


def test_writes_reject_empty_conditions(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"shop": 8})
    photos.upsert("b", draw(2), {"shop": 9})
    shop_filter = omma.where("shop = $shop", shop=8)
    empty_filters: list[omma.Filter] = ["", {}, omma.where("")]

    for empty in empty_filters:
        with pytest.raises(errors.InvalidArgumentError, match="is empty"):
            photos.delete(filter=shop_filter & empty)
        with pytest.raises(errors.InvalidArgumentError, match="is empty"):
            photos.update_attributes("a", {"shop": 0}, condition=empty)
    with pytest.raises(errors.InvalidArgumentError, match="is empty"):
        photos.update_attributes("a", {"shop": 0}, if_match="")
    with pytest.raises(errors.InvalidArgumentError, match="another type"):
        photos.update_matching("shop != '8'", {"shop": 0})
    assert photos.count(shop_filter) == 1


def test_to_pandas_preserves_large_integers(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"n": 2**60 + 1})
    photos.upsert("b", draw(2), {"n": 1.5})
    assert [*photos.to_pandas()["n"]] == [2**60 + 1, 1.5]


def test_writes_report_dropped_fields(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1))
    ids, matrix = photos.embeddings()
    assert [failure.reason for failure in photos.ingest(matrix, ids=ids).failed] == ["IMAGE_HAS_CONTENT"]
    assert "1 had the field omma.thumbnail removed" in repr(photos.ingest(matrix, ids=ids, drop_content=True))

    photos.add_field("mine", 2)
    photos.upsert("b", draw(2), embeddings={"mine": [1, 0]})
    with pytest.warns(UserWarning, match="upserting 'b' dropped these fields: mine"):
        photos.upsert("b", draw(3))
    assert photos.upsert("b", matrix[0], drop_content=True) == "updated"


def test_bulk_updates_from_tables_and_filters(db: omma.Client) -> None:
    collection = db.collection("written-back", create=True, dimension=2)
    collection.ingest(np.ones((3, 2)))
    report = collection.update_many(pandas.DataFrame({"id": range(1100), "cluster": 7}))
    assert (report.updated, [failure.reason for failure in report.failed]) == (3, ["IMAGE_NOT_FOUND"] * 1097)

    gaps = pandas.Series({"0": 1, "1": None}, name="cluster")
    assert collection.update_many(gaps).updated == 1 and collection.get("1")["cluster"] == 7
    assert collection.update_many(gaps, remove_missing=True).updated == 1 and collection.get("1").attributes == {}

    report = collection.update_many([("2", {"n": 1}), ("1", {"n": [1, "two"]}), ("2", {"n": 2})])
    assert [failure.id for failure in report.failed] == ["1"] and collection.get("2").attributes == {"cluster": 7, "n": 2}
    with pytest.raises(errors.InvalidArgumentError, match="needs a column id"):
        collection.update_many(pandas.DataFrame({"cluster": [1, 2]}))
    with pytest.raises(errors.InvalidArgumentError, match="filter"):
        collection.update_matching("", remove="cluster")

    async def change() -> tuple[int, int, int]:
        async with omma.aio.connect(db.address) as client:
            async_collection = await client.collection(collection.name)
            filtered_count = await async_collection.update_matching("cluster = 7", {"large": True}, remove=["n"])
            total_count = await async_collection.update_matching(None, remove="cluster", all_images=True)
            return filtered_count, total_count, (await async_collection.update_many({"0": {"n": 0}})).updated

    assert asyncio.run(change()) == (1, 2, 1)
    assert [image.attributes for image in collection.list()] == [{"n": 0}, {}, {"large": True}]


def test_unknown_outcome_is_retried_with_same_request_id(photos: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    photos.upsert("a", draw(1))
    real_call = photos._connection.call

    def fail_once(*arguments: Any) -> Any:
        monkeypatch.undo()
        response = real_call(*arguments)
        response.results[0].error.code = 14
        response.results[0].error.details.add().Pack(pb.RetryInfo())
        return response

    monkeypatch.setattr(photos._connection, "call", fail_once)
    assert photos.update_attributes("a", {"n": 1}) == "updated", "another request id would get `unchanged`"


def test_upsert_rejects_unknown_keyword_arguments(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), attributes={"rev": 3, "condition": "used"})

    for options in ({"condition": "rev < 1"}, {"if_match": "1"}, {"find_duplicate": True}, {"rev": 1}):
        with pytest.raises(TypeError, match=next(iter(options))):
            photos.upsert("a", draw(1), {"rev": 1}, **options)
    with pytest.raises(errors.InvalidArgumentError, match="dict of embeddings"):
        photos.upsert("a", draw(1), embeddings="mine")  # type: ignore[call-overload]

    assert photos.get("a").attributes == {"rev": 3, "condition": "used"}
