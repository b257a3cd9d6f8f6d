"""The options and the results of object detection."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from omma._boxes import Box
from omma._proto import api_pb2 as pb
from omma._values import check_positive_int, check_string, to_string_list

_MAX_QUERY_OBJECTS = 16


@dataclass(frozen=True)
class DetectedObject:
    """An object in an image."""

    label: str
    score: float
    """The detector's confidence, from 0 to 1."""
    box: Box


@dataclass(frozen=True)
class ObjectQuery:
    """Which objects to detect in a query image: see `Collection.search`."""

    labels: Iterable[str] = ()
    """What to detect, such as `["shoe", "handbag"]`. Default: the labels of `field`."""
    field: str = ""
    """The field whose detector to use. Default: the newest field of detected objects."""
    min_score: float | None = None
    """The lowest score of an object, from 0 to 1. Default: 0.01."""
    max_objects: int = 8
    """How many of the most prominent objects to search for, from 1 to 16."""


def object_from_proto(message: pb.DetectedObject | pb.ObjectHits) -> DetectedObject:
    """Converts an object of a stored image or of a query image."""
    box = message.box
    return DetectedObject(message.label, message.score, Box(box.left, box.top, box.width, box.height))


def object_query_to_proto(objects: bool | Iterable[str] | ObjectQuery) -> pb.ObjectQuery:
    """Converts the argument `objects` of a search that detects objects."""
    if isinstance(objects, bool):
        return pb.ObjectQuery()

    query = objects if isinstance(objects, ObjectQuery) else ObjectQuery(objects)
    return pb.ObjectQuery(
        labels=to_string_list("objects=", query.labels),
        field=check_string("field=", query.field),
        min_score=query.min_score,
        max_objects=check_positive_int("max_objects", query.max_objects, _MAX_QUERY_OBJECTS),
    )
