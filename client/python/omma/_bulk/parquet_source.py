"""Reads Parquet data sets from local folders and buckets."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

from omma._bulk.arrow_rows import RowDecoder, rows_per_batch
from omma._bulk.libraries import ds, fs, pa, pq
from omma._bulk.locations import EXPORT_CHECKPOINT, resolve
from omma._bulk.source import Batch, RowSource
from omma.errors import file_not_found_error, invalid_argument

_MAGIC_BYTES = b"PAR1"
_READ_BUFFER_BYTES = 1 << 20
# pandas writes an unnamed index to a column with this prefix.
_PANDAS_INDEX_PREFIX = "__index_level_"


@dataclass(frozen=True)
class _File:
    filesystem: Any
    info: Any
    partition: Mapping[str, Any]
    """The values from Hive-style folder names, such as `year=2026`."""


class ParquetSource(RowSource):
    """Parquet files and folders. A position is the number of a file, and the number of its rows that have been read."""

    def __init__(self, locations: Iterable[str | os.PathLike[str]], decoder: RowDecoder) -> None:
        self._decoder = decoder
        self._files = [file for location in locations for file in _list_files(location)]
        self._row_count = 0

        # Find an unreadable file or a missing column before the first row is stored.
        for file in self._files:
            with _open(file) as reader:
                self._select_columns(file, reader)
                self._row_count += reader.metadata.num_rows

    def fingerprint(self) -> str:
        return repr([(file.info.path, file.info.size, file.info.mtime_ns) for file in self._files])

    def count(self) -> int:
        return self._row_count

    def read(self, position: Any) -> Iterator[Batch]:
        first_file, row_number = position or (0, 0)
        for file_number, file in enumerate(self._files[first_file:], first_file):
            with _open(file) as reader:
                for batch in _read_batches(reader, self._select_columns(file, reader), row_number):
                    rows = [{**file.partition, **row} for row in self._decoder.decode(batch)]
                    yield Batch(rows, [file_number, row_number + len(rows)], file.info.path, row_number)
                    row_number += len(rows)
            row_number = 0

    def _select_columns(self, file: _File, reader: Any) -> list[str]:
        names = self._decoder.select(reader.schema_arrow, file.info.path)
        return [name for name in names if name in self._decoder.columns.named or not name.startswith(_PANDAS_INDEX_PREFIX)]


def _read_batches(reader: Any, columns: list[str], skip_count: int) -> Iterator[Any]:
    """Yields the record batches of a file, without its first `skip_count` rows."""
    for number in range(reader.num_row_groups):
        group = reader.metadata.row_group(number)
        if skip_count >= group.num_rows:
            skip_count -= group.num_rows
            continue

        size = rows_per_batch(group.total_byte_size, group.num_rows)
        for batch in reader.iter_batches(size, row_groups=[number], columns=columns, use_threads=False):
            if skip_count < len(batch):
                yield batch.slice(skip_count)
            skip_count = max(skip_count - len(batch), 0)


@contextmanager
def _explain_errors(path: str) -> Iterator[None]:
    try:
        yield
    except (OSError, pa.ArrowException) as error:
        raise invalid_argument(f"cannot read {path}: {error}", reason="FILE_NOT_READABLE") from None


@contextmanager
def _open(file: _File) -> Iterator[Any]:
    with _explain_errors(file.info.path), file.filesystem.open_input_file(file.info.path) as stream:
        # By default pyarrow loads whole row groups, and a file may consist of a single row group.
        yield pq.ParquetFile(stream, buffer_size=_READ_BUFFER_BYTES, pre_buffer=False)


def _list_files(location: str | os.PathLike[str]) -> list[_File]:
    filesystem, path = resolve(location)
    with _explain_errors(path):
        info = filesystem.get_file_info(path)
        if info.type == fs.FileType.NotFound:
            raise file_not_found_error(location, "pass the folder instead of a pattern" if "*" in path else None)
        if info.is_file:
            return [_File(filesystem, info, {})]

        listing = filesystem.get_file_info(fs.FileSelector(path, recursive=True))
        infos = {entry.path: entry for entry in listing if entry.is_file}
        paths = _data_files(filesystem, path, sorted(infos))
        dataset = ds.dataset(paths, filesystem=filesystem, partitioning="hive", partition_base_dir=path)
        return [
            _File(filesystem, infos[fragment.path], ds.get_partition_keys(fragment.partition_expression))
            for fragment in dataset.get_fragments()
        ]


def _data_files(filesystem: Any, folder: str, paths: Sequence[str]) -> list[str]:
    """Selects the Parquet files among all files in a folder. Raises InvalidArgumentError if it is not a data set."""
    names = [path.removeprefix(folder) for path in paths]
    if any(name.endswith(f"/{EXPORT_CHECKPOINT}") for name in names):
        raise invalid_argument(f"{folder} holds an unfinished export", advice="run the export again to finish it")
    if any("/_delta_log/" in name or "/.hoodie/" in name or name.endswith(".metadata.json") for name in names):
        message = f"{folder} holds a Delta Lake, Hudi or Iceberg table, whose files may contain deleted rows"
        raise invalid_argument(message, advice="open it with its own library, and pass an Arrow stream to import_table")

    visible = [name for name in names if "/_" not in name and "/." not in name]
    selected = [name for name in visible if _is_parquet(filesystem, folder + name)] or visible
    if not selected:
        raise invalid_argument(f"{folder} has no Parquet files")
    return [folder + name for name in selected]


def _is_parquet(filesystem: Any, path: str) -> bool:
    if extension := PurePosixPath(path).suffix:
        return extension.lower() in (".parquet", ".parq", ".pq")

    # Hive and Trino write files without an extension, possibly next to those of Spark.
    with filesystem.open_input_file(path) as file:
        return bool(file.read(len(_MAGIC_BYTES)) == _MAGIC_BYTES)
