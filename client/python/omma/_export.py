"""Writes images to a Parquet file.

A file's columns are fixed before its first row, but the last image may bring a new attribute or type. So the pages wait in a
temporary file until all are known. Listing twice instead would miss what is written in between.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, BinaryIO

from omma._parquet import ATTRIBUTE, NANOSECONDS, pa, pq
from omma._proto import api_pb2 as pb
from omma._values import from_proto
from omma.errors import invalid_argument, missing_file

_GROUP_BYTES = 16 << 20
# With the objects that a small image becomes.
_IMAGE_OVERHEAD_BYTES = 512
_OWN_COLUMNS = ("id", "embedding", "embeddings")
_TYPES = {
    "string_value": pa.string(),
    "integer_value": pa.int64(),
    "float_value": pa.float64(),
    "bool_value": pa.bool_(),
    "timestamp_value": pa.timestamp("us", "UTC"),
    "string_list_value": pa.list_(pa.string()),
}


@contextmanager
def export_to(path: str | os.PathLike[str]) -> Iterator[Export]:
    """The file gets its name only if the block ends without an error."""
    target = Path(path).expanduser()
    if target.is_dir():
        raise invalid_argument(f"{path} is a folder; pass the name of a file, such as vectors.parquet")
    if not target.parent.is_dir():
        raise missing_file(target.parent)
    # Beside the target, because renaming needs one file system, and /tmp may be in memory.
    with TemporaryDirectory(prefix=".omma-", dir=target.parent) as folder, Path(folder, "pages").open("w+b") as pages:
        yield Export(pages, Path(folder, "unfinished"))
        Path(folder, "unfinished").replace(target)


class Export:
    """Takes all pages with `add`, then writes them with `write`."""

    def __init__(self, pages: BinaryIO, path: Path) -> None:
        self._pages, self._path = pages, path
        self.count = 0
        self._models: set[str] = set()
        self._kinds: dict[str, set[str]] = defaultdict(set)
        # Attributes with times that need nanoseconds. Others get microseconds, which reach beyond the year 2262.
        self._fine_times: set[str] = set()
        self._unnamed = ""

    def add(self, page: pb.ListImagesResponse, unnamed: str, learned: set[str]) -> None:
        """Keeps a page, and notes which columns it needs. The column `embedding` is for the field `unnamed`. Nobody may send
        the embeddings of `learned` fields.
        """
        self._unnamed = unnamed
        for image in page.images:
            self._models.update(image.embeddings.keys() - learned - {unnamed})
            for name, value in _attributes(image).items():
                self._kinds[name].add(value.WhichOneof("kind") or "string_value")
                if value.timestamp_value.nanos % 1000:
                    self._fine_times.add(name)
        data = page.SerializeToString()
        self._pages.writelines((len(data).to_bytes(4), data))
        self.count += len(page.images)

    def write(self) -> list[str]:
        """Writes the file. Returns the columns that could not have the names of their attributes."""
        columns = self._attribute_columns()
        schema = self._table([], columns).schema
        with self._path.open("wb") as file:
            # A dictionary of floats costs time, and saves nothing.
            with pq.ParquetWriter(file, schema, use_dictionary=[field.name for field, _, _ in columns]) as writer:
                for images in self._groups():
                    writer.write_table(self._table(images, columns))
            file.flush()
            os.fsync(file.fileno())
        return [f"{field.name!r} for {name!r}" for field, name, _ in columns if field.name != name]

    def _attribute_columns(self) -> list[tuple[Any, str, str]]:
        """Returns the field of each column, with the name and the kind of its attribute."""
        columns, taken = [], {*_OWN_COLUMNS, *self._kinds}
        for name, kinds in sorted(self._kinds.items()):
            for kind in sorted(kinds):
                column = name
                if len(kinds) > 1 or name in _OWN_COLUMNS:
                    column = f"{name}_{kind.removesuffix('_value')}" if len(kinds) > 1 else f"attribute_{name}"
                    while column in taken:
                        column += "_"
                    taken.add(column)
                is_fine = kind == "timestamp_value" and name in self._fine_times
                arrow_type = pa.timestamp("ns", "UTC") if is_fine else _TYPES[kind]
                columns.append((pa.field(column, arrow_type, metadata={ATTRIBUTE: name}), name, kind))
        return columns

    def _groups(self) -> Iterator[list[pb.Image]]:
        self._pages.seek(0)
        images: list[pb.Image] = []
        size = 0
        while length := self._pages.read(4):
            data = self._pages.read(int.from_bytes(length))
            images += pb.ListImagesResponse.FromString(data).images
            size += len(data)
            if size + len(images) * _IMAGE_OVERHEAD_BYTES >= _GROUP_BYTES:
                yield images
                images.clear()
                size = 0
        if images:
            yield images

    def _table(self, images: Sequence[pb.Image], columns: list[tuple[Any, str, str]]) -> Any:
        ids = pa.array([image.id for image in images], pa.string())
        table = pa.table({"id": ids, "embedding": _vectors([image.embeddings.get(self._unnamed) for image in images])})
        if models := sorted(self._models):
            parts = [_vectors([image.embeddings.get(model) for image in images]) for model in models]
            table = table.append_column("embeddings", pa.StructArray.from_arrays(parts, models))
        attributes = [_attributes(image) for image in images]
        for field, name, kind in columns:
            cells = [_cell(some.get(name), kind, field.type) for some in attributes]
            table = table.append_column(field, pa.array(cells, field.type))
        return table


def _attributes(image: pb.Image) -> dict[str, pb.AttributeValue]:
    """Those that filters see. Without its picture, a copy could not get the file's ones in another way."""
    return {**image.file_attributes, **image.attributes}


def _cell(value: pb.AttributeValue | None, kind: str, arrow_type: Any) -> Any:
    if value is None or (value.WhichOneof("kind") or "string_value") != kind:
        return None
    if kind == "timestamp_value":
        return value.timestamp_value.ToNanoseconds() // NANOSECONDS[arrow_type.unit]
    return from_proto(value)


def _vectors(embeddings: Sequence[pb.Embedding | None]) -> Any:
    """Returns lists without a fixed size: many versions of pyarrow cannot read nulls among those with one."""
    # A serialized embedding ends in its packed floats.
    packed = [one.SerializeToString()[-4 * len(one.values) :] if one else b"" for one in embeddings]
    offsets = [0, *accumulate(len(data) // 4 for data in packed)]
    numbers = pa.Array.from_buffers(pa.float32(), offsets[-1], [None, pa.py_buffer(b"".join(packed))])
    absent = pa.array([not data for data in packed], pa.bool_())
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), numbers, mask=absent)
