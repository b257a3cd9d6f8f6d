"""Writes images to a Parquet file.

A Parquet schema must be known before the first row is written, but any image may introduce a new attribute or type. The
pages of the image listing are therefore buffered in a temporary file. Listing the images twice, first for the schema and
then for the rows, would not work, because concurrent writes could add attributes in between.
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

from omma._parquet import ATTRIBUTE_NAME_KEY, NANOSECONDS_PER_UNIT, pa, pq
from omma._proto import api_pb2 as pb
from omma._values import value_from_proto
from omma.errors import file_not_found_error, invalid_argument

_ROW_GROUP_BYTES = 16 << 20
# The approximate memory overhead of the Python objects for one image.
_IMAGE_OVERHEAD_BYTES = 512
_RESERVED_COLUMNS = ("id", "embedding", "embeddings")
_LENGTH_PREFIX_BYTES = 4
_FLOAT32_BYTES = 4
_EMPTY_LIST = "empty_list"
_LIST_KINDS = ("string_list_value", "number_list_value")
_ARROW_TYPES = {
    "string_value": pa.string(),
    "integer_value": pa.int64(),
    "float_value": pa.float64(),
    "bool_value": pa.bool_(),
    "timestamp_value": pa.timestamp("us", "UTC"),
    "string_list_value": pa.list_(pa.string()),
    "number_list_value": pa.list_(pa.float64()),
}


@contextmanager
def export_to(path: str | os.PathLike[str]) -> Iterator[Export]:
    """Yields an export to a temporary file, which is renamed to `path` if the block succeeds."""
    target = Path(path).expanduser()
    if target.is_dir():
        raise invalid_argument(f"{path} is a folder; pass the name of a file, such as vectors.parquet")
    if not target.parent.is_dir():
        raise file_not_found_error(target.parent)

    # Use the target's folder: a rename cannot cross file systems, and /tmp may be in memory.
    with TemporaryDirectory(prefix=".omma-", dir=target.parent) as folder, Path(folder, "pages").open("w+b") as pages:
        yield Export(pages, Path(folder, "unfinished"))
        Path(folder, "unfinished").replace(target)


class Export:
    """Buffers pages of images with `add`, and then creates the Parquet file with `write`."""

    def __init__(self, pages: BinaryIO, path: Path) -> None:
        self._buffer_file = pages
        self._path = path
        self.count = 0
        self._other_embedding_fields: set[str] = set()
        self._kinds_by_attribute: dict[str, set[str]] = defaultdict(set)
        # Attributes that need nanosecond precision. Other timestamps use microseconds, because 64-bit nanoseconds
        # overflow in the year 2262.
        self._nanosecond_attributes: set[str] = set()
        self._embedding_field = ""

    def add(self, page: pb.ListImagesResponse, embedding_field: str, projection_fields: set[str]) -> None:
        """Buffers a page, and records the columns that it needs.

        `embedding_field` is written to the column `embedding`. `projection_fields` hold linear projections of other
        embeddings. They are omitted, because only the server can compute them, so they could not be imported again.
        """
        self._embedding_field = embedding_field
        for image in page.images:
            self._other_embedding_fields.update(image.embeddings.keys() - projection_fields - {embedding_field})
            for name, value in _attributes(image).items():
                self._kinds_by_attribute[name].add(_kind(value))
                if value.timestamp_value.nanos % 1000:
                    self._nanosecond_attributes.add(name)

        data = page.SerializeToString()
        self._buffer_file.writelines((len(data).to_bytes(_LENGTH_PREFIX_BYTES), data))
        self.count += len(page.images)

    def write(self) -> list[str]:
        """Writes the file. Returns a description of each column that is named differently from its attribute."""
        columns = self._attribute_columns()
        schema = self._build_table([], columns).schema
        with self._path.open("wb") as file:
            # Dictionary encoding would slow down the embedding columns without making them smaller.
            with pq.ParquetWriter(file, schema, use_dictionary=[field.name for field, _, _ in columns]) as writer:
                for images in self._read_row_groups():
                    writer.write_table(self._build_table(images, columns))
            file.flush()
            os.fsync(file.fileno())
        return [f"{field.name!r} for {name!r}" for field, name, _ in columns if field.name != name]

    def _attribute_columns(self) -> list[tuple[Any, str, str]]:
        """Returns the Arrow field, the attribute name and the value kind of each attribute column."""
        columns = []
        used_names = {*_RESERVED_COLUMNS, *self._kinds_by_attribute}
        for name, kinds in sorted(self._kinds_by_attribute.items()):
            # Empty lists have no member type, so they share the column of the attribute's other lists.
            if _EMPTY_LIST in kinds:
                kinds.remove(_EMPTY_LIST)
                kinds.add("number_list_value" if "number_list_value" in kinds else "string_list_value")
            for kind in sorted(kinds):
                column = name
                if len(kinds) > 1 or name in _RESERVED_COLUMNS:
                    column = f"{name}_{kind.removesuffix('_value')}" if len(kinds) > 1 else f"attribute_{name}"
                    while column in used_names:
                        column += "_"
                    used_names.add(column)

                needs_nanoseconds = kind == "timestamp_value" and name in self._nanosecond_attributes
                arrow_type = pa.timestamp("ns", "UTC") if needs_nanoseconds else _ARROW_TYPES[kind]
                columns.append((pa.field(column, arrow_type, metadata={ATTRIBUTE_NAME_KEY: name}), name, kind))
        return columns

    def _read_row_groups(self) -> Iterator[list[pb.Image]]:
        self._buffer_file.seek(0)
        images: list[pb.Image] = []
        size = 0
        while length := self._buffer_file.read(_LENGTH_PREFIX_BYTES):
            data = self._buffer_file.read(int.from_bytes(length))
            images += pb.ListImagesResponse.FromString(data).images
            size += len(data)
            if size + len(images) * _IMAGE_OVERHEAD_BYTES >= _ROW_GROUP_BYTES:
                yield images
                images.clear()
                size = 0

        if images:
            yield images

    def _build_table(self, images: Sequence[pb.Image], columns: list[tuple[Any, str, str]]) -> Any:
        ids = pa.array([image.id for image in images], pa.string())
        table = pa.table(
            {"id": ids, "embedding": _vector_column([image.embeddings.get(self._embedding_field) for image in images])}
        )
        if field_names := sorted(self._other_embedding_fields):
            parts = [_vector_column([image.embeddings.get(name) for image in images]) for name in field_names]
            table = table.append_column("embeddings", pa.StructArray.from_arrays(parts, field_names))

        attributes = [_attributes(image) for image in images]
        for field, name, kind in columns:
            cells = [_to_cell(row.get(name), kind, field.type) for row in attributes]
            table = table.append_column(field, pa.array(cells, field.type))
        return table


def _attributes(image: pb.Image) -> dict[str, pb.AttributeValue]:
    """Merges the attributes with the file metadata, which a later import could not recover without the image files."""
    return {**image.file_attributes, **image.attributes}


def _kind(value: pb.AttributeValue) -> str:
    kind = value.WhichOneof("kind") or "string_value"
    return _EMPTY_LIST if kind in _LIST_KINDS and not getattr(value, kind).values else kind


def _to_cell(value: pb.AttributeValue | None, kind: str, arrow_type: Any) -> Any:
    if value is None:
        return None
    if _kind(value) != kind:
        return [] if kind in _LIST_KINDS and _kind(value) == _EMPTY_LIST else None
    if kind == "timestamp_value":
        return value.timestamp_value.ToNanoseconds() // NANOSECONDS_PER_UNIT[arrow_type.unit]
    return value_from_proto(value)


def _vector_column(embeddings: Sequence[pb.Embedding | None]) -> Any:
    """Returns a column of variable-size lists, because many pyarrow versions cannot read null fixed-size lists."""
    # The last bytes of a serialized Embedding are its packed float32 values, which Arrow can use directly.
    packed = [
        embedding.SerializeToString()[-_FLOAT32_BYTES * len(embedding.values) :] if embedding else b""
        for embedding in embeddings
    ]
    offsets = [0, *accumulate(len(data) // _FLOAT32_BYTES for data in packed)]
    floats = pa.Array.from_buffers(pa.float32(), offsets[-1], [None, pa.py_buffer(b"".join(packed))])
    null_mask = pa.array([not data for data in packed], pa.bool_())
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), floats, mask=null_mask)
