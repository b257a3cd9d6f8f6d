"""Converts a collection's settings for keyword search and attribute types."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, TypeAlias

from omma._proto import api_pb2 as pb
from omma._values import to_string_list
from omma.errors import invalid_argument

AttributeType: TypeAlias = type[str | int | float | bool | datetime]
"""The declared type of an attribute. An attribute of type `str`, `int` or `float` may also hold a list."""

_ATTRIBUTE_TYPES: Mapping[AttributeType, pb.AttributeType] = {
    str: pb.ATTRIBUTE_TYPE_STRING,
    int: pb.ATTRIBUTE_TYPE_INTEGER,
    float: pb.ATTRIBUTE_TYPE_FLOAT,
    bool: pb.ATTRIBUTE_TYPE_BOOLEAN,
    datetime: pb.ATTRIBUTE_TYPE_TIMESTAMP,
}


def attribute_settings_to_proto(
    text_attributes: Iterable[str] | Mapping[str, float] | None,
    languages: Iterable[str] | None,
    synonyms: Iterable[str | Iterable[str]] | None,
    attribute_types: Mapping[str, AttributeType] | None,
) -> dict[str, Any]:
    """Returns the fields of a request that creates or updates a collection. Raises InvalidArgumentError."""
    if isinstance(text_attributes, Mapping):
        text_attributes = [f"{name}^{weight}" for name, weight in text_attributes.items()]
    if synonyms and isinstance(synonyms, str | Mapping):
        raise invalid_argument(f"synonyms= must be like [['sofa', 'couch'], ['tv', 'television']], not {synonyms!r:.60}")

    return {
        "text_attributes": to_string_list("text_attributes=", text_attributes or ()),
        "languages": to_string_list("languages=", languages or ()),
        "synonyms": [", ".join(to_string_list("synonyms=", words)) for words in synonyms or ()],
        "attribute_types": _attribute_types_to_proto(attribute_types or {}),
    }


def _attribute_types_to_proto(types: Mapping[str, AttributeType]) -> list[pb.AttributeDeclaration]:
    try:
        return [pb.AttributeDeclaration(attribute=name, type=_ATTRIBUTE_TYPES[kind]) for name, kind in types.items()]
    except (AttributeError, KeyError, TypeError):
        expected = "map names to str, int, float, bool or datetime, as in {'price': float}"
        raise invalid_argument(f"attribute_types= must {expected}, not {types!r:.60}") from None


def attribute_types_from_proto(declarations: Iterable[pb.AttributeDeclaration]) -> dict[str, AttributeType]:
    """Converts type declarations, and skips the types that this client does not know."""
    types = {number: kind for kind, number in _ATTRIBUTE_TYPES.items()}
    return {entry.attribute: types[entry.type] for entry in declarations if entry.type in types}
