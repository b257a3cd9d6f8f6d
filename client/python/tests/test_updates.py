"""Tests changes of attributes."""

import asyncio
from typing import Any

import numpy as np
import pandas
import pytest

import omma
from omma import errors
from omma._proto import api_pb2 as pb
from tests.drawing import draw


def test_a_price_changes_without_the_picture(photos: omma.Collection) -> None:
    photos.put("a", draw(1), {"price": 20, "color": "red", "new": True})
    photos.subscriptions.create("cheap", filter="price < 10")
    before = photos.get("a", thumbnail=True)
    assert photos.update_attributes("a", {"price": 5}, remove="new", if_match=before.etag) == "replaced"
    assert photos.update_attributes("a", {"price": 5}) == "unchanged"
    [event] = photos.subscriptions.events("cheap", wait=False, attributes=True)
    assert event.attributes == {"price": 5, "color": "red"} and photos.thumbnail("a") == before.thumbnail
    with pytest.raises(errors.PreconditionError, match="IMAGE_CHANGED"):
        photos.update_attributes("a", {"price": 1}, if_match=before.etag)
    with pytest.raises(errors.PreconditionError, match="CONDITION_NOT_MET"):
        photos.update_attributes("a", {"price": 1}, condition="price > 5")
    photos.update_attributes("a", {"sold": True}, remove_others=True)
    assert photos.get("a").attributes == {"sold": True}


def test_what_is_empty_by_mistake_widens_no_write(photos: omma.Collection) -> None:
    photos.put("a", draw(1), {"shop": 8})
    photos.put("b", draw(2), {"shop": 9})
    own = omma.where("shop = $shop", shop=8)
    empties: list[omma.Filter] = ["", {}, omma.where("")]
    for empty in empties:
        with pytest.raises(errors.InvalidArgumentError, match="is empty"):
            photos.delete(filter=own & empty)
        with pytest.raises(errors.InvalidArgumentError, match="is empty"):
            photos.update_attributes("a", {"shop": 0}, condition=empty)
    with pytest.raises(errors.InvalidArgumentError, match="is empty"):
        photos.update_attributes("a", {"shop": 0}, if_match="")
    with pytest.raises(errors.InvalidArgumentError, match="another type"):
        photos.update_matching("shop != '8'", {"shop": 0})
    assert photos.count(own) == 1


def test_a_table_rounds_no_integer(photos: omma.Collection) -> None:
    photos.put("a", draw(1), {"n": 2**60 + 1})
    photos.put("b", draw(2), {"n": 1.5})
    assert [*photos.to_pandas()["n"]] == [2**60 + 1, 1.5]


def test_no_write_drops_something_in_silence(photos: omma.Collection) -> None:
    photos.put("a", draw(1))
    ids, matrix = photos.embeddings()
    assert [failure.reason for failure in photos.ingest(matrix, ids=ids).failed] == ["IMAGE_HAS_CONTENT"]
    assert "1 lost their omma.thumbnail" in repr(photos.ingest(matrix, ids=ids, drop_content=True))
    photos.add_field("mine", 2)
    photos.put("b", draw(2), embeddings={"mine": [1, 0]})
    with pytest.warns(UserWarning, match="'b' has lost its values of mine"):
        photos.put("b", draw(3))
    assert photos.put("b", matrix[0], drop_content=True) == "replaced"


def test_results_are_written_back(db: omma.Client) -> None:
    things = db.collection("written-back", create=True, dimension=2)
    things.ingest(np.ones((3, 2)))
    report = things.update_many(pandas.DataFrame({"id": range(1100), "cluster": 7}))
    assert (report.replaced, [failure.reason for failure in report.failed]) == (3, ["IMAGE_NOT_FOUND"] * 1097)
    gaps = pandas.Series({"0": 1, "1": None}, name="cluster")
    assert things.update_many(gaps).replaced == 1 and things.get("1")["cluster"] == 7
    assert things.update_many(gaps, remove_missing=True).replaced == 1 and things.get("1").attributes == {}
    report = things.update_many([("2", {"n": 1}), ("1", {"n": [1, 2]}), ("2", {"n": 2})])
    assert [failure.id for failure in report.failed] == ["1"] and things.get("2").attributes == {"cluster": 7, "n": 2}
    with pytest.raises(errors.InvalidArgumentError, match="needs a column id"):
        things.update_many(pandas.DataFrame({"cluster": [1, 2]}))
    with pytest.raises(errors.InvalidArgumentError, match="filter"):
        things.update_matching("", remove="cluster")

    async def change() -> tuple[int, int, int]:
        async with omma.aio.connect(db.address) as other:
            same = await other.collection(things.name)
            some = await same.update_matching("cluster = 7", {"large": True}, remove=["n"])
            every = await same.update_matching(None, remove="cluster", all_images=True)
            return some, every, (await same.update_many({"0": {"n": 0}})).replaced

    assert asyncio.run(change()) == (1, 2, 1)
    assert [image.attributes for image in things.list()] == [{"n": 0}, {}, {"large": True}]


def test_an_unknown_outcome_is_asked_for_again(photos: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    photos.put("a", draw(1))
    real = photos._connection.call

    def lose_once(*arguments: Any) -> Any:
        monkeypatch.undo()
        response = real(*arguments)
        response.results[0].error.code = 14
        response.results[0].error.details.add().Pack(pb.RetryInfo())
        return response

    monkeypatch.setattr(photos._connection, "call", lose_once)
    assert photos.update_attributes("a", {"n": 1}) == "replaced", "another request id would get `unchanged`"


def test_a_keyword_of_a_put_is_never_an_attribute(photos: omma.Collection) -> None:
    photos.put("a", draw(1), attributes={"rev": 3, "condition": "used"})

    for options in ({"condition": "rev < 1"}, {"if_match": "1"}, {"find_duplicate": True}, {"rev": 1}):
        with pytest.raises(TypeError, match=next(iter(options))):
            photos.put("a", draw(1), {"rev": 1}, **options)
    with pytest.raises(errors.InvalidArgumentError, match="dict of embeddings"):
        photos.put("a", draw(1), embeddings="mine")  # type: ignore[call-overload]

    assert photos.get("a").attributes == {"rev": 3, "condition": "used"}
