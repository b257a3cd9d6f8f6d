"""Tests reading and writing Parquet files."""

import asyncio
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import omma
from omma import _export, errors
from omma._images import to_embedding
from tests.drawing import draw, jpeg


def write(path: Path, /, **columns: Any) -> Path:
    pq.write_table(pa.table(columns), path)
    return path


def contents(collection: omma.Collection) -> list[Any]:
    """Returns a collection's images for comparison. `repr` distinguishes 1 from 1.0 and True."""
    return [
        (image.id, repr(sorted((image.file_attributes | image.attributes).items())), image.embeddings)
        for image in collection.list(embeddings=True)
    ]


@pytest.fixture
def vectors(db: omma.Client, tmp_path: Path) -> omma.Collection:
    return db.collection(tmp_path.name[-50:].strip("_"), create=True, dimension=2)


@pytest.mark.parametrize("kind", [pa.list_(pa.float16(), 2), pa.list_(pa.float32()), pa.large_list(pa.float64())])
def test_embeddings_and_attributes(vectors: omma.Collection, tmp_path: Path, kind: Any) -> None:
    values = np.arange(1, 1201).reshape(600, 2).astype(kind.value_type.to_pandas_dtype())
    time = datetime(2024, 5, 1, 12, tzinfo=UTC)
    times = pa.array([time, None] * 300, pa.timestamp("ms", "Europe/Berlin"))
    columns = {"id": range(600), "embedding": pa.array([*values], kind), "at": times, "tags": [["a"], None] * 300}
    path = write(tmp_path / "a.parquet", **columns)
    assert (vectors.ingest(path).created, vectors.ingest(str(path)).unchanged) == (600, 600)
    assert [vectors.get(id).attributes for id in ("598", "599")] == [{"at": time, "tags": ["a"]}, {}]

    for row in (1, 300):
        expected = values[row].astype(float) / np.linalg.norm(values[row].astype(float))
        assert vectors.get(str(row), embeddings=True).embedding == pytest.approx(expected)


@pytest.mark.parametrize("size", [0, 31, 32, 4096, 8192])
def test_packed_embeddings_are_the_same(size: int) -> None:
    values = np.arange(2 * size, dtype=np.float32)[::2]
    assert to_embedding(values) == to_embedding(values.astype(">f4")) == to_embedding(values.tolist())


def test_invalid_rows_do_not_affect_other_rows(vectors: omma.Collection, tmp_path: Path) -> None:
    embeddings = [None, [1.0, None], [1.0], [], [1.0, 0], [1.0, 0], [1.0, 0], [0, 1.0]]
    others = {"image": [None] * 5 + [b"x", None, None], "sizes": [None] * 6 + [[1, None], None]}
    report = vectors.ingest(write(tmp_path / "a.parquet", id=[*"abcd", None, *"fgh"], embedding=embeddings, **others))
    assert sorted(failure.id for failure in report.failed) == [*"abcd", "entry 4", *"fg"]
    assert contents(vectors)[0][0] == "h" and [*contents(vectors)[0][2]["default"]] == [0, 1]


def test_tensors_in_a_folder_of_parts(vectors: omma.Collection, tmp_path: Path) -> None:
    (folder := tmp_path / "all.parquet").mkdir()
    tensors = pa.FixedShapeTensorArray.from_numpy_ndarray(np.eye(2, dtype=np.float32))
    write(folder / "part-0.parquet", id=["a", "b"], embedding=tensors)
    write(folder / "part-1.parquet", id=[b"c", b"d"], embedding=tensors)
    report = vectors.ingest(folder)
    assert (report.created, len(report.failed)) == (2, 2)
    assert vectors.get("b", embeddings=True).embedding == pytest.approx([0, 1])


def test_bad_files(vectors: omma.Collection, tmp_path: Path) -> None:
    (tmp_path / "broken.parquet").write_text("PAR1")
    write(tmp_path / "other.parquet", vector=[[1.0, 0]])
    write(tmp_path / "texts.parquet", embedding=["[1, 0]"])
    problems = {"broken": "cannot read", "other": "it has vector", "texts": "lists of floats", "none": "does not exist"}
    for name, problem in problems.items():
        for source in (tmp_path / f"{name}.parquet", [tmp_path / f"{name}.parquet"]):
            with pytest.raises(errors.InvalidArgumentError, match=problem):
                vectors.ingest(source)


