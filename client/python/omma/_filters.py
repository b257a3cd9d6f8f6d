"""Converts the argument `filter` to a filter. The server parses texts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from typing import Any, TypeAlias

from omma import errors
from omma._proto import api_pb2 as pb
from omma._values import check_text, is_missing, to_proto


@dataclass(frozen=True)
class Condition:
    """A filter that `where` has made. `&` and `|` join it with any `Filter`, and `~` negates it. No part can change what the
    others mean.
    """

    _filter: pb.Filter | None

    def __and__(self, other: Filter | None) -> Condition:
        first, second = self._filter, to_part(other)
        if first is None or second is None:
            return Condition(first or second)
        # Chains stay flat, because a filter has few levels.
        return Condition(pb.Filter(all_of=pb.FilterList(filters=[*(first.all_of.filters or [first]), second])))

    def __or__(self, other: Filter) -> Condition:
        first, second = _not_empty(self), _not_empty(other)
        return Condition(pb.Filter(any_of=pb.FilterList(filters=[*(first.any_of.filters or [first]), second])))

    def __invert__(self) -> Condition:
        return Condition(_filter("not", _not_empty(self)))

    def __bool__(self) -> bool:
        # `a and b` would silently be `b`.
        raise TypeError("join filters with &, | and ~, not with and, or and not")

    __rand__, __ror__ = __and__, __or__


Filter: TypeAlias = str | Mapping[str, Any] | Condition
"""A filter on attributes: a text such as `price < 10 and color = 'red'`, a dict, or a result of `where`.

Texts support `=`, `!=`, `<`, `<=`, `>`, `>=`, `between`, `in (…)`, `exists(…)`, `has words`, `begins with`, `and`, `or`,
`not` and parentheses. Strings are quoted. Times are written as `2024-05-01`, which means the whole day in UTC, or
`2024-05-01T12:00:00Z`. A mistake raises InvalidArgumentError, which shows its position. Places are found by
`place within 5 km of (48.14, 11.58)`.

A dict such as `{"color": "red", "size": [38, 40]}` matches images that have all these values. A list matches any of its
values, and None matches images without the attribute. Use a dict or `where` for values that users enter.

In both, `id` is the image's id. A text names an attribute of that name in back quotes."""


def where(filter: Filter | None, /, **parameters: Any) -> Condition:
    """Makes a filter that can be joined with others, and gives the parameters of a text their values.

    ```python
    omma.where("price < $most and id not in $seen", most=10, seen=["a.jpg"]) & text_of_the_user
    ```

    A value is never read as a filter, so it needs no quotes. A date means its first moment in UTC.
    """
    if not parameters:
        return Condition(to_part(filter))
    text = pb.Filter(text=check_text("a filter with parameters", filter))
    for name, value in parameters.items():
        if _is_list(value):
            text.list_parameters[name].values.extend(to_proto(name, one) for one in value)
        else:
            text.parameters[name].CopyFrom(to_proto(name, value))
    return Condition(text)


def exists(attribute: str) -> Condition:
    """Matches the images that have an attribute."""
    return Condition(pb.Filter(exists=pb.ExistsCondition(attribute=attribute)))


def _not_empty(filter: Filter) -> pb.Filter:
    if (converted := to_filter(filter)) is None:
        raise errors.invalid_argument("an empty filter can only be joined with &")
    return converted


def _is_list(value: Any) -> bool:
    return isinstance(value, Iterable) and not isinstance(value, (str, bytes, Mapping)) and getattr(value, "ndim", 1) > 0


def to_filter(filter: Filter | None) -> pb.Filter | None:
    """Converts the argument `filter`. Returns None if it matches all images. Raises InvalidArgumentError."""
    if isinstance(filter, Condition):
        return None if filter._filter == pb.Filter(text="") else filter._filter
    if not filter:
        return None
    if isinstance(filter, str):
        return pb.Filter(text=filter)
    if not isinstance(filter, Mapping):
        example = 'such as "price < 10", or a dict of attributes with their values'
        raise errors.invalid_argument(f"filter= must be a text, {example}; this is a {type(filter).__name__}")
    conditions = [_has_value(str(name), value) for name, value in filter.items()]
    return conditions[0] if len(conditions) == 1 else pb.Filter(all_of=pb.FilterList(filters=conditions))


def to_part(filter: Filter | None) -> pb.Filter | None:
    """As `to_filter`, but an empty one stays. Searches ignore it, and writes refuse it, which it would widen."""
    if filter is None or isinstance(filter, Condition):
        return None if filter is None else filter._filter
    return to_filter(filter) or pb.Filter(text="")


def _has_value(name: str, value: Any) -> pb.Filter:
    value = [*value] if _is_list(value) else value
    if name == "id":
        return pb.Filter(ids=pb.IdCondition(ids=[check_text("an id", id) for id in (value if _is_list(value) else [value])]))
    if is_missing(value):
        return _filter("not", pb.Filter(exists=pb.ExistsCondition(attribute=name)))
    if not _is_list(value):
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
