"""Tests the decisions of a migration. The tests with real databases are in `integrations`."""

import pytest

import omma
from omma.errors import InvalidArgumentError
from omma.migrate._vectors import FIRST_FIELD, Metric, RankingCheck, VectorColumn, assign_fields, describe_ranking_change
from tests.drawing import draw


@pytest.mark.parametrize(
    ("metric", "max_length", "changes"),
    [
        ("cosine", 9, False),
        ("dot product", 2.002, False),
        ("dot product", 2.1, True),
        ("Euclidean distance", 2, False),
        ("Euclidean distance", 3, True),
        ("Manhattan distance", 2, True),
        (None, 2, False),
        (None, 3, True),
    ],
)
def test_ranking_changes(metric: Metric | None, max_length: float, changes: bool) -> None:
    assert bool(describe_ranking_change(VectorColumn("clip", 2, metric), 2, max_length)) == changes


def test_lengths_are_compared_across_batches_and_reported_once() -> None:
    check = RankingCheck(VectorColumn("clip", 2, "dot product"))
    check.observe([])
    check.observe([[0, 0], [0, 1]])
    with pytest.warns(UserWarning, match="lengths from 1 to 5"):
        check.observe([[3, 4]])
    check.observe([[30, 40]])


def test_a_collection_without_a_model_stores_a_file_with_its_embedding(db: omma.Client) -> None:
    vectors = db.collection("migrated", create=True, dimension=2)
    vectors.upsert("a", draw(1), embedding=[1.0, 0.0])
    [hit] = vectors.search(embedding=[1.0, 0.0], thumbnail=True)
    assert hit.thumbnail


def test_vectors_are_assigned_to_fields() -> None:
    clip = VectorColumn("clip", 2, "cosine")
    dino = VectorColumn("dino", 3, "cosine")
    assert assign_fields([clip], None) == {FIRST_FIELD: clip}
    assert assign_fields([clip, dino], None) == {"clip": clip, "dino": dino}
    assert assign_fields([clip, dino], {"mine": "dino"}) == {"mine": dino}
    with pytest.raises(InvalidArgumentError, match="no dense vectors named 'dino'"):
        assign_fields([clip], {"mine": "dino"})