def test_images_in_several_files(db: omma.Client, photos: omma.Collection, folder: Path, tmp_path: Path) -> None:
    first = str(folder / "1.jpg")
    second = str(folder / "2.jpg")
    structs = [{"bytes": jpeg(draw(3)), "path": None}, {"bytes": None, "path": second}, {"bytes": None, "path": None}]
    a = write(tmp_path / "a.parquet", image=[jpeg(draw(4))])
    b = write(tmp_path / "b.parquet", img=structs)
    write(tmp_path / "c.parquet", path=[first])
    photos.add_regions()
    assert [failure.id for failure in photos.ingest(tmp_path.glob("*.parquet")).failed] == [f"{b}#2"]
    assert {image.id for image in photos.list()} == {f"{a}#0", f"{b}#0", first, second}
    assert photos.ingest([b, a]).unchanged == 3

    with pytest.warns(UserWarning, match="the file lacks .*regions"):
        photos.to_parquet(a)
    assert "embeddings" not in pq.read_schema(a).names, "regions are left out"

    copy = db.collection("parquet-pictures", create=True)
    assert copy.ingest(a).created == copy.count("width > 0") == 4
    for copied, original in zip(contents(copy), contents(photos), strict=True):
        assert copied[:2] == original[:2]
        assert [*copied[2].values()] == [pytest.approx(values, abs=1e-7) for values in original[2].values()]


def test_round_trip(db: omma.Client, vectors: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_export, "_ROW_GROUP_BYTES", 1)
    monkeypatch.setattr("omma._sync._base.MAX_PAGE_SIZE", 250)
    copy = db.collection("parquet-copy", create=True, dimension=2)
    path = tmp_path / "all.parquet"

    for collection in (vectors, copy):
        collection.add_field("mine", 3)

    vectors.ingest((f"{number:03}", [1, 0], {"price": number}) for number in range(300))
    for number, value in enumerate([2**63 - 1, 1.0, True, "", [], ["a"], datetime(9999, 1, 1, 0, 0, 0, 1)]):
        vectors.upsert(f"late {number}", [0, 1], {"price": value, "price_float": number}, embeddings={"mine": [0, 0, 1]})

    names = ("id", "attribute_id", "embedding", "embeddings", "image", "path", "boxes")
    vectors.upsert("names", None, {name: name for name in names}, embeddings={"mine": [0, 1, 0]})
    nanosecond_times = pa.array([1_700_000_000_123_456_789], pa.timestamp("ns", "UTC"))
    vectors.ingest(write(path, id=["~"], embedding=[[1.0, 0]], at=nanosecond_times))

    with pytest.warns(UserWarning, match="'attribute_id_' for 'id'.*'price_float_' for 'price'"):
        assert vectors.to_parquet(path) == 309
    assert pq.ParquetFile(path).num_row_groups == 2
    assert copy.ingest(path).created == 309
    assert contents(copy) == contents(vectors)
    assert copy.to_parquet(path, "exists(at)") == 1 and pq.read_table(path)["at"].chunk(0) == nanosecond_times


def test_export_is_atomic(vectors: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "a.parquet"
    vectors.upsert("a", [1, 0], {"price": 5})
    with pytest.warns(UserWarning, match="no image has an attribute 'prize'"):
        assert vectors.to_parquet(path, filter="prize = 5") == vectors.ingest(path).processed == 0

    before = path.read_bytes()
    with pytest.raises(errors.InvalidArgumentError):
        vectors.to_parquet(path, filter="price <")

    monkeypatch.setattr(pq.ParquetWriter, "write_table", lambda *_: Path("/").write_text(""))
    with pytest.raises(OSError):
        vectors.to_parquet(path)
    assert [*tmp_path.iterdir()] == [path] and path.read_bytes() == before


def test_the_asynchronous_api(db: omma.Client, vectors: omma.Collection, tmp_path: Path) -> None:
    async def copy() -> int:
        async with omma.aio.connect(db.address) as client:
            collection = await client.collection(vectors.name)
            await collection.ingest(write(tmp_path / "a.parquet", embedding=[[1.0, 0]]))
            return await collection.to_parquet(tmp_path / "b.parquet")

    assert asyncio.run(copy()) == 1
    assert pq.read_table(tmp_path / "b.parquet").to_pylist() == [{"id": "0", "embedding": [1, 0]}]


@pytest.mark.parametrize("call", ["to_parquet('a.parquet')", "ingest(['a.parquet'])"])
def test_pyarrow_is_optional(call: str) -> None:
    program = "import sys, omma; assert 'pyarrow' not in sys.modules; sys.modules['pyarrow'] = None; "
    program += f"omma.connect('localhost:1').collection('a').{call}"
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, cwd=Path(__file__).parents[1])
    assert result.stderr.endswith("ImportError: Parquet needs pyarrow: pip install 'omma[parquet]'\n")
