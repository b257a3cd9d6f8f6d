"""Grows a data set of any size from the model's embeddings of the photos, and loads it into a server."""

import contextlib
import itertools
import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy
import omma
from numpy.typing import NDArray

from ...cluster import IDLE_SECONDS
from ...engines import QuerySet
from ...recall import mixtures
from ..cache import cached_folder
from ..interfaces.base import TIMEOUT_SECONDS, Call, RequestError
from ..interfaces.grpc_api import IndexType
from ..node import Node, serve
from ..report import log
from ..settings import MODEL, Release, Settings
from ..workloads import COLLECTION, create_small_collection, warm_up

Matrix = NDArray[numpy.float32]
# The data set grows from one photo for this many vectors, within the bounds below.
VECTORS_PER_PHOTO = 200
MIN_PHOTOS = 40
MAX_PHOTOS = 500
CHUNK_ROWS = 20_000


def normalize(rows: Matrix) -> Matrix:
    unit_rows: Matrix = rows / numpy.linalg.norm(rows, axis=1, keepdims=True)
    return unit_rows


def embed_photos(settings: Settings, count: int) -> Matrix:
    def fill(folder: Path) -> None:
        with serve(settings, settings.oldest_release, settings.cores, MODEL) as node, ThreadPoolExecutor(4) as pool:
            create_small_collection(node)
            rows = pool.map(lambda photo: node.api.embed(COLLECTION, photo), itertools.islice(node.photos, count))
            numpy.save(folder / "photos.npy", numpy.stack(list(rows)))

    embeddings: Matrix = numpy.load(cached_folder(settings, f"embeddings-{count}", fill) / "photos.npy")
    return embeddings


class DataSet:
    """`base` has `count` unit vectors, each a photo's embedding that is moved toward those of other photos."""

    def __init__(self, settings: Settings, count: int):
        self.settings = settings
        self.count = count
        photo_count = min(max(count // VECTORS_PER_PHOTO, MIN_PHOTOS), MAX_PHOTOS, len(settings.photos))
        self.photos = embed_photos(settings, photo_count)
        folder = cached_folder(settings, f"vectors-{count}", self.write_base)
        self.base: Matrix = numpy.load(folder / "base.npy", mmap_mode="r")

    def write_base(self, folder: Path) -> None:
        sample = mixtures(numpy.random.default_rng(1), self.photos)
        shape = (self.count, self.photos.shape[1])
        base = numpy.lib.format.open_memmap(folder / "base.npy", "w+", numpy.float32, shape)
        for start in range(0, self.count, CHUNK_ROWS):
            base[start : start + CHUNK_ROWS] = normalize(sample(min(CHUNK_ROWS, self.count - start)))
        base.flush()

    def sample_images(self, count: int) -> Matrix:
        """Returns vectors that are distributed like the base, but are not in it."""
        return normalize(mixtures(numpy.random.default_rng(2), self.photos)(count))

    def query_set(self, vectors: Matrix) -> QuerySet:
        return QuerySet("queries", None, vectors, self.base)

    def loaded_folder(self, index: IndexType) -> Path:
        """Returns the data folder of a server that has indexed the base. Each image's ID is its row."""

        def fill(folder: Path) -> None:
            with serve(self.settings, self.settings.oldest_release, self.settings.cores, MODEL, folder) as node:
                node.retry(lambda: node.api.create_collection(COLLECTION, index=index))
                with omma.connect(node.address, timeout=TIMEOUT_SECONDS) as client:
                    if failed := client.collection(COLLECTION).ingest(self.base).failed:
                        raise RequestError(f"{len(failed)} vectors were not stored: {failed[0]}")
                node.wait_until_idle(IDLE_SECONDS)
                log(f"{node.name}: loaded in {node.cpu_seconds():.0f} CPU s, {node.memory().resident_mib:.0f} MiB")
                node.shut_down()

        return cached_folder(self.settings, f"omma-{index}-{self.count}", fill)

    @contextlib.contextmanager
    def serve(self, release: Release, cores: Sequence[int], index: IndexType) -> Iterator[Node]:
        """Runs a warmed-up server on a copy of the loaded folder, which a newer release may convert."""
        with tempfile.TemporaryDirectory(dir=self.settings.scratch) as data:
            shutil.copytree(self.loaded_folder(index), data, dirs_exist_ok=True)
            # The kernel would otherwise write the copy to disk during the measurements.
            os.sync()
            with serve(self.settings, release, cores, MODEL, Path(data)) as node:
                warm_up(node)
                yield node


def measure_recall(node: Node, calls: Sequence[Call], queries: QuerySet) -> float:
    """Returns the recall@10 of searches in a loaded folder. `queries` has their embeddings."""
    rows = [[int(hit.id) for hit in node.api.search(COLLECTION, call).hits] for call in calls]
    return float(queries.recall(rows, 100))
