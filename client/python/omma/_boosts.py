"""Boosts, which raise or lower hits by their attributes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass
from datetime import date, timedelta
from typing import Any, TypeAlias

from omma._filters import Filter, to_filter_keeping_empty
from omma._proto import api_pb2 as pb
from omma._values import value_to_proto
from omma.errors import invalid_argument


@dataclass(frozen=True)
class FilterBoost:
    """Boosts the images that match a filter: `FilterBoost("stock > 0")`. See `Boost` for the weight."""

    filter: Filter
    _: KW_ONLY
    weight: float | None = None

    def _to_proto(self) -> pb.Boost:
        return pb.Boost(weight=self.weight, filter=to_filter_keeping_empty(self.filter))


@dataclass(frozen=True)
class ValueBoost:
    """Boosts by a number, with a strength from 0 at `min` to 1 at `max`: `ValueBoost("rating", min=1, max=5)`."""

    attribute: str
    _: KW_ONLY
    min: float = 0
    max: float
    logarithmic: bool = False
    """Whether the strength grows logarithmically, which suits counts such as sales or views."""
    weight: float | None = None

    def _to_proto(self) -> pb.Boost:
        value = pb.ValueBoost(attribute=self.attribute, min=self.min, max=self.max, logarithmic=self.logarithmic)
        return pb.Boost(weight=self.weight, value=value)


@dataclass(frozen=True)
class TimeDecay:
    """Boosts recent images: `TimeDecay("added", timedelta(days=30))`. The strength halves with each `half_life`."""

    attribute: str
    half_life: timedelta
    _: KW_ONLY
    origin: date | None = None
    """The date or datetime at which the strength is 1. Default: the time at which the first page was requested."""
    weight: float | None = None

    def _to_proto(self) -> pb.Boost:
        if not isinstance(self.half_life, timedelta) or not isinstance(self.origin, date | None):
            raise invalid_argument(f"half_life must be a timedelta, and origin a date or a datetime, in {self!r}")

        origin = value_to_proto("origin", self.origin).timestamp_value if self.origin else None
        decay = pb.TimeDecay(attribute=self.attribute, origin=origin)
        decay.half_life.FromTimedelta(self.half_life)
        return pb.Boost(weight=self.weight, time_decay=decay)


@dataclass(frozen=True)
class ValueDecay:
    """Boosts numbers near `origin`: `ValueDecay("price", origin=50, half_distance=20)` is halved at 30 and 70."""

    attribute: str
    _: KW_ONLY
    origin: float
    half_distance: float
    weight: float | None = None

    def _to_proto(self) -> pb.Boost:
        decay = pb.ValueDecay(attribute=self.attribute, origin=self.origin, half_distance=self.half_distance)
        return pb.Boost(weight=self.weight, value_decay=decay)


Boost: TypeAlias = FilterBoost | ValueBoost | TimeDecay | ValueDecay
"""Raises or lowers hits by an attribute.

A boost has a strength from 0 to 1 for each image, and moves the image by `weight` times that strength. The strength is
0 if the image lacks the attribute. The weight ranges from -3 to 3, and defaults to 0.3. A weight of 1 lifts an
unrelated image to the rank of a match.
"""


def boosts_to_proto(boosts: Any) -> list[pb.Boost]:
    """Converts one boost or several. Raises InvalidArgumentError for other types."""
    entries = [*boosts] if isinstance(boosts, Iterable) else [boosts]
    if not all(isinstance(entry, Boost) for entry in entries):
        raise invalid_argument(f"boosts= must be like [omma.FilterBoost('stock > 0')], not {boosts!r:.60}")
    return [entry._to_proto() for entry in entries]
