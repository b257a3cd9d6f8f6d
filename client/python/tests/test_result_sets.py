"""Tests boosts, facets, totals, sorting, explanations, declared types and number lists."""

from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest

import omma
from omma.errors import InvalidArgumentError
from omma.results import FacetRange, Total


@pytest.fixture(scope="module")
def shop(db: omma.Client) -> omma.Collection:
    shop = db.collection("result-sets", create=True, dimension=2, attribute_types={"price": float, "added": datetime})
    table = {
        "id": ["a", "b", "c"],
        "embedding": [[1.0, 0.0], [1.0, 0.01], [1.0, 0.02]],
        "title": ["Boot", "Boot", "Sandal"],
        "price": [10, 80, 50],
        "added": ["2020-01-01", "2020-01-03", "2020-01-02"],
        "sizes": [[38, 38.5], np.array([38, 42]), None],
    }
    assert not shop.ingest(pd.DataFrame(table)).failed
    return shop


@pytest.mark.parametrize(
    ("boost", "expected_ids"),
    [
        (omma.FilterBoost({"title": "Boot"}, weight=-1), "cab"),
        (omma.ValueBoost("price", max=100, logarithmic=True), "bca"),
        (omma.TimeDecay("added", timedelta(days=1), origin=date(2020, 1, 3)), "bca"),
        (omma.ValueDecay("price", origin=50, half_distance=20), "cba"),
    ],
)
def test_boosts_reorder_hits_and_are_explained(shop: omma.Collection, boost: omma.Boost, expected_ids: str) -> None:
    hits = shop.search([1, 0], boosts=[boost], explain=True)
    table = hits.to_pandas()
    assert "".join(table["id"]) == expected_ids
    assert np.allclose(table["semantic_score"] + table["keyword_score"] + table["boost_0"], table["score"])
    assert hits.steps


def test_facets_total_and_order_cover_all_pages(shop: omma.Collection) -> None:
    facets = ["title", omma.Facet("sizes", limit=1), omma.Facet("price", boundaries=[50])]
    query: dict[str, Any] = {"embedding": [1, 0], "k": 2, "order_by": "-price", "facets": facets}
    first = shop.search(**query)
    assert first.total == Total(3, capped=False)
    assert first.facets["title"] == [("Boot", 2), ("Sandal", 1)]
    assert first.facets["sizes"] == [(38, 2)] and first.facets["sizes"].truncated
    assert first.facets["price"] == [(FacetRange(None, 50), 1), (FacetRange(50, None), 2)]
    assert (first.facets["price"].min, first.facets["price"].max) == (10, 80)

    second = shop.search(**query, after=first.next_page)
    assert [hit.id for hit in first + second] == ["b", "c", "a"]
    assert second.total is None

    [capped] = shop.search_many([{"embedding": [1, 0], "include_total": True, "max_total": 2}])
    assert str(capped.total) == "2+"


def test_declared_types_and_number_lists_survive_parquet(db: omma.Client, shop: omma.Collection, tmp_path: Path) -> None:
    assert shop.info().attribute_types == {"price": float, "added": datetime}
    shop.to_parquet(tmp_path / "shop.parquet")
    copy = db.collection("result-sets-copy", create=True, dimension=2)
    copy.import_table(tmp_path / "shop.parquet")

    image = copy.get("a")
    assert repr([image["price"], image["sizes"]]) == "[10.0, [38, 38.5]]"
    assert image["added"] == datetime(2020, 1, 1, tzinfo=UTC)
    assert copy.count("sizes > 40") == 1


def test_a_misplaced_embedding_does_not_become_a_number_list(shop: omma.Collection) -> None:
    [failure] = shop.ingest([{"id": "x", "image": b"x", "embeddings": [1.0, 0.0]}]).failed
    assert "`embeddings`" in str(failure)


@pytest.mark.parametrize("options", [{"boosts": ["price > 1"]}, {"facets": [1]}, {"facets": ["a", "a"]}])
def test_invalid_options_are_named(shop: omma.Collection, options: dict[str, Any]) -> None:
    [name] = options
    with pytest.raises(InvalidArgumentError, match=f"{name}="):
        shop.search([1, 0], **options)
