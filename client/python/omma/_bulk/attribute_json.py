"""Converts attributes to and from JSON without losing their types.

JSON has no timestamps, so they are written as in MongoDB's Extended JSON: `{"$date": "2026-03-01T12:00:00Z"}`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from omma._proto import api_pb2 as pb
from omma._values import value_from_proto

_DATE_KEY = "$date"
_ENCODER = json.JSONEncoder(ensure_ascii=False, sort_keys=True, separators=(",", ":"))


def encode_attributes(attributes: Mapping[str, pb.AttributeValue]) -> str:
    """Returns a JSON object with sorted keys."""
    return _ENCODER.encode({name: _encode_value(value) for name, value in attributes.items()})


def _encode_value(value: pb.AttributeValue) -> Any:
    if value.HasField("timestamp_value"):
        return {_DATE_KEY: value.timestamp_value.ToJsonString()}
    return value_from_proto(value)


def decode_attributes(text: str) -> dict[str, Any]:
    """Parses a JSON object. Raises ValueError for anything else."""
    attributes = json.loads(text)
    if not isinstance(attributes, dict):
        raise ValueError(f"found {text:.40}")
    return {name: _decode_value(value) for name, value in attributes.items()}


def _decode_value(value: Any) -> Any:
    if not (isinstance(value, dict) and len(value) == 1 and isinstance(value.get(_DATE_KEY), str)):
        return value
    time = pb.AttributeValue()
    time.timestamp_value.FromJsonString(value[_DATE_KEY])
    return time
