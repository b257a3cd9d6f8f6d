"""Runs an export: lists the images in ID order, and streams them as Arrow or writes them to Parquet files."""

from __future__ import annotations

import os
import warnings
from collections.abc import Generator, Iterator
from contextlib import closing
from dataclasses import dataclass
from threading import Event
from typing import Any

from blake3 import blake3

from omma._bulk.export_folder import ExportFolder
from omma._bulk.export_schema import ExportSchema
from omma._bulk.libraries import pa, pq
from omma._filters import Filter, to_filter
from omma._info import CollectionInfo
from omma._progress import RowProgress
from omma._session import Session
from omma._settings import Settings
from omma._sync._base import CollectionBase
from omma._sync._connection import Connection
from omma.errors import OmmaError

_ROW_GROUP_BYTES = 16 << 20
_ROW_GROUPS_PER_PART = 8


@dataclass(frozen=True)
class _Page:
    batch: Any
    next_token: str
    """Empty on the last page."""


class Exporter:
    """One export. It blocks, so it has its own synchronous connection. `stop` may be called from any thread."""

    def __init__(
        self, settings: Settings, session: Session, collection: CollectionInfo, filter: Filter | None, schema: ExportSchema
    ) -> None:
        self._connection = Connection(settings, session)
        self._collection = collection
        self._filter = filter
        self._schema = schema
        self._stopped = Event()

    def to_reader(self) -> Any:
        """Returns a RecordBatchReader that requests each page when it is read."""
        return pa.RecordBatchReader.from_batches(self._schema.arrow, self._batches())

    def write(self, location: str | os.PathLike[str], total: int, *, overwrite: bool, progress: bool | None) -> int:
        """Writes the parts after the folder's checkpoint. Returns the number of rows in all parts."""
        folder = ExportFolder(location)
        checkpoint = folder.begin(self._fingerprint(), overwrite=overwrite)
        rows = RowProgress(progress, checkpoint.row_count, total)

        with closing(rows), closing(self._pages(checkpoint.page_token)) as pages:
            while True:
                with folder.create_part(checkpoint.part_count) as stream:
                    checkpoint.page_token = self._write_part(stream, pages, rows)
                if not checkpoint.page_token:
                    break
                checkpoint.part_count += 1
                checkpoint.row_count = rows.count
                folder.save(checkpoint)

        folder.finish()
        self._warn_about_types()
        return rows.count

    def stop(self) -> None:
        """Stops the export after the current page."""
        self._stopped.set()

    def _fingerprint(self) -> str:
        condition = to_filter(self._filter)
        encoded_filter = condition.SerializeToString(deterministic=True) if condition else b""
        columns = [(column.name, str(column.type)) for column in self._schema.arrow]
        identity = (self._collection.name, self._collection.created, encoded_filter, columns)
        return blake3(repr(identity).encode()).hexdigest()

    def _batches(self) -> Iterator[Any]:
        for page in self._pages(""):
            yield page.batch
        self._warn_about_types()

    def _pages(self, token: str) -> Generator[_Page, None, None]:
        collection = CollectionBase(self._connection, self._collection.name)
        thumbnails = self._schema.thumbnails
        with closing(self._connection):
            for page in collection._list_pages(self._filter, embeddings=True, thumbnails=thumbnails, page_token=token):
                if self._stopped.is_set():
                    raise OmmaError("the export was cancelled", code="CANCELLED")
                yield _Page(self._schema.to_batch(page.images), page.next_page_token)

    def _write_part(self, stream: Any, pages: Iterator[_Page], progress: RowProgress) -> str:
        """Writes one Parquet file, and returns the token of the page after it."""
        schema = self._schema.arrow
        # Dictionary encoding would slow down the embedding columns without making them smaller.
        string_columns = [column.name for column in schema if pa.types.is_string(column.type)]
        with pq.ParquetWriter(stream, schema, use_dictionary=string_columns) as writer:
            for _ in range(_ROW_GROUPS_PER_PART):
                group = _take_row_group(pages, progress)
                writer.write_table(pa.Table.from_batches([page.batch for page in group]))
                if not group[-1].next_token:
                    break
        return group[-1].next_token

    def _warn_about_types(self) -> None:
        for name in sorted(self._schema.mistyped_attributes):
            message = f"some values of {name!r} do not have the type of its column, and are in the column 'attributes'"
            warnings.warn(message, stacklevel=4)


def _take_row_group(pages: Iterator[_Page], progress: RowProgress) -> list[_Page]:
    group = []
    byte_count = 0
    for page in pages:
        group.append(page)
        progress.advance(len(page.batch))
        byte_count += page.batch.nbytes
        if byte_count >= _ROW_GROUP_BYTES:
            break
    return group
