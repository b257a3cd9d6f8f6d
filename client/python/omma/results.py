"""The results of calls."""

from __future__ import annotations

import base64
import html
from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, SupportsIndex, TypeVar, overload

from omma._boxes import Box, box_of
from omma._evaluation import Evaluation
from omma._facets import Facet
from omma._info import CollectionInfo, Field, Job, Node, Quantization, Status
from omma._learned import Event, Learned, Method, Quality, Subscription
from omma._matrices import Classification, Embeddings
from omma._proto import api_pb2 as pb
from omma._relations import Duplicate, DuplicateCount, DuplicateGroup, DuplicateImage, DuplicateKind, Relation
from omma._reports import Effect, Failure, WriteResult, Report
from omma._tables import to_frame
from omma._texts import TextLine, TextMatch
from omma._values import Value, attributes_from_proto, to_datetime
from omma.errors import invalid_argument

if TYPE_CHECKING:
    from typing import Self

    import pandas

    from omma._thumbnails import Thumbnails

# What the API reference shows.
__all__ = [
    "Answers",
    "Box",
    "Classification",
    "CollectionInfo",
    "Duplicate",
    "DuplicateCount",
    "DuplicateGroup",
    "DuplicateImage",
    "DuplicateKind",
    "Effect",
    "Embeddings",
    "Evaluation",
    "Event",
    "Facet",
    "Failure",
    "Field",
    "Gallery",
    "Hit",
    "Hits",
    "Image",
    "Images",
    "Job",
    "Learned",
    "Method",
    "Node",
    "WriteResult",
    "Quality",
    "Quantization",
    "Relation",
    "Report",
    "Status",
    "Subscription",
    "TextLine",
    "TextMatch",
    "_Displayed",  # The reference links to it.
]

# Most pictures that a notebook displays for one result.
_MAX_DISPLAYED = 60


class _Displayed:
    """A record that fetches its thumbnail when a notebook displays it. That is no field, so `asdict` omits it."""

    _thumbnails: Thumbnails | None = None

    def _fetching(self, thumbnails: Thumbnails) -> Self:
        object.__setattr__(self, "_thumbnails", thumbnails)
        return self

    def _repr_html_(self: Any) -> str:
        return Gallery([self])._repr_html_()


@dataclass(frozen=True)
class Hit(_Displayed):
    """An image that a search found."""

    id: str
    score: float
    """Cosine similarity to the query, from -1 to 1. What is a good score depends on the model and the kind of query."""
    attributes: dict[str, Value]
    relevance: float | None = None
    """The score on a scale that is the same for all models and queries, from 0 to 1: images that match have 0.5 or more.
    None if the model is not calibrated, and for your own embeddings."""
    file_attributes: dict[str, Value] = field(default_factory=dict, repr=False)
    """See `Image.file_attributes`."""
    box: Box | None = None
    """The part of the image that has the score: a region, or a view of a long picture. None for the whole image."""
    verified: bool = False
    """Whether geometric verification has found the query's own picture in the image. `box` is then exactly where. Such
    hits come first."""
    seed_id: str = ""
    """For a recommendation: the id of the liked image that it is for."""
    fields: dict[str, Value] = field(default_factory=dict, repr=False)
    """See `Image.fields`."""
    scores: dict[str, float] = field(default_factory=dict, repr=False)
    """The cosine by each field that has scored the image, if the search has used several."""
    thumbnail: bytes | None = field(default=None, repr=False)
    """See `Image.thumbnail`."""
    matches: tuple[TextMatch, ...] = ()
    """Where its id, title, keywords or other texts have words of the query. They raise the score, also above 1."""

    def __getitem__(self, name: str) -> Value:
        """Returns an attribute: your own, or else a field's or the file's. Raises KeyError if the image does not have it."""
        return (self.file_attributes | self.fields | self.attributes)[name]

    def _row(self) -> dict[str, Mapping[str, Any]]:
        own = {"id": self.id, "score": self.score, "relevance": self.relevance, "seed_id": self.seed_id or None}
        place = {"box": self.box, "verified": self.verified if self.box else None, "thumbnail": self.thumbnail}
        own["matched"] = "; ".join(map(str, self.matches)) or None
        scores = {f"score_{name}": score for name, score in sorted(self.scores.items())}
        return {"": own | place | scores, "attribute": self.attributes, "field": self.fields, "file": self.file_attributes}

    @staticmethod
    def _from_proto(hit: pb.Hit) -> Hit:
        relevance = hit.relevance if hit.HasField("relevance") else None
        own, of_file = attributes_from_proto(hit.attributes), attributes_from_proto(hit.file_attributes)
        fields, scores = attributes_from_proto(hit.fields), dict(hit.scores)
        small, matches = hit.thumbnail or None, tuple(map(TextMatch._from_proto, hit.matches))
        place = box_of(hit), hit.verified
        return Hit(hit.id, hit.score, own, relevance, of_file, *place, hit.seed_id, fields, scores, small, matches)


