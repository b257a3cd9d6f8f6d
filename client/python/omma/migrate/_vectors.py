"""Maps the vectors of another database to fields, and detects rankings that cosine similarity would change."""

from __future__ import annotations

import math
import warnings
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, TypeAlias

from omma.errors import invalid_argument

Metric: TypeAlias = Literal["cosine", "dot product", "Euclidean distance", "Manhattan distance"]

# The name by which writes refer to a collection's first field.
FIRST_FIELD = ""
# Rounding a unit vector to 16-bit floats changes its length by less than this fraction.
_LENGTH_TOLERANCE = 0.01


@dataclass(frozen=True)
class VectorColumn:
    """A vector column of a table, or a named vector of a Qdrant collection."""

    name: str
    dimension: int
    metric: Metric | None
    """None if the database does not record which metric the queries use."""

    def __str__(self) -> str:
        return f"the vectors {self.name!r}" if self.name else "the vectors"


def assign_fields(columns: Sequence[VectorColumn], embeddings: Mapping[str, str] | None) -> dict[str, VectorColumn]:
    """Returns the column for each field. `embeddings` is the user's choice of column names by field, if any."""
    if not columns:
        raise invalid_argument("the source has no dense vectors")

    by_name = {column.name: column for column in columns}
    if not embeddings:
        return {FIRST_FIELD: columns[0]} if len(columns) == 1 else dict(sorted(by_name.items()))
    for name in embeddings.values():
        if name not in by_name:
            raise invalid_argument(f"the source has no dense vectors named {name!r}; it has {[*by_name]}")
    return {field: by_name[name] for field, name in embeddings.items()}


def describe_ranking_change(column: VectorColumn, min_length: float, max_length: float) -> str | None:
    """Explains why cosine similarity ranks a column differently than its metric. Returns None if it does not.

    If all vectors have the same length, dot product and Euclidean distance give the same order as cosine similarity.
    """
    if column.metric == "Manhattan distance":
        return f"rankings will change: the source compares {column} by {column.metric}, and Omma by cosine similarity"
    if column.metric == "cosine" or max_length <= min_length * (1 + _LENGTH_TOLERANCE):
        return None

    metric = column.metric or "dot product or Euclidean distance"
    return (
        f"rankings by {metric} will change: {column} have lengths from {min_length:.3g} to {max_length:.3g}, but Omma "
        "normalizes them and ranks by cosine similarity; if the length matters, store it in an attribute and boost by it"
    )


class RankingCheck:
    """Tracks the lengths of a column's vectors, and warns once if normalizing them changes rankings."""

    def __init__(self, column: VectorColumn) -> None:
        self._column = column
        self._min_length = math.inf
        self._max_length = 0.0
        self._has_warned = False

    def observe(self, vectors: Iterable[Sequence[float]]) -> None:
        """Checks the next batch of vectors."""
        if self._has_warned:
            return

        for vector in vectors:
            # The import rejects zero vectors, so they affect no ranking.
            if length := math.hypot(*vector):
                self._min_length = min(self._min_length, length)
                self._max_length = max(self._max_length, length)

        if message := describe_ranking_change(self._column, self._min_length, self._max_length):
            self._has_warned = True
            warnings.warn(message, stacklevel=2)
