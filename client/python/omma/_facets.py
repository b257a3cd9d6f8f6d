"""Facets, which count images or hits by an attribute, and the total of a search."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeAlias

from omma._proto import api_pb2 as pb
from omma._tables import BASE_NAMESPACE, to_frame
from omma._values import Value, value_from_proto
from omma.errors import invalid_argument

if TYPE_CHECKING:
    import pandas

Period: TypeAlias = Literal["day", "month", "year"]
"""The calendar unit by which timestamps are grouped."""

_PERIODS = {None: pb.PERIOD_UNSPECIFIED, "day": pb.PERIOD_DAY, "month": pb.PERIOD_MONTH, "year": pb.PERIOD_YEAR}


def period_to_proto(period: Period | None) -> pb.Period:
    """Converts the `period` argument of a collection's `facet` method to its protobuf enum."""
    if period not in _PERIODS:
        raise invalid_argument(f"period= must be 'day', 'month' or 'year', not {period!r:.60}")
    return _PERIODS[period]


@dataclass(frozen=True)
class Facet:
    """Counts the hits of a search by the values of an attribute, or in numeric ranges."""

    attribute: str
    _: KW_ONLY
    limit: int | None = None
    """The maximum number of values to return, 1 to 1000. Default: 10."""
    boundaries: Sequence[float] = ()
    """Up to 100 ascending numbers. `[50, 100]` counts the ranges below 50, from 50 to below 100, and from 100."""


def facets_to_proto(facets: Any) -> list[pb.Facet]:
    """Converts one or several facets or attribute names. Raises InvalidArgumentError."""
    is_list = isinstance(facets, Iterable) and not isinstance(facets, str | Mapping)
    messages: dict[str, pb.Facet] = {}
    for entry in facets if is_list else [facets]:
        facet = Facet(entry) if isinstance(entry, str) else entry
        if not isinstance(facet, Facet):
            raise invalid_argument(
                f"facets= must be like ['brand', omma.Facet('price', boundaries=[50])], not {facets!r:.60}"
            )
        if facet.attribute in messages:
            raise invalid_argument(f"facets= has the attribute {facet.attribute!r} twice")
        messages[facet.attribute] = pb.Facet(attribute=facet.attribute, max_values=facet.limit, boundaries=facet.boundaries)
    return [*messages.values()]


@dataclass(frozen=True)
class Total:
    """The number of hits on all pages of a search. Prints as `37`, or as `1,000+` if it is capped."""

    count: int
    capped: bool
    """Whether there are more hits than `max_total`. The count, the facets and the sorting then cover only the best."""

    def __str__(self) -> str:
        return f"{self.count:,}{'+' if self.capped else ''}"


class FacetRange(NamedTuple):
    """A numeric range of a facet. The first range has no lower bound, and the last one no upper bound."""

    at_least: float | None
    less_than: float | None


def _get_optional(message: Any, name: str) -> float | None:
    return getattr(message, name) if message.HasField(name) else None


class FacetCounts(list[tuple[Value | FacetRange, int]]):
    """The values of an attribute with their counts, most frequent first. A facet with boundaries has ranges instead of
    values, in ascending order.
    """

    truncated: bool = False
    """Whether less frequent values were omitted because of the limit."""
    ranking_uncertain: bool = False
    """Whether an omitted value may be more frequent than a returned one. The counts are still exact."""
    min: float | None = None
    """For a search, the lowest number among the hits' values."""
    max: float | None = None
    """For a search, the highest number among the hits' values."""

    def to_pandas(self) -> pandas.DataFrame:
        """Returns the columns `value` and `count`. Warns if the attribute has more values. Requires pandas."""
        if self.truncated:
            warnings.warn(f"these are only the {len(self):,} most frequent values: see limit=", stacklevel=2)
        # `to_frame` takes each row's columns grouped by namespace. Built-in columns belong to BASE_NAMESPACE.
        return to_frame(({BASE_NAMESPACE: {"value": value, "count": count}} for value, count in self), ["value", "count"])

    @staticmethod
    def _from_proto(counts: pb.AttributeCounts) -> FacetCounts:
        facet = FacetCounts((value_from_proto(count.value), count.image_count) for count in counts.values)
        facet.truncated = counts.truncated
        facet.ranking_uncertain = counts.ranking_uncertain
        return facet

    @staticmethod
    def _from_search(counts: pb.FacetCounts) -> FacetCounts:
        facet = FacetCounts((value_from_proto(entry.value), entry.count) for entry in counts.values)
        for entry in counts.ranges:
            facet.append((FacetRange(_get_optional(entry, "at_least"), _get_optional(entry, "less_than")), entry.count))
        facet.truncated = counts.truncated
        facet.min = _get_optional(counts, "min")
        facet.max = _get_optional(counts, "max")
        return facet