@dataclass(frozen=True)
class Image(_Displayed):
    """A stored image. Omma does not keep the original picture."""

    id: str
    attributes: dict[str, Value]
    digest: bytes = field(repr=False)
    """BLAKE3-256 of the picture file; empty for embeddings."""
    thumbnail: bytes | None = field(default=None, repr=False)
    """The thumbnail, if it was requested and exists: a JPEG whose shorter side has at most 512 pixels."""
    created: datetime | None = field(default=None, repr=False)
    """When an image with this id was first stored."""
    etag: str = field(default="", repr=False)
    """Changes with the picture and the attributes. See `CollectionWrites.put_if`."""
    embeddings: dict[str, Sequence[float]] = field(default_factory=dict, repr=False)
    """By the names of their fields, if they were requested. Each is normalised to length 1."""
    needs_content: bool = field(default=False, repr=False)
    """Whether a model has not seen the image, and no thumbnail will do: put its picture again."""
    file_attributes: dict[str, Value] = field(default_factory=dict, repr=False)
    """What its file knows, such as `taken`, `camera`, `width`, `keywords`. Filters use each one that `attributes` lacks."""
    fields: dict[str, Value] = field(default_factory=dict, repr=False)
    """What Omma has computed: the values of all fields but vectors, such as `tags` and `map.x`. Filters know them."""
    lines: tuple[TextLine, ...] = field(default=(), repr=False)
    """What OCR has read in the picture."""

    @property
    def embedding(self) -> Sequence[float] | None:
        """The only one of `embeddings`; None if there is none. Raises InvalidArgumentError if there are several."""
        if len(self.embeddings) > 1:
            raise invalid_argument(
                f"the image has several embeddings: use embeddings[…] with {' or '.join(self.embeddings)}"
            )
        return next(iter(self.embeddings.values()), None)

    def __getitem__(self, name: str) -> Value:
        """Returns an attribute: your own, or else a field's or the file's. Raises KeyError if the image does not have it."""
        return (self.file_attributes | self.fields | self.attributes)[name]

    def _row(self) -> dict[str, Mapping[str, Any]]:
        import numpy as np

        own: dict[str, Any] = {"id": self.id, "thumbnail": self.thumbnail}
        own |= {f"embedding_{name}": np.asarray(values) for name, values in self.embeddings.items()}
        return {"": own, "attribute": self.attributes, "field": self.fields, "file": self.file_attributes}

    @staticmethod
    def _from_proto(image: pb.Image) -> Image:
        attributes = attributes_from_proto(image.attributes)
        created = to_datetime(image.create_time) if image.HasField("create_time") else None
        embeddings: dict[str, Sequence[float]] = {name: array("f", e.values) for name, e in sorted(image.embeddings.items())}
        digest, thumbnail = image.content_digest, image.thumbnail or None
        needs_content, of_file = image.needs_content, attributes_from_proto(image.file_attributes)
        fields, lines = attributes_from_proto(image.fields), tuple(map(TextLine._from_proto, image.lines))
        return Image(
            image.id, attributes, digest, thumbnail, created, image.etag, embeddings, needs_content, of_file, fields, lines
        )


_Record = TypeVar("_Record", bound=Hit | Image)


