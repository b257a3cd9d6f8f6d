"""Converts rectangles in pictures."""

from __future__ import annotations

from typing import Any, NamedTuple

from omma._proto import api_pb2 as pb
from omma.errors import invalid_argument

# A box whose numbers were rounded may stick out a little. The server allows the same.
_MAX_END = 1.002


class Box(NamedTuple):
    """A rectangle in a picture, in fractions of its width and height from its top left corner: 0 to 1."""

    left: float
    top: float
    width: float
    height: float


def box_of(message: pb.Hit | pb.Relation | pb.Event) -> Box | None:
    """Returns the box of a message, if it has one."""
    box = message.box
    return Box(box.left, box.top, box.width, box.height) if message.HasField("box") else None


def to_box(box: Any) -> pb.BoundingBox:
    """Raises InvalidArgumentError unless these are four fractions that lie in the picture."""
    try:
        left, top, width, height = map(float, box)
    except (TypeError, ValueError):
        raise invalid_argument(f"a box must be (left, top, width, height), not {box!r:.60}") from None
    if not all(0 <= start < start + side <= _MAX_END for start, side in ((left, width), (top, height))):
        raise invalid_argument(
            f"the box ({left:g}, {top:g}, {width:g}, {height:g}) must lie in the picture: left, top, width and height are "
            "fractions from 0 to 1, not pixels; divide pixels by the picture's width and height"
        )
    return pb.BoundingBox(left=left, top=top, width=width, height=height)


def boxes_in(attributes: Any) -> list[pb.BoundingBox] | None:
    """Returns the boxes among the attributes of an image. None if `boxes` is missing, or is an ordinary attribute."""
    boxes: Any = attributes.get("boxes") if hasattr(attributes, "get") else None
    boxes = boxes.tolist() if hasattr(boxes, "tolist") else boxes
    if not isinstance(boxes, (list, tuple)) or any(isinstance(box, str) for box in boxes):
        return None
    return [to_box(box) for box in boxes]


def stored_boxes(image: pb.Image) -> list[pb.BoundingBox]:
    """Returns the boxes that were sent with the picture of an image."""
    texts = image.file_attributes.get("boxes", pb.AttributeValue()).string_list_value.values
    return [pb.BoundingBox(**dict(zip(Box._fields, map(float, text.split(",")), strict=True))) for text in texts]
