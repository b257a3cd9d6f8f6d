"""Creates and checks the collection that a migration writes to."""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any

from omma import Client
from omma._attribute_settings import attribute_settings_to_proto
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma.errors import NotFoundError, invalid_argument
from omma.migrate._vectors import VectorColumn
from omma.results import CollectionInfo

_ISO_DATE = re.compile(r"\d{4}-\d\d-\d\d($|[T ]\d\d:\d\d)")


def create_if_missing(client: Client, name: str, fields: Mapping[str, VectorColumn], timestamps: Iterable[str]) -> None:
    """Creates a collection with all its fields in one request, so that an interruption cannot leave it incomplete."""
    try:
        client.collection(name).info()
    except NotFoundError:
        request = pb.CreateCollectionRequest(
            collection=name,
            request_id=new_request_id(),
            **attribute_settings_to_proto(None, None, None, attribute_types=dict.fromkeys(timestamps, datetime)),
        )
        # `FIRST_FIELD` is empty, and sorts first. The vector spaces are the defaults of `collection` and `add_field`.
        for field, column in sorted(fields.items()):
            request.fields.add(name=field, vector_space=pb.VectorSpace(id=field or "custom", dimension=column.dimension))
        client._connection.call("CollectionService/CreateCollection", request, pb.CreateCollectionResponse)


def check_fields(info: CollectionInfo, fields: Mapping[str, VectorColumn]) -> None:
    """Raises InvalidArgumentError unless the collection has each field, with the dimension of its vectors."""
    advice = "migrate to a new collection, or choose the fields with --embedding FIELD=NAME, or embeddings= in Python"
    for name, column in fields.items():
        field = info.fields.get(name or info.embedding_field)
        if field is None:
            message = f"the collection {info.name} has no field for {column}; its fields are {', '.join(info.fields)}"
            raise invalid_argument(message, advice=advice)
        if field.dimension != column.dimension:
            message = f"{column} have {column.dimension} dimensions, but the field {field.name} has {field.dimension}"
            raise invalid_argument(message, advice=advice)


def check_timestamps(info: CollectionInfo, attributes: Iterable[str]) -> None:
    """Raises InvalidArgumentError unless the collection declares each attribute as a timestamp."""
    for name in attributes:
        if info.attribute_types.get(name) is not datetime:
            message = f"the existing collection {info.name} does not declare {name!r} as a timestamp"
            raise invalid_argument(message, advice="declare it with `omma collection update --attribute-types`")


def warn_about_date_strings(info: CollectionInfo, payloads: Iterable[Mapping[str, Any]]) -> None:
    """Warns about attributes that hold ISO 8601 dates, but have no declared type."""
    names = {name for payload in payloads for name in _find_date_strings(payload)} - info.attribute_types.keys()
    if names:
        message = (
            f"these attributes look like dates, but are stored as strings, which date filters do not match: "
            f"{', '.join(sorted(names))}; declare them as timestamps with `omma collection update --attribute-types`, "
            "and migrate again"
        )
        warnings.warn(message, stacklevel=3)


def _find_date_strings(values: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    for name, value in values.items():
        if isinstance(value, Mapping):
            yield from _find_date_strings(value, f"{prefix}{name}.")
        elif isinstance(value, str) and _ISO_DATE.match(value):
            yield prefix + name
