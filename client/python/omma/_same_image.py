"""Decides whether an image that is about to be written is the one that is stored under its ID."""

from __future__ import annotations

import math
from collections.abc import Sequence

from blake3 import blake3

from omma._proto import api_pb2 as pb

# The server normalizes embeddings, and may round each value to 16 bits.
_ROUNDING_TOLERANCE = 1e-4


def has_same_file(image: pb.NewImage, stored: pb.Image) -> bool:
    """Whether `image` has the file from which `stored` was made."""
    return bool(image.content) and blake3(image.content).digest() == stored.content_digest


def has_same_embeddings(image: pb.NewImage, stored: pb.Image, embedding_field: str) -> bool:
    """Whether `image` has no file, and agrees with `stored` in all fields in which both have an embedding.

    There must be such a field. `embedding_field` is the field of an embedding without a field name.
    """
    embeddings = {name or embedding_field: embedding for name, embedding in image.embeddings.items()}
    if image.HasField("embedding"):
        embeddings[embedding_field] = image.embedding

    shared = [name for name in embeddings if name in stored.embeddings]
    is_same = all(_has_direction(embeddings[name].values, stored.embeddings[name].values) for name in shared)
    return not image.content and bool(shared) and is_same


def _has_direction(vector: Sequence[float], unit_vector: Sequence[float]) -> bool:
    norm = math.hypot(*vector)
    if len(vector) != len(unit_vector) or not norm:
        return False
    pairs = zip(vector, unit_vector, strict=True)
    return all(abs(value / norm - stored) <= _ROUNDING_TOLERANCE for value, stored in pairs)
