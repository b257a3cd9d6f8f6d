"""Converts the argument `filter` to a filter. The server parses texts."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, datetime, timedelta
from typing import Any, TypeAlias

from omma import errors
from omma._proto import api_pb2 as pb
from omma._values import is_missing, to_proto

Filter: TypeAlias = str | Mapping[str, Any]
"""A filter on attributes: a text such as `price < 10 and colour = 'red'`, or a dict.

Texts support `=`, `!=`, `<`, `<=`, `>`, `>=`, `between`, `in (…)`, `exists(…)`, `and`, `or`, `not` and parentheses. Strings
are quoted. Times are written as `2024-05-01`, which means the whole day in UTC, or `2024-05-01T12:00:00Z`. A mistake raises
InvalidArgumentError, which shows its position. Places are found by `place within 5 km of (48.14, 11.58)`.

A dict such as `{"colour": "red", "size": [38, 40]}` matches images that have all these values. A list matches any of its
values, and None matches images without the attribute. Use a dict for values that users enter: they need no quotes."""


def to_filter(filter: Filter | None) -> pb.Filter | None:
    """Converts the argument `filter`. Returns None if it matches all images. Raises InvalidArgumentError."""
    if not filter:
        return None
    if isinstance(filter, str):
        return pb.Filter(text=filter)
    if not isinstance(filter, Mapping):
        example = 'such as "price < 10", or a dict of attributes with their values'
        raise errors.invalid_argument(f"filter= must be a text, {example}; this is a {type(filter).__name__}")
    conditions = [_has_value(str(name), value) for name, value in filter.items()]
    return conditions[0] if len(conditions) == 1 else pb.Filter(all_of=pb.FilterList(filters=conditions))


def _has_value(name: str, value: Any) -> pb.Filter:
    if is_missing(value):
        return _filter("not", pb.Filter(exists=pb.ExistsCondition(attribute=name)))
    if not isinstance(value, (list, tuple, set, frozenset)):
        return _equals(name, value)
    conditions = [_equals(name, one) for one in value]
    if any(map(_is_day, value)):
        return pb.Filter(any_of=pb.FilterList(filters=conditions))
    return _filter("in", pb.InCondition(attribute=name, values=[one.equals.value for one in conditions]))


def _equals(name: str, value: Any) -> pb.Filter:
    if isinstance(value, Mapping):
        raise errors.invalid_argument(f'a dict only finds equal values; for comparisons, pass a text such as "{name} < 10"')
    if _is_day(value):
        first, following = to_proto(name, value), to_proto(name, value + timedelta(days=1))
        return pb.Filter(range=pb.RangeCondition(attribute=name, at_least=first, less_than=following))
    return pb.Filter(equals=pb.EqualsCondition(attribute=name, value=to_proto(name, value)))


def _is_day(value: Any) -> bool:
    return isinstance(value, date) and not isinstance(value, datetime)


def _filter(condition: str, value: Any) -> pb.Filter:
    """Creates a filter whose condition is named like a keyword of Python."""
    return pb.Filter(**{condition: value})
