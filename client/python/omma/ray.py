"""A Ray Data sink. Requires `pip install 'omma[ray]'` on the driver and on all workers."""

from __future__ import annotations

import inspect
import os
import tempfile
import time
import uuid
import warnings
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from omma import Collection
from omma.errors import invalid_argument
from omma.results import ImportReport

try:
    from pyarrow import fs
    from ray.data import Datasink
except ImportError as error:
    raise ImportError("the data sink needs Ray Data: pip install 'omma[ray]'") from error

__all__ = ["OmmaDatasink"]


class OmmaDatasink(Datasink[ImportReport]):
    """Writes a Ray dataset to an existing collection: `dataset.write_datasink(OmmaDatasink(collection, id="sku"))`.

    Each write task calls `Collection.import_table`. Upserts are idempotent, so Ray can repeat the task of a failed worker.

    - `rejected`: a bucket URL or a shared folder, to which each task writes its rejected rows as JSON Lines.
    - `max_rejected`: the load fails if one task rejects more rows. Default: no limit with `rejected`, and otherwise 0.
    - `options`: the options of `import_table`, except `checkpoint` and `progress`.
    """

    report: ImportReport | None
    """The totals of all tasks, once the write has completed. Rows that a task repeated count as unchanged or stale."""

    def __init__(
        self,
        collection: Collection,
        *,
        rejected: str | os.PathLike[str] | None = None,
        max_rejected: int | None = None,
        **options: Any,
    ) -> None:
        # Report mistakes now, before any worker has loaded a model.
        if not isinstance(collection, Collection):
            raise invalid_argument("pass a synchronous collection, such as omma.connect().collection(name)")
        if options.keys() & {"checkpoint", "progress"}:
            raise invalid_argument("remove checkpoint= and progress=: Ray retries tasks and shows progress itself")
        inspect.signature(collection.import_table).bind_partial(**options)
        collection.info()

        if rejected is None and max_rejected is None:
            max_rejected = 0
        self.report = None
        self._collection = collection
        self._options = {**options, "max_rejected": max_rejected}
        self._rejected_folder = None if rejected is None else _to_url(rejected)
        self._start_time = time.monotonic()
        # Keeps the files of different loads apart.
        self._load_id = uuid.uuid4().hex

    def on_write_start(self, schema: Any = None) -> None:
        """Starts a load. Ray calls this on the driver."""
        self.report = None
        self._start_time = time.monotonic()
        self._load_id = uuid.uuid4().hex

    def write(self, blocks: Iterable[Any], ctx: Any) -> ImportReport:
        """Stores the blocks of one task, and returns once they are durable. Ray calls this in a worker."""
        # An empty block may have no columns.
        tables = (block for block in blocks if len(block))
        with self._rejected_file(ctx.task_idx) as rejected:
            return self._collection.import_table(tables, rejected=rejected, progress=False, **self._options)

    def on_write_complete(self, write_result: Any) -> None:
        """Sets `report`, and warns if rows were rejected. Ray calls this on the driver."""
        self.report = ImportReport(seconds=time.monotonic() - self._start_time)
        for task_report in write_result.write_returns:
            self.report._merge(task_report)

        if self.report.rejected:
            details = self._rejected_folder or "the sink's report"
            warnings.warn(f"Omma rejected {self.report.rejected:,} of the rows: see {details}", stacklevel=2)

    @contextmanager
    def _rejected_file(self, task_index: int) -> Iterator[Path | None]:
        """Provides a local file, and uploads it unless it stays empty. A repeated task overwrites its earlier upload."""
        if self._rejected_folder is None:
            yield None
            return

        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, f"{self._load_id}-{task_index:06}.jsonl")
            try:
                yield file
            finally:
                if file.exists() and file.stat().st_size:
                    _upload(file, self._rejected_folder)


def _to_url(location: str | os.PathLike[str]) -> str:
    return str(location) if "://" in str(location) else Path(location).expanduser().resolve().as_uri()


def _upload(file: Path, folder_url: str) -> None:
    filesystem, folder = fs.FileSystem.from_uri(folder_url)
    filesystem.create_dir(folder)
    fs.copy_files(str(file), f"{folder.rstrip('/')}/{file.name}", destination_filesystem=filesystem)
