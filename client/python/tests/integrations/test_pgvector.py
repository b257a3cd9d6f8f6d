"""Tests migration from a real PostgreSQL server. `check` puts its programs on the PATH."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import psycopg
import pytest

import omma
from omma.errors import InvalidArgumentError
from omma.migrate.pgvector import PgvectorSource
from tests.drawing import draw, jpeg
from tests.integrations.support import (
    assert_resumes_after_each_batch,
    assert_same_top_ten,
    migrate,
    python_blocks,
    random_vectors,
)

COUNT = 1000
SCHEMA = """
    CREATE EXTENSION vector;
    CREATE TYPE color AS ENUM ('red');
    CREATE TABLE products (
        id bigint PRIMARY KEY, embedding vector(32), title text, sold boolean,
        price numeric DEFAULT 9.5, weight real DEFAULT 0.1, color color DEFAULT 'red', sizes int[] DEFAULT '{38,40}',
        added timestamptz DEFAULT '2025-03-01 12:00+02', since timestamptz DEFAULT '-infinity',
        until date DEFAULT 'infinity', details jsonb DEFAULT '{"maker": {"name": "Acme"}}'
    );
    CREATE INDEX ON products USING hnsw (embedding vector_cosine_ops);
"""
DEFAULT_ATTRIBUTES = {
    "price": 9.5,
    "weight": 0.1,
    "color": "red",
    "sizes": [38, 40],
    "added": datetime(2025, 3, 1, 10, tzinfo=UTC),
    "since": datetime(1, 1, 1, tzinfo=UTC),
    "until": datetime(9999, 12, 31, tzinfo=UTC),
    "details.maker.name": "Acme",
}


def pg_ctl(folder: str, *arguments: str) -> None:
    # PostgreSQL does not run as root. A user namespace changes the user ID, but keeps access to root's files.
    wrapper = ["unshare", "--map-user=nobody"] if os.geteuid() == 0 else []
    subprocess.run([*wrapper, "pg_ctl", "--silent", "--pgdata", folder, *arguments], check=True)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        pg_ctl(folder, "init", "--options", "--username postgres --auth trust --encoding utf8 --no-sync")
        pg_ctl(folder, "start", "--options", f"-k {folder} -c listen_addresses= -c fsync=off")
        yield f"postgresql://postgres@/postgres?host={folder}"
        pg_ctl(folder, "stop")


@pytest.fixture(scope="module", autouse=True)
def postgres(url: str) -> Iterator[Any]:
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(SCHEMA)
        rows = [(id, vector, f"Größe {id}") for id, vector in enumerate(random_vectors(COUNT, 32).tolist())]
        connection.cursor().executemany("INSERT INTO products VALUES (%s, %s, %s)", rows)
        yield connection


def test_counts_attributes_and_top_tens_are_equal(db: omma.Client, url: str, postgres: Any) -> None:
    assert "pass --create" in migrate(db, "pgvector", url, "products", "-c", "pgvector").stderr
    result = migrate(db, "pgvector", url, "products", "-c", "pgvector", "--create")
    assert result.returncode == 0, result.stderr

    products = db.collection("pgvector")
    expected = {str(id): {"title": f"Größe {id}", **DEFAULT_ATTRIBUTES} for id in range(COUNT)}
    assert {image.id: image.attributes for image in products.list()} == expected

    # The index cannot serve this order, so the search is exact.
    search = "SELECT id::text, 1 - (embedding <=> %s::vector) AS score FROM products ORDER BY score DESC LIMIT 20"
    for query in random_vectors(20, 32).tolist():
        assert_same_top_ten(products.search(embedding=query, accuracy=100), dict(postgres.execute(search, [query])))


def test_reading_resumes(url: str) -> None:
    assert_resumes_after_each_batch(PgvectorSource(url, "products"))
    assert_resumes_after_each_batch(PgvectorSource(url, "products", id="title"))


def test_images_several_vectors_and_warnings(db: omma.Client, url: str, postgres: Any) -> None:
    postgres.execute("""
        CREATE TABLE "My Photos" (key text PRIMARY KEY, clip halfvec(2), dino vector, file bytea, words tsvector, "%s" int);
        CREATE INDEX ON "My Photos" USING hnsw (clip halfvec_ip_ops);
        INSERT INTO "My Photos" VALUES ('b', '[3,4]');
    """)
    postgres.execute("""INSERT INTO "My Photos" VALUES ('a', '[1,0]', '[0,0,1]', %s, 'cat', 5)""", [jpeg(draw(1))])

    with pytest.warns(UserWarning, match=r"omitted.*: words \(tsvector\)"):
        source = PgvectorSource(url, 'public."My Photos"', image="file")
    photos = source.prepare_collection(db, "pgvector-photos", create=True)
    with pytest.warns(UserWarning, match="rankings by dot product will change: the vectors 'clip'"):
        assert photos.import_table(source).created == 2

    image = photos.get("a", embeddings=True, thumbnail=True)
    assert image.thumbnail
    assert image.attributes == {"%s": 5}
    assert {field: [*vector] for field, vector in image.embeddings.items()} == {"clip": [1, 0], "dino": [0, 0, 1]}


def test_a_time_out_of_range_rejects_only_its_row(db: omma.Client, url: str, postgres: Any) -> None:
    postgres.execute("""
        CREATE TABLE coins (id int PRIMARY KEY, embedding vector(2), day date, plain timestamp, zoned timestamptz);
        INSERT INTO coins SELECT id, '[1,0]', day::date, plain::timestamp, zoned::timestamptz FROM (VALUES
            (1, '20245-01-01', NULL, NULL), (2, '0044-03-15 BC', NULL, NULL), (3, NULL, '0044-03-15 1:2:3.123456 BC', NULL),
            (4, NULL, NULL, '0044-03-15 BC'), (5, '2025-01-01', '2025-01-01 1:2:3.4', '2025-01-01')
        ) AS times (id, day, plain, zoned);
    """)
    source = PgvectorSource(url, "coins")
    report = source.prepare_collection(db, "pgvector-coins", create=True).import_table(source)
    assert (report.created, report.rejected) == (1, 4)


def test_mistakes_are_reported_before_the_import(db: omma.Client, url: str, postgres: Any) -> None:
    postgres.execute("CREATE VIEW cheap AS SELECT * FROM products WHERE price < 10")
    with pytest.raises(InvalidArgumentError, match='"missing" does not exist'):
        PgvectorSource(url, "missing")
    with pytest.raises(InvalidArgumentError, match="name the ID column"):
        PgvectorSource(url, "cheap")
    with pytest.raises(InvalidArgumentError, match="null or repeated in 999 rows"):
        PgvectorSource(url, "cheap", id="color")

    db.collection("pgvector-small", create=True, dimension=2)
    with pytest.raises(InvalidArgumentError, match="have 32 dimensions"):
        PgvectorSource(url, "cheap", id="id").prepare_collection(db, "pgvector-small", create=True)


def test_the_guide(db: omma.Client, url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OMMA_ENDPOINT", db.address)
    monkeypatch.chdir(tmp_path)
    [program] = python_blocks("guides/bulk-import.md", "Migrate from Qdrant or pgvector")
    exec(program.replace("postgresql://reader@localhost/shop", url), {})
    db.delete_collection("products")
