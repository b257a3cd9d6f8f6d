"""Creates the queries of a search."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from itertools import chain
from typing import Any, Literal, TypeAlias, TypedDict, TypeVar

from omma._boxes import to_box
from omma._filters import Filter, to_filter
from omma._pictures import Picture, to_content, to_embedding
from omma._proto import api_pb2 as pb
from omma._values import check_ids, check_names, check_number, check_text
from omma.errors import FILE_NOT_FOUND, InvalidArgumentError, invalid_argument
from omma.results import Hit, Image

# Weight of the images in `less`. The command line and the web page use the same.
_LESS_WEIGHT = -0.5
_MAX_QUERIES = 64
_MAX_BATCH_BYTES = 24 << 20
_TARGETS = ("picture", "embedding", "image_id", "text")

_Query = TypeVar("_Query", pb.Query, pb.EmbedInput)


Fields: TypeAlias = str | Iterable[str] | Mapping[str, float]
"""The fields that a search compares: a name, several names, or names with weights from 0.001 to 100. Several fields give one
ranking."""


class Term(TypedDict, total=False):
    """One term of a query: exactly one of `picture`, `embedding`, `image_id` and `text`, and optionally a weight and a
    box.
    """

    picture: Picture
    """A picture or an embedding."""
    embedding: Any
    """As many floats as the vector space has dimensions."""
    image_id: str
    """The id of a stored image."""
    text: str
    """Words, such as `a red bicycle`."""
    weight: float
    """-100 to 100, but not 0. A negative weight searches for the opposite. Default: 1."""
    box: Iterable[float] | None
    """Only this part of `picture` or `image_id`: (left, top, width, height) in fractions from 0 to 1."""


class Query(TypedDict, total=False):
    """A query of `search_many`: a dict with any of these fields. All have the meaning and defaults of the arguments of
    `search`.
    """

    picture: Picture
    embedding: Any
    image_id: str
    text: str
    box: Iterable[float] | None
    more: Iterable[str]
    less: Iterable[str]
    terms: Iterable[Term | Mapping[str, Any]]
    fields: Fields
    k: int
    filter: Filter
    min_score: float
    min_relevance: float
    group_by: str
    group_size: int
    collapse_duplicates: bool
    diversity: float
    include_hidden: bool
    without_regions: bool
    text_weight: float
    parse_dates: bool
    accuracy: float


def create_query(options: Mapping[str, Any], defaults: Mapping[str, Any] | None = None) -> pb.Query:
    """Creates a query from the fields of `Query`; None stands for a missing one. Raises InvalidArgumentError if a value is
    out of range, a field is unknown, or nothing is searched for.
    """
    options = {
        name: value for name, value in {**(defaults or {}), **_fields("a query", options)}.items() if value is not None
    }
    unknown = options.keys() - Query.__annotations__.keys()
    if unknown:
        known = ", ".join(Query.__annotations__)
        raise invalid_argument(f"a query has no field {', '.join(map(repr, sorted(unknown)))}; its fields are {known}")
    group_by = options.get("group_by")
    if options.get("group_size", 1) != 1 and not group_by:
        raise invalid_argument("group_size= needs group_by=, the name of an attribute")
    query = pb.Query(
        k=check_number("k", options.get("k", 10), 1000),
        min_score=options.get("min_score"),
        min_relevance=options.get("min_relevance"),
        filter=to_filter(options.get("filter")),
        group_by=pb.GroupBy(attribute=group_by, max_hits=check_number("group_size", options.get("group_size", 1), 1000))
        if group_by
        else None,
        collapse_duplicates=bool(options.get("collapse_duplicates")),
        diversity=options.get("diversity"),
        include_hidden=bool(options.get("include_hidden")),
        without_regions=bool(options.get("without_regions")),
        text_weight=options.get("text_weight"),
        parse_dates=bool(options.get("parse_dates")),
        accuracy=options.get("accuracy"),
        fields=_to_fields(options.get("fields", ())),
    )
    targets = [_to_target(part) for part in _collect_terms(options)]
    if not targets:
        raise invalid_argument("the query is empty: pass a picture, image_id=, text=, embedding=, more= or terms=")
    if len(targets) > 1 or targets[0].weight != 1:
        query.terms.extend(targets)
        return query
    if targets[0].HasField("box"):
        query.box.CopyFrom(targets[0].box)
    match targets[0].WhichOneof("target"):
        case "embedding":
            query.embedding.CopyFrom(targets[0].embedding)
        case str(name):
            setattr(query, name, getattr(targets[0], name))
    return query


def hit_contents(attributes: bool | str | Iterable[str], thumbnail: bool) -> dict[str, Any]:
    """Returns the fields of a request that say what its hits bring."""
    names = [] if isinstance(attributes, bool) else check_names("attributes=", attributes)
    return {"include_attributes": attributes is True, "attribute_names": names, "include_thumbnail": thumbnail}


def _to_fields(fields: Any) -> list[pb.WeightedField]:
    try:
        names = [fields] if isinstance(fields, str) else fields
        weights = fields if isinstance(fields, Mapping) else {}
        return [pb.WeightedField(name=name, weight=weights.get(name)) for name in names]
    except (TypeError, ValueError):
        examples = "'siglip2' or {'siglip2': 1, 'dinov2-small': 0.5}"
        raise invalid_argument(f"fields= must be like {examples}, not {fields!r:.60}") from None


def _fields(what: str, value: Any) -> Mapping[str, Any]:
    if not isinstance(value, Mapping):
        raise invalid_argument(f"{what} must be a dict, such as {{'picture': …}}, not {value!r:.60}")
    return value


def _collect_terms(options: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    more, less = check_ids(options.get("more", ())), check_ids(options.get("less", ()))
    given = {name: {name: options[name]} for name in _TARGETS if name in options}
    if "box" in options:
        if ("picture" in given) == ("image_id" in given):
            raise invalid_argument("box= needs either a picture or image_id=; each of terms= can have a box of its own")
        given["picture" if "picture" in given else "image_id"]["box"] = options["box"]
    more_parts, less_parts = (Term(image_id=i) for i in more), (Term(image_id=i, weight=_LESS_WEIGHT) for i in less)
    return [*given.values(), *more_parts, *less_parts, *options.get("terms", ())]


Order: TypeAlias = Literal["newest", "oldest", "shuffled"]
"""The order of images by the time when they were first stored, or by a hash of their ids."""


def image_order(order_by: str | None, order: Order | None) -> pb.ImageOrder | None:
    """Converts the arguments of `list`. Returns None for the order by id."""
    if order_by and order:
        raise invalid_argument("pass either order_by= or order=")
    if order not in (None, "newest", "oldest", "shuffled"):
        known = "'shuffled', 'newest' or 'oldest'"
        raise invalid_argument(f"order= must be {known}, not {order!r}; order_by= orders by an attribute")
    if order == "shuffled":
        return pb.ImageOrder(shuffled=True)
    if order:
        return pb.ImageOrder(by_create_time=True, descending=order == "newest")
    return pb.ImageOrder(attribute=order_by.lstrip("-"), descending=order_by.startswith("-")) if order_by else None


def _to_target(part: Mapping[str, Any]) -> pb.Term:
    values = dict(_fields("a term", part))
    weight, box = values.pop("weight", 1.0), values.pop("box", None)
    target = partial(pb.Term, weight=weight, box=None if box is None else to_box(box))
    if len(values) != 1 or not values.keys() <= {*_TARGETS}:
        raise invalid_argument(
            f"a term needs exactly one of {', '.join(_TARGETS)}; this one has {', '.join(part) or 'none'}"
        )
    [(name, value)] = values.items()
    if name == "image_id":
        return target(image_id=check_text("image_id=", value))
    if name == "text":
        return target(text=check_text("text=", value))
    if isinstance(value, (Hit, Image)):
        raise invalid_argument(f"this is a stored image; search for similar ones with image_id={value.id!r}")
    if name == "embedding":
        return target(embedding=to_embedding(value))
    try:
        content = to_content(value)
    except InvalidArgumentError as error:
        if error.reason == FILE_NOT_FOUND:
            error.advice = "to search by words use text=, and image_id= by the id of a stored image"
        raise
    return target(picture=content) if isinstance(content, bytes) else target(embedding=content)


def batches(queries: Iterable[_Query]) -> Iterator[list[_Query]]:
    """Splits queries into batches that fit into one call."""
    batch: list[_Query] = []
    size = 0
    for query in chain(queries, [None]):
        query_size = query.ByteSize() if query else 0
        if batch and (query is None or len(batch) == _MAX_QUERIES or size + query_size > _MAX_BATCH_BYTES):
            yield batch
            batch, size = [], 0
        if query:
            batch.append(query)
            size += query_size
