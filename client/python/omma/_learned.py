"""Describes what was learned from labels, subscriptions, and their events. `omma.results` has these classes."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, TypeAlias

from omma._boxes import Box, box_of
from omma._proto import api_pb2 as pb
from omma._values import Value, attributes_from_proto, to_datetime

Method: TypeAlias = Literal["none", "whitening", "lda"]
"""How a projection is fitted. `none` leaves the embeddings as they are. `whitening` shrinks the directions in which images
of the same class differ, and `lda` then keeps only those in which the classes differ."""

_METHODS: Mapping[int, Method] = {pb.LEARNING_METHOD_WHITENING: "whitening", pb.LEARNING_METHOD_LDA: "lda"}


@dataclass(frozen=True)
class Quality:
    """How well searches by an image find the others of its class, from 0 to 1."""

    precision_at_1: float
    """The share of searches whose first hit is right."""
    mean_average_precision: float


@dataclass(frozen=True, repr=False)
class Learned:
    """The outcome of `CollectionLearning.learn`."""

    field: str
    """The name of the field that was added. Empty if no method is better, or for a dry run."""
    method: Method
    """The best method."""
    known_classes: dict[Method, Quality]
    """How each method did on other images of the classes that it has learned from. Empty if there are too few."""
    new_classes: dict[Method, Quality]
    """The same on classes that it has never seen."""
    images: int
    """Number of images that it has learned from: at most 20,000."""
    classes: int
    job_id: int | None
    """The job that backfills the field."""

    def __repr__(self) -> str:
        outcome = f"added {self.field}" if self.field else "a real run would add a field, but this was a dry run"
        outcome = "no method is clearly better" if self.method == "none" else f"{self.method} is best; {outcome}"
        lines = [f"learned from {self.images:,} images in {self.classes:,} classes; {outcome}"]
        for name, trials in (("known", self.known_classes), ("new", self.new_classes)):
            figures = ", ".join(f"{method} {quality.mean_average_precision:.3f}" for method, quality in trials.items())
            lines += [f"  mean average precision on held-back images of {name} classes: {figures}"] if trials else []
        return "\n".join(lines)

    @staticmethod
    def _from_proto(answer: pb.LearnProjectionResponse) -> Learned:
        def qualities(name: Literal["known_classes", "new_classes"]) -> dict[Method, Quality]:
            found = {_METHODS.get(t.method, "none"): getattr(t, name) for t in answer.evaluations if t.HasField(name)}
            return {method: Quality(own.precision_at_1, own.mean_average_precision) for method, own in found.items()}

        method, known, new = _METHODS.get(answer.method, "none"), qualities("known_classes"), qualities("new_classes")
        return Learned(answer.field, method, known, new, answer.image_count, answer.class_count, answer.job_id or None)


@dataclass(frozen=True)
class Subscription:
    """A stored query. See `Subscriptions`."""

    name: str
    text: str
    """The words that it watches for, if it does."""
    image_id: str
    """The id of the image that it watches for, if it does."""
    field: str
    min_score: float
    """Images with this score or a higher one match."""
    keep: timedelta
    """How long its events are kept."""
    created: datetime

    @staticmethod
    def _from_proto(s: pb.Subscription) -> Subscription:
        keep, created = s.retention.ToTimedelta(), to_datetime(s.create_time)
        return Subscription(s.name, s.text, s.image_id, s.field, s.min_score, keep, created)


@dataclass(frozen=True)
class Event:
    """An image that matched a subscription when it was stored or updated. It may have been changed or deleted since."""

    image_id: str
    score: float
    box: Box | None
    """See `Hit.box`."""
    time: datetime
    """When it was stored or updated, by the clock of a server."""
    cursor: str = dataclasses.field(repr=False)
    """Pass it to `Subscriptions.events` to go on after this event."""
    after_gap: bool = False
    """Whether events before this one were no longer kept when the reader came for them."""
    relevance: float | None = None
    """See `Hit.relevance`."""
    attributes: dict[str, Value] = dataclasses.field(default_factory=dict, hash=False)
    """If they were requested: those that the image had when the event was read."""
    image_deleted: bool = False
    """If attributes were requested: whether the image was gone by then."""

    @staticmethod
    def _from_proto(event: pb.Event, after_gap: bool) -> Event:
        relevance = event.relevance if event.HasField("relevance") else None
        time, now = to_datetime(event.time), (attributes_from_proto(event.attributes), event.image_deleted)
        return Event(event.image_id, event.score, box_of(event), time, event.cursor, after_gap, relevance, *now)
