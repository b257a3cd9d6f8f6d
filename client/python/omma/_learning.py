"""Result types for learned projections and subscriptions. `omma.results` re-exports them.

A learned projection is a linear map, fitted to class labels, that moves embeddings of the same class closer together.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, TypeAlias

from omma._boxes import Box, box_from_proto
from omma._proto import api_pb2 as pb
from omma._values import Value, attributes_from_proto, to_datetime

ProjectionMethod: TypeAlias = Literal["none", "whitening", "lda"]
"""How a projection is fitted. `none` leaves the embeddings as they are. `whitening` shrinks the directions in which
images of the same class differ, and `lda` then keeps only the directions in which the classes differ.
"""

EventKind: TypeAlias = Literal["matched", "deleted", "expired", "unmatched"]
"""What has happened to the image of an event. After every kind except `matched`, it no longer matches."""

_REMOVAL_KINDS: Mapping[int, EventKind] = {
    pb.EVENT_KIND_DELETED: "deleted",
    pb.EVENT_KIND_EXPIRED: "expired",
    pb.EVENT_KIND_UNMATCHED: "unmatched",
}
_METHODS: Mapping[int, ProjectionMethod] = {pb.LEARNING_METHOD_WHITENING: "whitening", pb.LEARNING_METHOD_LDA: "lda"}


@dataclass(frozen=True)
class RankingMetrics:
    """Retrieval quality, measured with class labels. Both metrics range from 0 to 1."""

    precision_at_1: float
    """The fraction of queries whose top hit has the query's class."""
    mean_average_precision: float


@dataclass(frozen=True, repr=False)
class LearnResult:
    """The result of `CollectionLearning.learn`."""

    field: str
    """The name of the field that was added. Empty for a dry run, or if no method improves on the original embeddings.
    """
    method: ProjectionMethod
    """The best method."""
    known_classes: dict[ProjectionMethod, RankingMetrics]
    """The metrics of each method on held-out images of the training classes. Empty if too few images exist."""
    new_classes: dict[ProjectionMethod, RankingMetrics]
    """The metrics of each method on held-out classes."""
    images: int
    """Number of training images, at most 20,000."""
    classes: int
    job_id: int | None
    """The job that backfills the field."""

    def __repr__(self) -> str:
        outcome = f"added {self.field}" if self.field else "a real run would add a field, but this was a dry run"
        outcome = "no method is clearly better" if self.method == "none" else f"{self.method} is best; {outcome}"
        lines = [f"learned from {self.images:,} images in {self.classes:,} classes; {outcome}"]
        for name, metrics_by_method in (("known", self.known_classes), ("new", self.new_classes)):
            summary = ", ".join(
                f"{method} {quality.mean_average_precision:.3f}" for method, quality in metrics_by_method.items()
            )
            if metrics_by_method:
                lines.append(f"  mean average precision on held-out images of {name} classes: {summary}")
        return "\n".join(lines)

    @staticmethod
    def _from_proto(response: pb.LearnProjectionResponse) -> LearnResult:
        def collect_metrics(name: Literal["known_classes", "new_classes"]) -> dict[ProjectionMethod, RankingMetrics]:
            by_method = {
                _METHODS.get(evaluation.method, "none"): getattr(evaluation, name)
                for evaluation in response.evaluations
                if evaluation.HasField(name)
            }
            return {
                method: RankingMetrics(metrics.precision_at_1, metrics.mean_average_precision)
                for method, metrics in by_method.items()
            }

        return LearnResult(
            field=response.field,
            method=_METHODS.get(response.method, "none"),
            known_classes=collect_metrics("known_classes"),
            new_classes=collect_metrics("new_classes"),
            images=response.image_count,
            classes=response.class_count,
            job_id=response.job_id or None,
        )


@dataclass(frozen=True)
class Subscription:
    """A stored query, which records an `Event` for each newly written image that matches it. See `Subscriptions`."""

    name: str
    text: str
    """The query text, if any."""
    image_id: str
    """The ID of the query image, if any."""
    field: str
    min_score: float
    """The minimum score of a matching image."""
    retention: timedelta
    """How long its events are kept."""
    created: datetime
    appearance_gap: timedelta | None = None
    """See `Subscriptions.create`."""
    report_removals: bool = False
    """Whether it is a change feed. See `Subscriptions.create`."""
    once_per_file: bool = False
    """See `Subscriptions.create`."""

    @staticmethod
    def _from_proto(message: pb.Subscription) -> Subscription:
        retention = message.retention.ToTimedelta()
        created = to_datetime(message.create_time)
        gap = message.appearance_gap.ToTimedelta() if message.HasField("appearance_gap") else None
        return Subscription(
            name=message.name,
            text=message.text,
            image_id=message.image_id,
            field=message.field,
            min_score=message.min_score,
            retention=retention,
            created=created,
            appearance_gap=gap,
            report_removals=message.report_removals,
            once_per_file=message.once_per_file,
        )


@dataclass(frozen=True)
class Event:
    """A change of an image that matches a subscription, or matched it before. It may have changed again since."""

    image_id: str
    score: float
    box: Box | None
    """See `Hit.box`."""
    time: datetime
    """The server time at which the image was stored, updated or deleted."""
    cursor: str = dataclasses.field(repr=False)
    """Pass this to `Subscriptions.events` to resume after this event."""
    after_gap: bool = False
    """Whether earlier events expired before they could be read."""
    relevance: float | None = None
    """See `Hit.relevance`."""
    attributes: dict[str, Value] = dataclasses.field(default_factory=dict, hash=False)
    """The image's attributes at the time the event was read, if they were requested."""
    image_deleted: bool = False
    """Whether the image has since been deleted. Only set if attributes were requested."""
    kind: EventKind = "matched"
    """Always `matched`, unless the subscription reports removals."""

    @staticmethod
    def _from_proto(event: pb.Event, after_gap: bool) -> Event:
        relevance = event.relevance if event.HasField("relevance") else None
        return Event(
            image_id=event.image_id,
            score=event.score,
            box=box_from_proto(event),
            time=to_datetime(event.time),
            cursor=event.cursor,
            after_gap=after_gap,
            relevance=relevance,
            attributes=attributes_from_proto(event.attributes),
            image_deleted=event.image_deleted,
            kind=_REMOVAL_KINDS.get(event.kind, "matched"),
        )
