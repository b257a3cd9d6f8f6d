"""Converts images to Arrow record batches.

The schema depends on the collection's settings and the export's options, never on the stored values. Attributes with a
declared type get their own columns. All others share one JSON column, because any image may add a name or a type.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from itertools import accumulate
from typing import Any

from omma._bulk import columns
from omma._bulk.attribute_json import encode_attributes
from omma._bulk.libraries import pa
from omma._info import CollectionInfo, Field
from omma._proto import api_pb2 as pb
from omma._values import value_from_proto
from omma.errors import invalid_argument

_THUMBNAIL = "thumbnail"
_RESERVED_NAMES = {
    columns.ID,
    columns.IMAGE,
    columns.EMBEDDING,
    columns.EMBEDDINGS,
    columns.EXTERNAL_VERSION,
    columns.ATTRIBUTES,
    columns.FILE_ATTRIBUTES,
    columns.BOXES,
    _THUMBNAIL,
}
_ARROW_TYPES: Mapping[Any, Any] = {
    str: pa.string(),
    int: pa.int64(),
    float: pa.float64(),
    bool: pa.bool_(),
    # Spark cannot read nanoseconds, and they would overflow in the year 2262.
    datetime: pa.timestamp("us", "UTC"),
    list[str]: pa.list_(pa.string()),
    list[float]: pa.list_(pa.float64()),
}
_FLOAT32_BYTES = 4


class ExportSchema:
    """The columns of an export."""

    def __init__(self, collection: CollectionInfo, attribute_types: Mapping[str, Any], *, thumbnails: bool) -> None:
        _check_attribute_types(attribute_types)
        if thumbnails and not collection.thumbnails:
            raise invalid_argument(f"the collection {collection.name} stores no thumbnails")

        declared = {name: kind for name, kind in collection.attribute_types.items() if name not in _RESERVED_NAMES}
        self._attribute_types = dict(sorted({**declared, **attribute_types}.items()))
        fields = {name: field for name, field in sorted(collection.fields.items()) if _is_importable(field)}
        self.omitted_fields = [name for name in collection.fields if name not in fields]
        """The fields that only the server can compute."""
        self._first_field = fields.pop(collection.embedding_field, None)
        self._other_fields = list(fields.values())
        self.thumbnails = thumbnails
        self.mistyped_attributes: set[str] = set()
        """The attributes for which a value did not fit the column's type, and went to the JSON column instead."""
        self.arrow = pa.schema(self._arrow_fields())

    def _arrow_fields(self) -> list[Any]:
        fields = [pa.field(columns.ID, pa.string(), nullable=False), pa.field(columns.EXTERNAL_VERSION, pa.int64())]
        if self._first_field:
            fields.append(_vector_field(columns.EMBEDDING, self._first_field))
        if self._other_fields:
            members = [_vector_field(field.name, field) for field in self._other_fields]
            fields.append(pa.field(columns.EMBEDDINGS, pa.struct(members)))

        fields += [pa.field(name, _ARROW_TYPES[kind]) for name, kind in self._attribute_types.items()]
        fields += [pa.field(columns.ATTRIBUTES, pa.string()), pa.field(columns.FILE_ATTRIBUTES, pa.string())]
        if self.thumbnails:
            fields.append(pa.field(_THUMBNAIL, pa.binary()))
        return fields

    def to_batch(self, images: Sequence[pb.Image]) -> Any:
        """Returns a record batch with one row for each image."""
        attributes = [dict(image.attributes) for image in images]
        cells: dict[str, Any] = {name: [self._take_cell(row, name) for row in attributes] for name in self._attribute_types}
        cells[columns.ATTRIBUTES] = [encode_attributes(row) for row in attributes]
        cells[columns.FILE_ATTRIBUTES] = [encode_attributes(image.file_attributes) for image in images]
        cells[columns.ID] = [image.id for image in images]
        cells[columns.EXTERNAL_VERSION] = [_external_version(image) for image in images]

        if self._first_field:
            cells[columns.EMBEDDING] = _vector_array(images, self._first_field)
        if self._other_fields:
            arrays = [_vector_array(images, field) for field in self._other_fields]
            members = list(self.arrow.field(columns.EMBEDDINGS).type)
            cells[columns.EMBEDDINGS] = pa.StructArray.from_arrays(arrays, fields=members)
        if self.thumbnails:
            cells[_THUMBNAIL] = [image.thumbnail or None for image in images]
        return pa.RecordBatch.from_pydict(cells, self.arrow)

    def _take_cell(self, attributes: dict[str, pb.AttributeValue], name: str) -> Any:
        """Returns the cell of a typed column. Removes the attribute if the cell represents it exactly."""
        if name not in attributes:
            return None

        cell = _convert(value_from_proto(attributes[name]), self._attribute_types[name])
        has_nanoseconds = attributes[name].timestamp_value.nanos % 1000 != 0
        if cell is None:
            self.mistyped_attributes.add(name)
        elif not has_nanoseconds:
            del attributes[name]
        return cell


def _check_attribute_types(attribute_types: Mapping[str, Any]) -> None:
    for name, kind in attribute_types.items():
        if name in _RESERVED_NAMES:
            raise invalid_argument(f"the attribute {name!r} cannot have its own column, because that name is reserved")
        if kind not in _ARROW_TYPES:
            supported = "str, int, float, bool, datetime, list[str] or list[float]"
            raise invalid_argument(f"the type of the attribute {name!r} must be {supported}, not {kind!r}")


def _is_importable(field: Field) -> bool:
    return field.kind == "vector" and field.source != "projection"


def _external_version(image: pb.Image) -> int | None:
    return image.external_version if image.HasField("external_version") else None


def _convert(value: Any, kind: Any) -> Any:
    """Returns an equal value of the type `kind`, or None if there is none."""
    if type(value) is kind:
        return value
    if kind in (int, float) and type(value) in (int, float):
        return kind(value) if kind(value) == value and abs(value) < 2**63 else None
    if kind in (list[str], list[float]) and isinstance(value, list):
        members = [_convert(member, kind.__args__[0]) for member in value]
        return None if None in members else members
    return None


def _vector_field(name: str, field: Field) -> Any:
    """Returns a column of variable-size lists, because many pyarrow versions cannot read null fixed-size lists."""
    metadata = {columns.VECTOR_SPACE_KEY: field.vector_space} if field.model else None
    return pa.field(name, pa.list_(pa.float32()), metadata=metadata)


def _vector_array(images: Sequence[pb.Image], field: Field) -> Any:
    embeddings = (image.embeddings.get(field.name) for image in images)
    # The last bytes of a serialized Embedding are its packed float32 values, which Arrow can use directly.
    packed = [
        embedding.SerializeToString()[-_FLOAT32_BYTES * len(embedding.values) :] if embedding else b""
        for embedding in embeddings
    ]
    offsets = [0, *accumulate(len(data) // _FLOAT32_BYTES for data in packed)]
    floats = pa.Array.from_buffers(pa.float32(), offsets[-1], [None, pa.py_buffer(b"".join(packed))])
    null_mask = pa.array([not data for data in packed], pa.bool_())
    return pa.ListArray.from_arrays(pa.array(offsets, pa.int32()), floats, mask=null_mask)