class Gallery(list[_Record]):
    """A list of hits or images. Notebooks display it as pictures."""

    def __init__(self, records: Iterable[_Record] = (), thumbnails: Thumbnails | None = None) -> None:
        super().__init__(records)
        if thumbnails:
            for record in self:
                record._fetching(thumbnails)

    @overload
    def __getitem__(self, index: SupportsIndex) -> _Record: ...
    @overload
    def __getitem__(self, index: slice) -> Self: ...
    def __getitem__(self, index: Any) -> Any:
        """Returns one record, or for a slice another gallery."""
        if not isinstance(index, slice):
            return super().__getitem__(index)
        part = type(self)(super().__getitem__(index))
        part.__dict__.update(self.__dict__)
        return part

    def copy(self) -> Self:
        """Returns another gallery with the same records."""
        return self[:]

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each record. Requires pandas.

        It has each of these columns for which some record has a value:

        - `id` and `thumbnail`;
        - of hits: `score`, `relevance`, `seed_id`, `box`, `verified`, `matched`, and `score_NAME` for several fields;
        - of images: `embedding`, or `embedding_NAME` for each of several fields;
        - the attributes, the computed fields, and the attributes of the files. One whose name is taken is in a column such
          as `attribute_id` or `file_width`.

        Only what Omma notes for its own use is left out: `digest`, `etag`, `created` and `needs_content`.
        """
        table = to_frame((record._row() for record in self), ["id", "score"] if isinstance(self, Hits) else ["id"])
        if any(_place(record) for record in self):
            table["verified"] = table["verified"].eq(True)
        embedded = {name for record in self if isinstance(record, Image) for name in record.embeddings}
        is_single = len(embedded) == 1 and "embedding" not in table
        return table.rename(columns={f"embedding_{embedded.pop()}": "embedding"}) if is_single else table

    def __repr__(self) -> str:
        """One line for each image, for terminals. Notebooks display pictures instead."""
        lines = [_line(record) for record in self[:_MAX_DISPLAYED]] or ["no images"]
        return "\n".join(lines + ([f"… and {len(self) - _MAX_DISPLAYED:,} more"] if len(self) > _MAX_DISPLAYED else []))

    def _repr_html_(self) -> str:
        displayed = self[:_MAX_DISPLAYED]
        # The records may be of several collections.
        missing = [(r._thumbnails, r.id) for r in displayed if r._thumbnails and not r.thumbnail]
        fetched: dict[Thumbnails | None, Mapping[str, bytes]] = {
            source: source.fetch([id for own, id in missing if own is source]) for source in dict(missing)
        }
        rest = f"<p>… and {len(self) - _MAX_DISPLAYED:,} more</p>" if len(self) > _MAX_DISPLAYED else ""
        cards = (
            "".join(_card(r, r.thumbnail or fetched.get(r._thumbnails, {}).get(r.id)) for r in displayed)
            or "<p>No images.</p>"
        )
        notes = "".join(f"<p>⚠ {html.escape(note)}</p>" for note in self._notes())
        return f'{notes}<div style="display:flex;flex-wrap:wrap;gap:12px">{cards}</div>{rest}'

    def _notes(self) -> list[str]:
        """What is missing in this result."""
        return []


def unknown_words_message(words: Iterable[str]) -> str:
    """Explains unexpected hits: a misspelled word is a common reason."""
    advice = "`omma model get siglip2` fetches a model that understands whole sentences, and add_model('siglip2') adds it"
    return f"the model does not know these words, and ignored them: {', '.join(words)}. {advice}"


def _relevance(record: object) -> list[str]:
    """The relevance of a hit for display; empty if it has none."""
    return [f"relevance {record.relevance:.2f}"] if isinstance(record, Hit) and record.relevance is not None else []


def _reason(record: object) -> list[str]:
    """The like that a hit is for, for display; empty if it is no recommendation."""
    return [f"because of {record.seed_id}"] if isinstance(record, Hit) and record.seed_id else []


def _place(record: object) -> list[str]:
    """The box of a hit for display; empty if it has none."""
    if not (isinstance(record, Hit) and record.box):
        return []
    return [f"{'exactly' if record.verified else 'around'} ({', '.join(f'{number:.2f}' for number in record.box)})"]


def _line(record: Hit | Image) -> str:
    score = f"{record.score:.3f}  " if isinstance(record, Hit) else ""
    details = [f"{name}={value}" for name, value in record.attributes.items()]
    return "  ".join([f"{score}{record.id}", *_relevance(record), *_reason(record), *_place(record), *details])


def _card(record: Hit | Image, thumbnail: bytes | None) -> str:
    title = html.escape(record.id)
    box = record.box if isinstance(record, Hit) else None
    # An outline needs an element that is just as large as the picture.
    style = "display:block;max-height:140px;max-width:260px" if box else "height:140px;max-width:260px;object-fit:contain"
    source = base64.b64encode(thumbnail or b"").decode()
    picture = f'<img alt="{title}" style="{style}" src="data:image/jpeg;base64,{source}">' if thumbnail else ""
    if picture and box:
        place = ";".join(f"{side}:{share:.1%}" for side, share in box._asdict().items())
        outline = f'<div style="position:absolute;{place};border-radius:3px;box-shadow:0 0 0 1px #fffc,0 0 0 2px #0005">'
        picture = f'<div style="position:relative;width:fit-content">{picture}{outline}</div></div>'
    details = [f"{record.score:.3f}", *_relevance(record), *_reason(record)] if isinstance(record, Hit) else []
    details += [f"{name}: {value}" for name, value in list(record.attributes.items())[:4]]
    text = html.escape(" · ".join(details))
    return f'<figure style="margin:0;max-width:260px">{picture}<figcaption><b>{title}</b><br>{text}</figcaption></figure>'


class Images(Gallery[Image]):
    """Stored images."""

    next_page: str = ""
    """For `Collection.page`: pass it to get the next page. Empty after the last one."""


class Hits(Gallery[Hit]):
    """The hits of a search, the verified ones first, by descending score and then by id, unless they are diverse or
    recommended.
    """

    unknown_words: tuple[str, ...] = ()
    """Words of the query that the model does not know. They were ignored."""
    date_filter: str = ""
    """The filter that `parse_dates=True` has made of a date in the query text, such as `text="dog 2019"`."""
    negated: str = ""
    """What follows "without" or "no" among the words. Models find just that, so give it a negative weight instead."""
    complete: bool = True
    """Whether all shard groups answered. Always True unless the search accepted partial answers."""
    seconds: float = 0.0
    """How long the server took, without the way to it."""
    fields: tuple[str, ...] = ()
    """The fields that were compared."""
    missing_counts: Mapping[str, int] = MappingProxyType({})
    """For each field that the search has used, the number of images that lack it, if any do. It could not find them by
    that."""
    next_page: str = ""
    """Pass it to `Collection.search` as `after` to get the next hits. Empty after the last ones."""

    def _notes(self) -> list[str]:
        unknown = [unknown_words_message(self.unknown_words)] if self.unknown_words else []
        unseen = [f"{name} has not seen {count:,} of the images yet" for name, count in sorted(self.missing_counts.items())]
        read = [f"the date among the words is the filter {self.date_filter}"] if self.date_filter else []
        read += [f"models ignore negations: give {self.negated!r} a negative weight instead"] if self.negated else []
        partial = [] if self.complete else ["some shard groups did not answer: images may be missing"]
        return unknown + read + unseen + partial

    @staticmethod
    def _from_proto(response: pb.SearchResponse, thumbnails: Thumbnails) -> Hits:
        hits = Hits(map(Hit._from_proto, response.hits), thumbnails)
        hits.unknown_words, hits.next_page = tuple(response.unknown_words), response.next_page_token
        hits.date_filter, hits.negated = response.reading.filter, response.reading.negated
        hits.fields, hits.missing_counts = tuple(response.fields), dict(response.missing_counts)
        hits.complete = response.coverage.total_groups == response.coverage.successful_groups
        hits.seconds = response.timings.total.seconds + response.timings.total.nanos / 1e9
        return hits


class Answers(list[Hits]):
    """The hits of each query of `Collection.search_many`."""

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each hit: its `query` from 0, its `rank` from 1, and all of `Gallery.to_pandas`."""
        rows = ((query, rank, hit._row()) for query, hits in enumerate(self) for rank, hit in enumerate(hits, 1))
        numbered = (row | {"": {"query": query, "rank": rank, **row[""]}} for query, rank, row in rows)
        return to_frame(numbered, ["query", "rank", "id", "score"])
