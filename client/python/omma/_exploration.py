"""Settings and values of the computed fields for exploring a dataset: tags, a 2D map, outliers and mislabeled images."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any

from omma._proto import api_pb2 as pb
from omma._values import check_string, to_string_list, value_from_proto
from omma.errors import AlreadyExistsError, invalid_argument
from omma.results import Field


def new_field(
    name: str,
    source: str,
    *,
    input: str = "",
    tags: pb.TagSettings | None = None,
    cluster_names: Iterable[str] = (),
    labels: str = "",
    min_score: float | None = None,
) -> pb.Field:
    """Builds a field definition from the arguments of `add_field`. `source` names the algorithm that computes it."""
    field = pb.Field(name=check_string("the name", name), source=check_string("source=", source), tags=tags)
    field.input = check_string("input=", input)
    if source != "tags" and (min_score is not None or tags is not None or isinstance(cluster_names, Mapping)):
        raise invalid_argument("tags=, min_score= and a dict of embeddings are only valid for a field with source='tags'")

    if check_string("labels=", labels):
        field.mislabeled.label_attribute = labels
    if candidates := to_string_list("cluster_names=", cluster_names):
        field.map.cluster_names.extend(candidates)
    if min_score is not None:
        field.tags.min_score = min_score
    return field


def check_settings_match(existing: Field, requested: pb.Field, ignore_cluster_names: bool) -> None:
    """Raises AlreadyExistsError unless the existing field has all requested settings."""
    # The server picks the cluster names of a 2D map from the requested candidates, and stores only the names it picked.
    # A repeated name gets a numeric suffix, as in "dog 2". A mixed cluster has two names, as in "cat / dog".
    # The fallback name is "cluster".
    candidates = requested.map.cluster_names
    stems = {name if name in candidates else re.sub(r" \d+$", "", name) for name in existing.cluster_names}
    used_names = {name for stem in stems for name in ([stem] if stem in candidates else stem.split(" / "))}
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


def image_to_row(image: pb.Image, columns: Mapping[str, str]) -> dict[str, Any]:
    """Returns a table row. `columns` maps column names to attribute or field names. Lists yield their first element."""
    cells: dict[str, Any] = {"id": image.id}
    for column, name in columns.items():
        value_maps = (image.attributes, image.fields, image.file_attributes)
        value = next((value_from_proto(values[name]) for values in value_maps if name in values), None)
        cells[column] = next(iter(value), None) if isinstance(value, list) else value
    return cells
