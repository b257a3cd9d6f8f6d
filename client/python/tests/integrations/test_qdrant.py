"""Tests migration from Qdrant with its client's local mode."""

import uuid
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
from qdrant_client import QdrantClient, models

import omma
from omma.migrate.qdrant import QdrantSource
from tests.integrations.support import assert_resumes_after_each_batch, assert_same_top_ten, migrate, random_vectors

COUNT = 600


def point_id(number: int) -> int | str:
    return number if number % 2 else str(uuid.UUID(int=number))


def create_products(qdrant: QdrantClient) -> None:
    qdrant.create_collection("products", models.VectorParams(size=32, distance=models.Distance.COSINE))
    payload = {"maker": {"name": "Acme"}, "offers": [{"price": 9.5}, {"price": 12}], "added": "2025-03-01", "sold": None}
    points = [
        models.PointStruct(id=point_id(number), vector=vector, payload={"id": number, "image": "a.jpg", **payload})
        for number, vector in enumerate(random_vectors(COUNT, 32).tolist())
    ]
    qdrant.upsert("products", points)


def test_counts_attributes_and_top_tens_are_equal(db: omma.Client, tmp_path: Path) -> None:
    queries = random_vectors(20, 32).tolist()
    with closing(QdrantClient(path=str(tmp_path))) as qdrant:
        create_products(qdrant)
        rankings = [qdrant.query_points("products", query, limit=20).points for query in queries]

    result = migrate(db, "qdrant", str(tmp_path), "products", "-c", "qdrant", "--create", "--timestamp", "added")
    assert result.returncode == 0, result.stderr

    products = db.collection("qdrant")
    shared = {"image": "a.jpg", "maker.name": "Acme", "offers.price": [9.5, 12], "added": datetime(2025, 3, 1, tzinfo=UTC)}
    expected = {str(point_id(number)): {"id": number, **shared} for number in range(COUNT)}
    assert {image.id: image.attributes for image in products.list()} == expected
    for query, points in zip(queries, rankings, strict=True):
        assert_same_top_ten(products.search(embedding=query, accuracy=100), {str(point.id): point.score for point in points})


def test_reading_resumes() -> None:
    qdrant = QdrantClient(":memory:")
    create_products(qdrant)
    assert_resumes_after_each_batch(QdrantSource(qdrant, "products"))


def test_named_vectors_and_warnings(db: omma.Client) -> None:
    qdrant = QdrantClient(":memory:")
    dense = {
        "clip": models.VectorParams(size=2, distance=models.Distance.DOT),
        "dino": models.VectorParams(size=3, distance=models.Distance.COSINE),
    }
    qdrant.create_collection("named", dense, sparse_vectors_config={"bm25": models.SparseVectorParams()})
    points = [
        models.PointStruct(id=1, vector={"clip": [1, 0], "dino": [0, 0, 1]}, payload={"sku": "both"}),
        models.PointStruct(id=2, vector={"clip": [3, 4]}, payload={"sku": "one", "sale": {"end": "2025-03-01T10:00:00Z"}}),
        models.PointStruct(id=3, vector={}, payload={"sku": "none"}),
    ]
    qdrant.upsert("named", points)

    with pytest.warns(UserWarning, match="omitted.*bm25"):
        source = QdrantSource(qdrant, "named", id="sku")
    with pytest.warns(UserWarning, match=r"look like dates.*sale\.end"):
        named = source.prepare_collection(db, "qdrant-named", create=True)
    with pytest.warns(UserWarning, match="rankings by dot product will change: the vectors 'clip'"):
        report = named.import_table(source)

    fields = {image.id: {*image.embeddings} for image in named.list(embeddings=True)}
    assert fields == {"both": {"clip", "dino"}, "one": {"clip"}}
    assert [failure.id for failure in report.failed] == ["none"]


def test_an_unreachable_server_is_reported() -> None:
    with pytest.raises(omma.OmmaError, match="DATABASE_NOT_READABLE"):
        QdrantSource(QdrantClient("http://127.0.0.1:1", check_compatibility=False), "products")
