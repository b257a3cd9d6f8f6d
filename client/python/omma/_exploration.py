"""Settings and values of the dataset exploration fields: tags, the embedding map, outliers and mislabeled images."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from omma._proto import api_pb2 as pb
from omma._values import check_names, check_string, from_proto
from omma.errors import AlreadyExistsError, invalid_argument
from omma.results import Field

Tags: TypeAlias = Iterable[str] | Mapping[str, Any]
"""Tag names, or a dict from tag names to their embeddings."""


def new_field(
    name: str,
    source: str,
    *,
    input: str = "",
    tags: Tags = (),
    cluster_names: Iterable[str] = (),
    labels: str = "",
    min_score: float | None = None,
) -> pb.Field:
    """Converts the arguments of `add_field`."""
    field = pb.Field(name=check_string("the name", name), source=check_string("source=", source))
    field.input = check_string("input=", input)
    tag_names = check_names("tags=", tags)
    if source != "tags" and (min_score is not None or tag_names or isinstance(cluster_names, Mapping)):
        raise invalid_argument("only tags take tags=, min_score=, or names with embeddings")

    if check_string("labels=", labels):
        field.mislabeled.label_attribute = labels
    if candidates := check_names("cluster_names=", cluster_names):
        field.map.cluster_names.extend(candidates)
    if tag_names:
        field.tags.names.extend(tag_names)
    if isinstance(tags, Mapping):
        field.tags.embeddings.data = _pack_weights([*tags.values()])
        field.tags.min_score = -1
    if min_score is not None:
        field.tags.min_score = min_score
    return field


def _pack_weights(embeddings: list[Any]) -> bytes:
    """Serializes a zero center followed by the normalized embeddings, so that tag scores are cosine similarities."""
    import numpy as np

    try:
        rows = np.array(embeddings, np.float32)
    except (TypeError, ValueError):
        rows = np.zeros(0, np.float32)
    if rows.ndim != 2 or not np.isfinite(rows).all() or not rows.any(axis=1).all():
        raise invalid_argument("a dict of tags needs an embedding for each, all of one dimension: see embed_many(texts=…)")

    normalized = rows / np.linalg.norm(rows, axis=1, keepdims=True)
    return np.vstack([np.zeros_like(rows[0]), normalized]).astype("<f4").tobytes()


def check_settings_match(existing: Field, requested: pb.Field, ignore_cluster_names: bool) -> None:
    """Raises AlreadyExistsError unless the existing field has all requested settings."""
    # A map only stores the candidates that it used, and appends a number to repeated names.
    candidates = requested.map.cluster_names
    used_names = {name if name in candidates else re.sub(r" \d+$", "", name) for name in existing.cluster_names}
    min_score = requested.tags.min_score if requested.tags.HasField("min_score") else existing.min_score
    matches = {
        "source": existing.source == requested.source,
        "input": requested.input in ("", existing.input),
        "tags": not requested.tags.names or existing.tags == tuple(requested.tags.names),
        "cluster_names": ignore_cluster_names or not candidates or used_names <= {*candidates, "cluster"},
        "labels": existing.labels == requested.mislabeled.label_attribute,
        "min_score": math.isclose(min_score or 0, existing.min_score or 0),
    }
    if mismatch := next((name for name, is_same in matches.items() if not is_same), None):
        message = f"the collection has a field {existing.name} already, with {mismatch}={getattr(existing, mismatch)!r:.200}"
        advice = f"pass another name=, or call drop_field({existing.name!r}) first"
        raise AlreadyExistsError(message, code="ALREADY_EXISTS", reason="FIELD_EXISTS", advice=advice)


def to_row(image: pb.Image, columns: Mapping[str, str]) -> dict[str, Any]:
    """Returns a table row. `columns` maps column names to attribute or field names. Lists yield their first element."""
    cells: dict[str, Any] = {"id": image.id}
    for column, name in columns.items():
        parts = (image.attributes, image.fields, image.file_attributes)
        value = next((from_proto(part[name]) for part in parts if name in part), None)
        cells[column] = next(iter(value), None) if isinstance(value, list) else value
    return cells
