"""The settings and the values of the fields that describe a collection: tags, a map, outliers and doubtful labels."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from omma._proto import api_pb2 as pb
from omma._values import check_names, check_text, from_proto
from omma.errors import AlreadyExistsError, invalid_argument
from omma.results import Field

Words: TypeAlias = Iterable[str] | Mapping[str, Any]
"""Words, or a dict from words to their embeddings."""


def new_field(
    name: str, source: str, *, input: str = "", words: Words = (), labels: str = "", min_score: float | None = None
) -> pb.Field:
    """Converts the arguments of `add_field`."""
    field = pb.Field(name=check_text("the name", name), source=check_text("source=", source))
    field.input, field.label_attribute = check_text("input=", input), check_text("labels=", labels)
    field.words.extend(check_names("words=", words))
    if source != "tags" and (min_score is not None or isinstance(words, Mapping)):
        raise invalid_argument("only tags take min_score=, or words with their embeddings")
    if isinstance(words, Mapping):
        field.projection.weights, field.projection.match_threshold = _weights([*words.values()]), -1
    if min_score is not None:
        field.projection.match_threshold = min_score
    return field


def _weights(embeddings: list[Any]) -> bytes:
    """A center of zeros, and the embeddings with length 1, so that scores are cosines."""
    import numpy as np

    try:
        rows = np.array(embeddings, np.float32)
    except (TypeError, ValueError):
        rows = np.zeros(0, np.float32)
    if rows.ndim != 2 or not np.isfinite(rows).all() or not rows.any(axis=1).all():
        raise invalid_argument("a dict of words needs an embedding for each, all of one dimension: see embed_many(texts=…)")
    unit = rows / np.linalg.norm(rows, axis=1, keepdims=True)
    return np.vstack([np.zeros_like(rows[0]), unit]).astype("<f4").tobytes()


def check_is_meant(known: Field, wanted: pb.Field, any_words: bool) -> None:
    """Raises AlreadyExistsError unless the `known` field has all settings that are `wanted`."""
    # A map only keeps the words that name its clusters.
    chosen = {word if word in wanted.words else re.sub(r" \d+$", "", word) for word in known.words}
    has_words = chosen <= {*wanted.words, "cluster"} if known.source == "map" else known.words == tuple(wanted.words)
    min_score = wanted.projection.match_threshold if wanted.HasField("projection") else known.min_score
    same = {
        "source": known.source == wanted.source,
        "input": wanted.input in ("", known.input),
        "words": has_words or any_words or not wanted.words,
        "labels": known.labels == wanted.label_attribute,
        "min_score": math.isclose(min_score or 0, known.min_score or 0),
    }
    if other := next((name for name, is_same in same.items() if not is_same), None):
        message = f"the collection has a field {known.name} already, with {other}={getattr(known, other)!r:.200}"
        advice = f"pass another name=, or call drop_field({known.name!r}) first"
        raise AlreadyExistsError(message, code="ALREADY_EXISTS", reason="FIELD_EXISTS", advice=advice)


def row(image: pb.Image, columns: Mapping[str, str]) -> dict[str, Any]:
    """The id, and for each column the value that filters know by its name. Of a list that is the first text."""
    cells: dict[str, Any] = {"id": image.id}
    for column, name in columns.items():
        parts = (image.attributes, image.fields, image.file_attributes)
        value = next((from_proto(part[name]) for part in parts if name in part), None)
        cells[column] = next(iter(value), None) if isinstance(value, list) else value
    return cells
