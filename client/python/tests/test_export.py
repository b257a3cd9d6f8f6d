"""Tests exporting to Arrow and Parquet."""

import asyncio
from datetime import datetime
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import omma
from omma._bulk.export_folder import ExportCheckpoint, ExportFolder
from omma.errors import InvalidArgumentError, PreconditionError


def contents(collection: omma.Collection) -> list[Any]:
    """Returns a collection's images for comparison. `repr` distinguishes 1 from 1.0 and True."""
    return [
        (image.id, repr(image.attributes), image.embeddings, image.external_version)
        for image in collection.list(embeddings=True)
    ]


@pytest.fixture
def vectors(db: omma.Client, tmp_path: Path) -> omma.Collection:
    return db.collection(tmp_path.name, create=True, dimension=2)


def test_export_round_trip(db: omma.Client, vectors: omma.Collection, tmp_path: Path) -> None:
    copy = db.collection("export-copy", create=True, dimension=2)
    for collection in (vectors, copy):
        collection.add_field("mine", 3)

    for number, value in enumerate([2**63 - 1, 1.0, True, "", [], ["a"], [1.5], datetime(9999, 1, 1, 0, 0, 0, 1)]):
        vectors.upsert(str(number), [0, 1], {"value": value}, external_version=number)
    names = ("id", "attributes", "embedding", "embeddings", "image", "external_version", "boxes", "$date")
    vectors.upsert("names", None, {name: name for name in names}, embeddings={"mine": [0, 1, 0]})
    times = pa.array([1_700_000_000_123_456_789], pa.timestamp("ns", "UTC"))
    vectors.import_table({"id": ["time"], "embedding": [[1, 0]], "at": times})

    assert vectors.to_parquet(tmp_path, attribute_types={"at": datetime}) == copy.import_table(tmp_path).created == 10
    assert contents(copy) == contents(vectors)
    assert ".123456789Z" in copy.to_arrow("exists(at)").read_all()["attributes"][0].as_py()


def test_the_schema_is_stable(vectors: omma.Collection, tmp_path: Path) -> None:
    types = {"price": float, "sizes": list[float]}
    assert vectors.to_parquet(tmp_path, attribute_types=types) == vectors.import_table(tmp_path).processed == 0
    empty = pq.read_table(tmp_path)

    for number, price in enumerate([9, 9.5, "free"]):
        vectors.upsert(str(number), [1, 0], {"price": price, "sizes": [38, 38.5]})
    with pytest.warns(UserWarning, match="some values of 'price'"):
        vectors.to_parquet(tmp_path, attribute_types=types, overwrite=True)

    table = pq.read_table(tmp_path)
    assert table.schema == empty.schema
    assert table["price"].to_pylist() == [9, 9.5, None]
    assert table["attributes"].to_pylist() == ["{}", "{}", '{"price":"free"}']


def test_exported_thumbnails_and_models(photos: omma.Collection, folder: Path, tmp_path: Path) -> None:
    photos.upsert("a", folder / "1.jpg")
    photos.to_parquet(tmp_path, thumbnails=True)
    assert photos.import_table(tmp_path, prefix="file/", image="thumbnail", exclude=["embedding"]).created == 1
    assert photos.import_table(tmp_path, prefix="vector/", exclude=["thumbnail"]).created == 1
    assert photos.get("file/a").file_attributes == photos.get("vector/a").attributes == photos.get("a").file_attributes

    table = pq.read_table(tmp_path, columns=["id", "embedding"])
    assert table.field(1).metadata[b"omma.vector_space"].decode() == photos.info().vector_space
    other_model = table.field(1).with_metadata({"omma.vector_space": "other"})
    with pytest.raises(PreconditionError, match="VECTOR_SPACE_MISMATCH"):
        photos.import_table(table.set_column(1, other_model, table["embedding"]))


@pytest.mark.parametrize("crash_at", [1, 2])
def test_an_export_resumes(vectors: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, crash_at: int) -> None:
    monkeypatch.setattr("omma._bulk.exporter._ROW_GROUP_BYTES", 1)
    monkeypatch.setattr("omma._bulk.exporter._ROW_GROUPS_PER_PART", 2)
    monkeypatch.setattr("omma._sync._base.MAX_PAGE_SIZE", 2)
    vectors.import_table({"id": range(10), "embedding": [[1, 0]] * 10})
    save = ExportFolder.save

    def crash(folder: ExportFolder, checkpoint: ExportCheckpoint) -> None:
        if checkpoint.part_count == crash_at:
            raise KeyboardInterrupt
        save(folder, checkpoint)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(ExportFolder, "save", crash)
        vectors.to_parquet(tmp_path)
    with pytest.raises(InvalidArgumentError, match="unfinished export"):
        vectors.import_table(tmp_path)
    with pytest.raises(InvalidArgumentError, match="another export"):
        vectors.to_parquet(tmp_path, attribute_types={"price": float})

    assert vectors.to_parquet(tmp_path) == 10
    assert pq.read_table(tmp_path)["id"].to_pylist() == [*"0123456789"]
    assert [path.name for path in tmp_path.glob("_*")] == ["_SUCCESS"]


def test_mistakes_delete_no_files(vectors: omma.Collection, tmp_path: Path) -> None:
    vectors.to_parquet(tmp_path)
    with pytest.raises(InvalidArgumentError, match="another export"):
        vectors.to_parquet(tmp_path)
    with pytest.raises(InvalidArgumentError):
        vectors.to_parquet(tmp_path, "price <", overwrite=True)

    (tmp_path / "notes.txt").touch()
    with pytest.raises(InvalidArgumentError, match="other files"):
        vectors.to_parquet(tmp_path, overwrite=True)
    assert {path.name for path in tmp_path.iterdir()} == {"_SUCCESS", "notes.txt", "part-000000.parquet"}


def test_asynchronous_tables(db: omma.Client, vectors: omma.Collection, tmp_path: Path) -> None:
    async def copy() -> int:
        async with omma.aio.connect(db.address) as client:
            collection = await client.collection(vectors.name)
            await collection.import_table({"id": ["a"], "embedding": [[1, 0]]})
            await collection.import_table(await collection.to_arrow(), prefix="copy/")
            return await collection.to_parquet(tmp_path)

    assert asyncio.run(copy()) == 2
