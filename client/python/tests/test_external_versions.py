"""Tests writes with external versions."""

import itertools
from datetime import timedelta
from typing import Any

import numpy as np
import pandas
import pytest

import omma
from omma import errors
from omma.results import DeleteResult
from tests.drawing import draw


def test_older_writes_are_stale(db: omma.Client) -> None:
    shop = db.collection("versions", create=True, dimension=1, tombstone_retention=timedelta(hours=1))
    assert [shop.upsert("a", [1.0], external_version=0) for _ in range(2)] == ["created", "stale"]
    assert shop.get("a").external_version == 0
    assert [shop.update_attributes("a", {"n": n}, external_version=n) for n in (2, 1)] == ["updated", "stale"]

    assert shop.delete_versioned({"a": 2, "unknown": 2**63 - 1}) == DeleteResult(deleted=0, stale=1)
    assert shop.delete_versioned({"a": 4}) == DeleteResult(deleted=1, stale=0)
    assert [shop.upsert(id, [1.0], external_version=3) for id in ("a", "unknown")] == ["stale", "stale"]

    assert shop.info().tombstone_retention == timedelta(hours=1)
    assert shop.update(tombstone_retention=timedelta(days=30)).tombstone_retention == timedelta(days=30)


def test_ingest_gives_the_same_state_in_any_order(db: omma.Client) -> None:
    shop = db.collection("versions-ingest", create=True, dimension=1)
    orders = itertools.permutations(range(3))
    rows = [(str(order), [1.0], {"external_version": n, f"v{n}": True}) for order in orders for n in order]
    assert shop.ingest(rows).failed == []
    assert [(image.external_version, image.attributes) for image in shop.list()] == [(2, {"v2": True})] * 6
    assert shop.ingest(rows).stale == len(rows)


def test_unchanged_file_advances_the_version(photos: omma.Collection) -> None:
    report = photos.ingest({"id": "a", "image": draw(1), "external_version": n} for n in (1, 3, 2))
    assert (report.created, report.unchanged, report.stale, report.processed) == (1, 1, 1, 3)


def test_update_many_takes_versions_and_conditions(db: omma.Client) -> None:
    shop = db.collection("versions-update", create=True, dimension=1)
    shop.upsert("a", [1.0], {"revision": 0})
    table = pandas.DataFrame({"id": "a", "revision": [1, 1, 3, 2], "external_version": [1, 1, 3, 2]})
    report = shop.update_many(table, condition=lambda _, row: f"revision = {row['revision'] - 1}")
    assert (report.updated, report.stale, [failure.reason for failure in report.failed]) == (2, 1, ["CONDITION_NOT_MET"])

    assert shop.update_many({"a": {"external_version": 9}}).unchanged == 1
    assert (shop.get("a").attributes, shop.get("a").external_version) == ({"revision": 2}, 9)


@pytest.mark.parametrize("version", [-1, 2**63, 1.5, 2.0**53, float("nan"), True, "7", np.datetime64(1, "ns")])
def test_invalid_versions_are_rejected(db: omma.Client, version: Any) -> None:
    with pytest.raises(errors.InvalidArgumentError, match="external version"):
        db.collection("unused").upsert("a", [1.0], external_version=version)
