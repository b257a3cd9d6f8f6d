"""Reads the rows between two checkpoints, and converts them for `Ingest`."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import Executor, Future
from typing import Any

from omma._bulk.columns import Columns
from omma._bulk.rejected import RowSummary
from omma._bulk.rows import image_cell, row_id, to_image
from omma._bulk.source import Batch, Row
from omma._info import CollectionInfo
from omma._reports import Failure
from omma._sources import Item

# The number of image files that are read or downloaded at the same time.
CONCURRENT_READS = 16

# A chunk ends with the batch that reaches one of these limits. They bound memory, and the work that a crash loses.
_MAX_ROWS = 10_000
_MAX_BYTES = 64 << 20
_MAX_SECONDS = 30


class Chunk:
    """Consecutive batches of a source, which are read on demand."""

    def __init__(self, batches: Iterator[Batch], columns: Columns, collection: CollectionInfo) -> None:
        self._batches = batches
        self._columns = columns
        self._collection = collection
        self._byte_count = 0
        self.summaries: list[RowSummary] = []
        """One summary for each row that has been read."""
        self.position: Any = None
        """The position of the last batch that has been read."""

    def items(self, executor: Executor) -> Iterator[Item]:
        """Yields one item for each row, in order. Paths and URLs are read ahead on `executor`."""
        pending: deque[Future[Item]] = deque()
        for row in self._rows():
            if pending or isinstance(image_cell(row, self._columns), str):
                pending.append(executor.submit(_to_item, row, self._columns, self._collection))
            else:
                yield self._count_bytes(_to_item(row, self._columns, self._collection))
            while pending and (len(pending) >= CONCURRENT_READS or pending[0].done()):
                yield self._count_bytes(pending.popleft().result())

        for future in pending:
            yield future.result()

    def _count_bytes(self, item: Item) -> Item:
        if not item.error:
            self._byte_count += item.content.ByteSize()
        return item

    def _rows(self) -> Iterator[Row]:
        deadline = time.monotonic() + _MAX_SECONDS
        for batch in self._batches:
            for index, row in enumerate(batch.rows):
                self.summaries.append(RowSummary.from_batch(batch, index, self._columns))
                yield row

            self.position = batch.position
            if len(self.summaries) >= _MAX_ROWS or self._byte_count >= _MAX_BYTES or time.monotonic() >= deadline:
                return


def _to_item(row: Row, columns: Columns, collection: CollectionInfo) -> Item:
    image_id = ""
    try:
        image_id = row_id(row, columns)
        return Item(image_id, to_image(row, columns, collection), attributes={})
    except (ValueError, OverflowError, RecursionError) as error:
        failure = Failure._from_error(image_id, error)
        return Item(image_id, content=None, error=failure.message, reason=failure.reason)
