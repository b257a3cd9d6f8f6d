"""Reads Parquet files batch by batch. pyarrow is optional, so only the calls that need this module import it."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from omma._proto import api_pb2 as pb
from omma._values import value_to_proto
from omma.errors import file_not_found_error, invalid_argument

try:
    import pyarrow as pa
    import pyarrow.parquet as pq
except ImportError as error:
    raise ImportError("Parquet needs pyarrow: pip install 'omma[parquet]'") from error

__all__ = ["ATTRIBUTE_NAME_KEY", "NANOSECONDS_PER_UNIT", "pa", "pq", "read_row_count_and_columns", "read_rows"]

# The column metadata key that holds the attribute's name, which may differ from the column's name.
ATTRIBUTE_NAME_KEY = b"omma.attribute"
NANOSECONDS_PER_UNIT = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}

_BATCH_ROWS = 256
_BATCH_BYTES = 4 << 20


@contextmanager
def _open(path: str | os.PathLike[str]) -> Iterator[Any]:
    try:
        # By default pyarrow loads whole row groups, and a file may consist of a single row group.
        with pq.ParquetFile(Path(path).expanduser(), buffer_size=1 << 20, pre_buffer=False) as file:
            yield file
    except FileNotFoundError:
        raise file_not_found_error(path) from None
    except (OSError, OverflowError, UnicodeError, pa.ArrowException) as error:
        raise invalid_argument(f"cannot read {path}: {error}", reason="FILE_NOT_READABLE") from None


def read_row_count_and_columns(path: str | os.PathLike[str]) -> tuple[int, list[str], list[str]]:
    """Returns the row count, all column names, and the names of the Hugging Face image columns."""
    with _open(path) as file:
        schema = file.schema_arrow
        return file.metadata.num_rows, schema.names, [field.name for field in schema if _is_image(field.type)]


def read_rows(path: str | os.PathLike[str]) -> Iterator[tuple[dict[str, Any], dict[str, Any], dict[str, Any]]]:
    """Yields three dicts for each row, whose keys may overlap.

    1. The values of ordinary columns, by column name.
    2. The values of columns whose metadata has `ATTRIBUTE_NAME_KEY`, by attribute name.
    3. The members of the struct column `embeddings`, by field name.
    """
    with _open(path) as file:
        row_groups = (file.metadata.row_group(number) for number in range(file.num_row_groups))
        row_bytes = max((group.total_byte_size // max(group.num_rows, 1) for group in row_groups), default=0)
        batch_size = min(_BATCH_ROWS, 1 + _BATCH_BYTES // (1 + row_bytes))
        for batch in file.iter_batches(batch_size, use_threads=False):
            cells = {}
            attributes = []
            embeddings = []
            for field, column in zip(batch.schema, batch.columns, strict=True):
                if name := (field.metadata or {}).get(ATTRIBUTE_NAME_KEY, b"").decode():
                    # Convert an empty list to a protobuf string list now. Later code would mistake a plain `[]` for an
                    # empty list of bounding boxes.
                    values = [value_to_proto(name, []) if value == [] else value for value in _column_values(column)]
                    attributes.append((name, values))
                elif field.name == "embeddings" and pa.types.is_struct(field.type):
                    for model, part in zip(field.type, column.flatten(), strict=True):
                        embeddings.append((model.name, _column_vectors(f"embeddings.{model.name}", part)))
                else:
                    cells[field.name] = (
                        _column_vectors(field.name, column) if field.name == "embedding" else _column_values(column)
                    )
            for row in range(batch.num_rows):
                yield (
                    {name: values[row] for name, values in cells.items()},
                    _select_row(attributes, row),
                    _select_row(embeddings, row),
                )


def _select_row(columns: list[tuple[str, list[Any]]], row: int) -> dict[str, Any]:
    return {name: values[row] for name, values in columns if values[row] is not None}


def _is_image(arrow_type: Any) -> bool:
    return pa.types.is_struct(arrow_type) and {field.name for field in arrow_type} == {"bytes", "path"}


def _column_values(column: Any) -> list[Any]:
    if pa.types.is_timestamp(column.type):
        # Convert directly to protobuf, because Python's datetime would lose the nanoseconds.
        nanoseconds_per_tick = NANOSECONDS_PER_UNIT[column.type.unit]
        return [
            None if ticks is None else _to_timestamp(ticks * nanoseconds_per_tick)
            for ticks in column.cast(pa.int64()).to_pylist()
        ]
    values: list[Any] = (column.cast(pa.float32()) if pa.types.is_float16(column.type) else column).to_pylist()
    if _is_image(column.type):
        return [image if image and any(image.values()) else None for image in values]
    return values


def _to_timestamp(nanoseconds: int) -> pb.AttributeValue:
    time = pb.AttributeValue()
    time.timestamp_value.seconds, time.timestamp_value.nanos = divmod(nanoseconds, 10**9)
    return time


def _column_vectors(name: str, column: Any) -> list[Any]:
    """Returns a float32 view of each row. Creating Python floats instead would dominate the run time."""
    if column.null_count == len(column):
        return [None] * len(column)

    # Arrow stores tensors as an extension type that wraps a list.
    column = column.storage if isinstance(column, pa.ExtensionArray) else column
    arrow_type = getattr(column.type, "value_type", pa.null())
    if not (pa.types.is_floating(arrow_type) or pa.types.is_integer(arrow_type)):
        raise invalid_argument(f"the column {name} must have lists of floats, not {column.type}")

    # Replace null components with NaN. The server then rejects that one image, and the rest of the file is imported.
    components = column.flatten().cast(pa.float32(), safe=False).fill_null(math.nan)
    floats = memoryview(components.buffers()[1] or b"").cast("B").cast("f")
    vectors = []
    offset = components.offset

    for length in column.value_lengths().to_pylist():
        vectors.append(None if length is None else floats[offset : offset + length])
        offset += length or 0
    return vectors
