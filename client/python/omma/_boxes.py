"""Converts bounding boxes between Python and protobuf."""

from __future__ import annotations

from typing import Any, NamedTuple

from omma._proto import api_pb2 as pb
from omma.errors import invalid_argument

# Rounded coordinates may extend slightly past the edge. The server has the same tolerance.
_MAX_COORDINATE = 1.002


class Box(NamedTuple):
    """A bounding box, measured from the image's top left corner in fractions (0 to 1) of its width and height."""

    left: float
    top: float
    width: float
    height: float


def box_from_proto(message: pb.Hit | pb.Relation | pb.Event) -> Box | None:
    """Returns the box of a message, if it has one."""
    if not message.HasField("box"):
        return None
    box = message.box
    return Box(box.left, box.top, box.width, box.height)


def box_to_proto(box: Any) -> pb.BoundingBox:
    """Converts `(left, top, width, height)`. Raises InvalidArgumentError unless the box lies within the image."""
    try:
        left, top, width, height = map(float, box)
    except (TypeError, ValueError):
        raise invalid_argument(f"a box must be (left, top, width, height), not {box!r:.60}") from None
    if not all(0 <= start < start + side <= _MAX_COORDINATE for start, side in ((left, width), (top, height))):
        raise invalid_argument(
            f"the box ({left:g}, {top:g}, {width:g}, {height:g}) must lie in the image: left, top, width and height are "
            "fractions from 0 to 1, not pixels; divide pixels by the image's width and height"
        )
    return pb.BoundingBox(left=left, top=top, width=width, height=height)


def extract_boxes(attributes: Any) -> list[pb.BoundingBox] | None:
    """Parses the `boxes` key of an attribute dict as bounding boxes.

    Returns None if the key is missing or holds something else, such as strings. Such a value is an ordinary attribute.
    """
    boxes: Any = attributes.get("boxes") if hasattr(attributes, "get") else None
    boxes = boxes.tolist() if hasattr(boxes, "tolist") else boxes
    if not isinstance(boxes, (list, tuple)) or any(isinstance(box, str) for box in boxes):
        return None
    return [box_to_proto(box) for box in boxes]


def stored_boxes(image: pb.Image) -> list[pb.BoundingBox]:
    """Returns the boxes that were supplied when the image was stored."""
    # Each box is stored as the string "left,top,width,height".
    encoded_boxes = image.file_attributes.get("boxes", pb.AttributeValue()).string_list_value.values
    return [pb.BoundingBox(**dict(zip(Box._fields, map(float, text.split(",")), strict=True))) for text in encoded_boxes]
