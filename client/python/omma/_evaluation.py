"""Measures the quality of rankings, given a class for each image. The measures are those of `omma eval`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from statistics import fmean
from typing import TYPE_CHECKING, NamedTuple

from omma._tables import to_frame

if TYPE_CHECKING:
    import pandas


class Judged(NamedTuple):
    """The quality of the hits for one image. `predicted` is the class of the first one that has a class."""

    id: str
    label: str
    predicted: str | None
    precision: float
    recall: float
    average_precision: float


def judge(id: str, found: Iterable[str], labels: Mapping[str, str], relevant: int, k: int) -> Judged:
    """Judges the hits for an image whose class has `relevant` others. Ignores hits without a class."""
    classes = [labels[hit] for hit in found if hit in labels]
    places = [place for place, label in enumerate(classes, 1) if label == labels[id]]
    early, precisions = sum(place <= k for place in places), sum(right / place for right, place in enumerate(places, 1))
    return Judged(id, labels[id], next(iter(classes), None), early / k, early / relevant, precisions / relevant)


@dataclass(frozen=True, repr=False)
class Evaluation:
    """The outcome of `CollectionLearning.evaluate`. All figures are means over the queries, from 0 to 1."""

    k: int
    fields: tuple[str, ...]
    """The fields that were compared."""
    warnings: tuple[str, ...]
    """What distorts the figures."""
    _queries: list[Judged]

    @property
    def precision(self) -> float:
        """The share of the first `k` hits that are of the query's class."""
        return fmean(query.precision for query in self._queries)

    @property
    def recall(self) -> float:
        """The share of the query's class that is among the first `k` hits."""
        return fmean(query.recall for query in self._queries)

    @property
    def mean_average_precision(self) -> float:
        """The precision at each image of the query's class. Those beyond the first 1,000 hits count as 0."""
        return fmean(query.average_precision for query in self._queries)

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each query: `id`, `label`, `predicted` (the class of the first hit), `precision`, `recall` and
        `average_precision`. Like the next two, it requires pandas.
        """
        return to_frame(({"": query._asdict()} for query in self._queries), Judged._fields)

    def by_class(self) -> pandas.DataFrame:
        """Returns the three figures and the number of `queries` of each class, the worst class first."""
        classes = self.to_pandas().groupby("label")
        return classes.mean(numeric_only=True).assign(queries=classes.size()).sort_values("average_precision")

    def confusion_matrix(self) -> pandas.DataFrame:
        """Counts the queries of each class (rows) by the class of their first hit (columns)."""
        table = self.to_pandas().fillna({"predicted": "(no hit)"})
        classes = sorted({*table["label"], *table["predicted"]})
        counts = table.groupby(["label", "predicted"]).size().unstack(fill_value=0)
        return counts.reindex(index=classes, columns=classes, fill_value=0)

    def __repr__(self) -> str:
        figures = f"precision@{self.k} {self.precision:.3f}, recall@{self.k} {self.recall:.3f}"
        first = f"{len(self._queries):,} queries by {', '.join(self.fields)}: {figures}"
        return "\n⚠ ".join([f"{first}, mean average precision {self.mean_average_precision:.3f}", *self.warnings])
