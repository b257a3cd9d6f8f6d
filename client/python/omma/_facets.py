"""The result of counting the values of an attribute."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING, Literal, TypeAlias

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


class Facet(list[tuple[Value, int]]):
    """The values of an attribute and their image counts, most frequent first."""

    truncated: bool = False
    """Whether less frequent values were omitted because of the limit."""

    def to_pandas(self) -> pandas.DataFrame:
        """Returns the columns `value` and `count`. Warns if the attribute has more values. Requires pandas."""
        if self.truncated:
            warnings.warn(f"these are only the {len(self):,} most frequent values: see limit=", stacklevel=2)
        # `to_frame` takes each row's columns grouped by namespace. Built-in columns belong to BASE_NAMESPACE.
        return to_frame(({BASE_NAMESPACE: {"value": value, "count": count}} for value, count in self), ["value", "count"])

    @staticmethod
    def _from_proto(counts: pb.AttributeCounts) -> Facet:
        facet = Facet((value_from_proto(count.value), count.image_count) for count in counts.values)
        facet.truncated = counts.truncated
        return facet
