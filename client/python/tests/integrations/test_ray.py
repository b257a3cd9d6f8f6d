"""Tests the data sink and the example on a local Ray cluster."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import ray

import omma
from omma._program import find_binary
from omma.ray import OmmaDatasink
from omma.results import ImportReport
from tests.drawing import draw, jpeg
from tests.integrations.cluster import three_nodes
from tests.integrations.support import random_vectors

ROWS = 8000
ROWS_BEFORE_KILL = 400


@pytest.fixture(scope="module", autouse=True)
def ray_address() -> Iterator[str]:
    with ray.init("local", num_cpus=2, include_dashboard=False, object_store_memory=200 << 20) as context:
        yield context.address_info["address"]


class KilledSink(OmmaDatasink):
    """Kills the worker of the third task once, after it has stored a part of its rows."""

    marker: Path

    def write(self, blocks: Iterable[Any], ctx: Any) -> ImportReport:
        if ctx.task_idx == 2 and not self.marker.exists():
            super().write([next(iter(blocks))[:ROWS_BEFORE_KILL]], ctx)
            self.marker.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return super().write(blocks, ctx)


def test_no_row_is_lost_when_a_worker_is_killed(tmp_path: Path) -> None:
    vectors = random_vectors(ROWS, 16)
    dataset = ray.data.range(ROWS, override_num_blocks=8).map_batches(
        lambda batch: {"sku": batch["id"], "embedding": vectors[batch["id"]], "stock": batch["id"] * 2}, batch_size=None
    )

    with three_nodes(tmp_path) as cluster:
        products = cluster.collection("products", create=True, dimension=16)
        sink = KilledSink(products, id="sku")
        sink.marker = tmp_path / "killed"
        dataset.write_datasink(sink)
        images = sorted(products.list(embeddings=True), key=lambda image: int(image.id))

    assert sink.report
    assert (sink.report.created, sink.report.unchanged) == (ROWS - ROWS_BEFORE_KILL, ROWS_BEFORE_KILL)
    assert [(image.id, image.attributes) for image in images] == [(str(row), {"stock": row * 2}) for row in range(ROWS)]
    stored = np.array([image.embedding for image in images])
    np.testing.assert_allclose(stored, vectors / np.linalg.norm(vectors, axis=1, keepdims=True), atol=1e-6)


def test_rejected_rows_fail_the_load_or_are_written_to_a_folder(db: omma.Client, tmp_path: Path) -> None:
    vectors = db.collection("ray-rejected", create=True, dimension=2)
    table = pa.table({"id": ["good", "bad"], "embedding": [[1.0, 0.0], [0.0, 0.0]]})
    dataset = ray.data.from_pandas([table.to_pandas(), table[:0].to_pandas()])
    with pytest.raises(omma.errors.InvalidArgumentError, match="bad"):
        dataset.write_datasink(OmmaDatasink(vectors))

    with pytest.warns(UserWarning, match="rejected 1 of the rows"):
        dataset.write_datasink(OmmaDatasink(vectors, rejected=tmp_path / "rejected rows"))
    [file] = (tmp_path / "rejected rows").iterdir()
    assert json.loads(file.read_text())["id"] == "bad"
    assert vectors.count() == 1


def test_mistakes_are_reported_on_the_driver(db: omma.Client) -> None:
    with pytest.raises(omma.errors.NotFoundError):
        OmmaDatasink(db.collection("missing"))
    with pytest.raises(TypeError, match="id_column"):
        OmmaDatasink(db.collection("missing"), id_column="sku")


def test_the_example_with_a_model_from_the_hub(db: omma.Client, ray_address: str, tmp_path: Path) -> None:
    subprocess.run([find_binary(), "model", "get", "dinov2-small"], check=True)
    photos = db.collection("ray-example", create=True)
    photos.add_model("dinov2-small", as_published=True)
    files = {f"{number}.jpg": jpeg(draw(number)) for number in range(4)} | {"broken.jpg": b"not an image"}
    pq.write_table(pa.table({"id": [*files], "image": [*files.values()]}), tmp_path / "images.parquet")

    command = [sys.executable, "-m", "examples.ray_embeddings", str(tmp_path / "images.parquet"), photos.name]
    command += ["--model", "facebook/dinov2-small", "--field", "dinov2-small", "--rejected", str(tmp_path / "rejected")]
    subprocess.run(command, env=os.environ | {"OMMA_ENDPOINT": db.address, "RAY_ADDRESS": ray_address}, check=True)

    assert photos.count() == 4
    [hit] = photos.search(files["2.jpg"], fields="dinov2-small", k=1, thumbnail=True)
    assert hit.id == "2.jpg"
    assert hit.score > 0.98
    assert hit.thumbnail
