"""Computes ranking metrics from class labels. The metrics are the same as in `omma eval`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from statistics import fmean
from typing import TYPE_CHECKING, NamedTuple

from omma._tables import BASE_NAMESPACE, to_frame

if TYPE_CHECKING:
    import pandas


class QueryMetrics(NamedTuple):
    """The metrics of one query image. `predicted` is the class of its first labeled hit."""

    id: str
    label: str
    predicted: str | None
    precision: float
    recall: float
    average_precision: float


def evaluate_query(id: str, hit_ids: Iterable[str], labels: Mapping[str, str], relevant_count: int, k: int) -> QueryMetrics:
    """Scores the hits of an image whose class has `relevant_count` other images. Ignores unlabeled hits."""
    hit_labels = [labels[hit] for hit in hit_ids if hit in labels]
    relevant_ranks = [rank for rank, label in enumerate(hit_labels, 1) if label == labels[id]]
    relevant_in_top_k = sum(rank <= k for rank in relevant_ranks)
    precision_sum = sum(count / rank for count, rank in enumerate(relevant_ranks, 1))

    return QueryMetrics(
        id=id,
        label=labels[id],
        predicted=next(iter(hit_labels), None),
        precision=relevant_in_top_k / k,
        recall=relevant_in_top_k / relevant_count,
        average_precision=precision_sum / relevant_count,
    )


@dataclass(frozen=True, repr=False)
class Evaluation:
    """The result of `CollectionLearning.evaluate`. All metrics are averaged over the queries, and range from 0 to 1."""

    k: int
    fields: tuple[str, ...]
    """The names of the collection's fields that the searches used to rank the images."""
    warnings: tuple[str, ...]
    """Problems that may bias the metrics."""
    _queries: list[QueryMetrics]

    @property
    def precision(self) -> float:
        """Precision@k: the fraction of the top `k` hits that belong to the query's class."""
        return fmean(query.precision for query in self._queries)

    @property
    def recall(self) -> float:
        """Recall@k: the fraction of the query's class that appears in the top `k` hits."""
        return fmean(query.recall for query in self._queries)

    @property
    def mean_average_precision(self) -> float:
        """Mean average precision (mAP). Relevant images beyond the top 1,000 hits count as 0."""
        return fmean(query.average_precision for query in self._queries)

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each query: `id`, `label`, `predicted` (the class of the first hit), `precision`, `recall`
        and `average_precision`. Requires pandas.
        """
        return to_frame(({BASE_NAMESPACE: query._asdict()} for query in self._queries), QueryMetrics._fields)

    def by_class(self) -> pandas.DataFrame:
        """Returns the metrics and the number of `queries` for each class, worst class first. Requires pandas."""
        classes = self.to_pandas().groupby("label")
        return classes.mean(numeric_only=True).assign(queries=classes.size()).sort_values("average_precision")

    def confusion_matrix(self) -> pandas.DataFrame:
        """Counts the queries of each class (rows) by the class of their first hit (columns). Requires pandas."""
        table = self.to_pandas().fillna({"predicted": "(no hit)"})
        classes = sorted({*table["label"], *table["predicted"]})
        counts = table.groupby(["label", "predicted"]).size().unstack(fill_value=0)
        return counts.reindex(index=classes, columns=classes, fill_value=0)

    def __repr__(self) -> str:
        metrics = f"precision@{self.k} {self.precision:.3f}, recall@{self.k} {self.recall:.3f}"
        summary = f"{len(self._queries):,} queries by {', '.join(self.fields)}: {metrics}"
        return "\n⚠ ".join([f"{summary}, mean average precision {self.mean_average_precision:.3f}", *self.warnings])
