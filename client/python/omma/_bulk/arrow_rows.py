"""Checks Arrow schemas, and converts record batches to rows."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any

from omma._bulk.columns import EMBEDDINGS, VECTOR_SPACE_KEY, Columns, find_field
from omma._bulk.libraries import pa
from omma._bulk.source import Row, UnreadableValue
from omma._info import CollectionInfo
from omma._proto import api_pb2 as pb
from omma.errors import PreconditionError, invalid_argument

_NANOSECONDS_PER_UNIT = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_BATCH_ROWS = 256
_BATCH_BYTES = 4 << 20
_UNSUPPORTED_ATTRIBUTE_TYPES = (
    pa.types.is_binary,
    pa.types.is_large_binary,
    pa.types.is_binary_view,
    pa.types.is_fixed_size_binary,
    pa.types.is_duration,
    pa.types.is_time,
)


def rows_per_batch(byte_count: int, row_count: int) -> int:
    """Returns how many rows to convert at a time, from a table of this size."""
    return min(_BATCH_ROWS, 1 + _BATCH_BYTES * row_count // max(byte_count, 1))


@dataclass(frozen=True)
class RowDecoder:
    """Decodes Arrow data for an import into `collection`."""

    columns: Columns
    collection: CollectionInfo

    def select(self, schema: Any, origin: str) -> list[str]:
        """Returns the columns to read from the table `origin`. Raises an error for a problem that affects every row."""
        names = self.columns.select(schema.names, origin)
        for field_name, name in self.columns.vector_columns.items():
            if name in names:
                self._check_vectors(schema.field(name), field_name)

        for column in map(schema.field, names):
            if self._is_embedding_struct(column):
                for member in self._included_members(column):
                    self._check_vectors(member, member.name)
            elif column.name not in self.columns.with_role:
                _check_attribute_type(column)
        return names

    def decode(self, batch: Any) -> list[Row]:
        """Returns the rows of a record batch."""
        names = batch.schema.names
        cells = [self._decode_column(column, array) for column, array in zip(batch.schema, batch.columns, strict=True)]
        return [dict(zip(names, values, strict=True)) for values in zip(*cells, strict=True)]

    def _decode_column(self, column: Any, array: Any) -> list[Any]:
        if column.name in self.columns.vector_columns.values():
            return _decode_vectors(array)
        if not self._is_embedding_struct(column):
            return decode_values(array)

        arrays = dict(zip(column.type.names, array.flatten(), strict=True))
        members = {member.name: _decode_vectors(arrays[member.name]) for member in self._included_members(column)}
        return [{name: vectors[row] for name, vectors in members.items()} for row in range(len(array))]

    def _is_embedding_struct(self, column: Any) -> bool:
        return bool(column.name == self.columns.unless_taken(EMBEDDINGS) and pa.types.is_struct(column.type))

    def _included_members(self, column: Any) -> list[Any]:
        return [member for member in column.type if f"{column.name}.{member.name}" not in self.columns.exclude]

    def _check_vectors(self, column: Any, field_name: str) -> None:
        if pa.types.is_null(column.type):
            return
        component = getattr(getattr(column.type, "storage_type", column.type), "value_type", pa.string())
        if not (pa.types.is_floating(component) or pa.types.is_integer(component) or pa.types.is_null(component)):
            raise invalid_argument(f"the column {column.name!r} must hold lists of floats, not {column.type}")

        field = find_field(self.collection, field_name)
        exported_space = (column.metadata or {}).get(VECTOR_SPACE_KEY, b"").decode()
        if exported_space and field.model and exported_space != field.vector_space:
            raise PreconditionError(
                f"the column {column.name!r} has the vector space {exported_space}, "
                f"but the field {field.name!r} has {field.vector_space}",
                code="FAILED_PRECONDITION",
                reason="VECTOR_SPACE_MISMATCH",
                advice="import it into a collection with the same model, or exclude the column",
            )


def _check_attribute_type(column: Any) -> None:
    if any(has_type(column.type) for has_type in _UNSUPPORTED_ATTRIBUTE_TYPES):
        advice = "leave it out with exclude= or --exclude; if it holds the image files, name it with image= or --image"
        raise invalid_argument(f"the column {column.name!r} of type {column.type} cannot be an attribute", advice=advice)


def decode_values(array: Any) -> list[Any]:
    """Converts an array to Python values. An invalid one, such as malformed UTF-8, becomes an `UnreadableValue`."""
    if pa.types.is_timestamp(array.type):
        # Convert directly to protobuf, because Python's datetime would lose the nanoseconds.
        unit = _NANOSECONDS_PER_UNIT[array.type.unit]
        return [None if ticks is None else _to_timestamp(ticks * unit) for ticks in array.cast(pa.int64()).to_pylist()]

    try:
        return list(array.to_pylist(maps_as_pydicts="strict"))
    except (KeyError, OverflowError, ValueError) as error:
        if len(array) == 1:
            return [UnreadableValue(str(error))]
        return [decode_values(array.slice(row, 1))[0] for row in range(len(array))]


def _to_timestamp(nanoseconds: int) -> pb.AttributeValue:
    time = pb.AttributeValue()
    time.timestamp_value.seconds, time.timestamp_value.nanos = divmod(nanoseconds, 10**9)
    return time


def _decode_vectors(array: Any) -> list[Any]:
    """Returns a float32 view of each row. Creating Python floats instead would dominate the run time."""
    if array.null_count == len(array):
        return [None] * len(array)

    # Arrow stores tensors as an extension type that wraps a list.
    array = array.storage if isinstance(array, pa.ExtensionArray) else array
    # Replace null components with NaN, so that the server rejects only that row.
    components = array.flatten().cast(pa.float32(), safe=False).fill_null(math.nan)
    floats = memoryview(components.to_numpy())

    vectors = []
    offset = 0
    for length in array.value_lengths().to_pylist():
        vectors.append(None if length is None else floats[offset : offset + length])
        offset += length or 0
    return vectors
