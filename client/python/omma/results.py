"""The results of calls."""

from __future__ import annotations

import base64
import html
from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Literal, SupportsIndex, TypeAlias, TypeVar, overload

from omma._boxes import Box, box_of
from omma._info import CollectionInfo, Field, Job, Node, Quantization, Status
from omma._learned import Event, Learned, Method, Quality, Subscription
from omma._proto import api_pb2 as pb
from omma._relations import Duplicate, DuplicateCount, DuplicateGroup, DuplicateImage, DuplicateKind, Relation
from omma._values import Value, attributes_from_proto, from_proto, to_datetime
from omma.errors import invalid_argument

if TYPE_CHECKING:
    from typing import Self

    import pandas

    from omma._thumbnails import Thumbnails

# What the API reference shows.
__all__ = [
    "Box",
    "CollectionInfo",
    "Duplicate",
    "DuplicateCount",
    "DuplicateGroup",
    "DuplicateImage",
    "DuplicateKind",
    "Effect",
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
    "PutResult",
    "Quality",
    "Quantization",
    "Relation",
    "Report",
    "Status",
    "Subscription",
]

Effect: TypeAlias = Literal["created", "replaced", "unchanged"]
"""The effect of a put. `unchanged` means that the same picture and attributes were already stored."""

EFFECTS: Mapping[int, Effect] = {
    pb.PUT_EFFECT_CREATED: "created",
    pb.PUT_EFFECT_REPLACED: "replaced",
    pb.PUT_EFFECT_UNCHANGED: "unchanged",
}

# Most pictures that a notebook displays for one result.
_MAX_DISPLAYED = 60


@dataclass(frozen=True)
class Hit:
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

    def __getitem__(self, name: str) -> Value:
        """Returns an attribute: your own, or else a field's or the file's. Raises KeyError if the image does not have it."""
        return (self.file_attributes | self.fields | self.attributes)[name]

    @staticmethod
    def _from_proto(hit: pb.Hit) -> Hit:
        relevance = hit.relevance if hit.HasField("relevance") else None
        own, of_file = attributes_from_proto(hit.attributes), attributes_from_proto(hit.file_attributes)
        fields, scores = attributes_from_proto(hit.fields), dict(hit.scores)
        return Hit(hit.id, hit.score, own, relevance, of_file, box_of(hit), hit.verified, hit.seed_id, fields, scores)


@dataclass(frozen=True)
class Image:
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
    needs_picture: bool = field(default=False, repr=False)
    """Whether a model has not seen the image, which has no thumbnail either: put its picture again."""
    file_attributes: dict[str, Value] = field(default_factory=dict, repr=False)
    """What its file knows, such as `taken`, `camera`, `width`, `keywords`. Filters use each one that `attributes` lacks."""
    fields: dict[str, Value] = field(default_factory=dict, repr=False)
    """What Omma has computed: the values of the fields of the kinds `number` and `keywords`. Filters know them, too."""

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

    @staticmethod
    def _from_proto(image: pb.Image) -> Image:
        attributes = attributes_from_proto(image.attributes)
        created = to_datetime(image.create_time) if image.HasField("create_time") else None
        embeddings: dict[str, Sequence[float]] = {name: array("f", e.values) for name, e in sorted(image.embeddings.items())}
        digest, thumbnail = image.content_digest, image.thumbnail or None
        needs_picture, of_file = image.needs_picture, attributes_from_proto(image.file_attributes)
        fields = attributes_from_proto(image.fields)
        return Image(
            image.id, attributes, digest, thumbnail, created, image.etag, embeddings, needs_picture, of_file, fields
        )


_Record = TypeVar("_Record", bound=Hit | Image)


class Gallery(list[_Record]):
    """A list of hits or images. Notebooks display it as pictures."""

    def __init__(self, records: Iterable[_Record] = (), thumbnails: Thumbnails | None = None) -> None:
        super().__init__(records)
        self._thumbnails = thumbnails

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
        """Returns a DataFrame with the columns `id`, `score` (for hits), `relevance`, `seed_id`, `box` and `verified` (if
        they have them), and one for each attribute. An attribute that is named like one of the first is in a column such as
        `attribute_id`. Requires pandas.
        """
        try:
            import pandas
        except ImportError as error:
            raise ImportError("to_pandas needs pandas: pip install 'omma[pandas]'") from error

        fields = ["id", "score"] if isinstance(self, Hits) else ["id"]
        fields += ["relevance"] if any(_relevance(record) for record in self) else []
        fields += ["seed_id"] if any(_reason(record) for record in self) else []
        fields += ["box", "verified"] if any(_place(record) for record in self) else []
        names = {name: name for record in self for name in record.attributes}
        for name in fields:
            if name in names:
                names[name] = f"attribute_{name}"
                while names[name] in names:
                    names[name] += "_"
        rows = [
            {name: getattr(record, name) for name in fields}
            | {names[name]: value for name, value in record.attributes.items()}
            for record in self
        ]
        # Without rows, the columns must exist all the same.
        return pandas.DataFrame(rows, columns=None if rows else fields)

    def __repr__(self) -> str:
        """One line for each image, for terminals. Notebooks display pictures instead."""
        lines = [_line(record) for record in self[:_MAX_DISPLAYED]] or ["no images"]
        return "\n".join(lines + ([f"… and {len(self) - _MAX_DISPLAYED:,} more"] if len(self) > _MAX_DISPLAYED else []))

    def _repr_html_(self) -> str:
        displayed = self[:_MAX_DISPLAYED]
        thumbnails = {r.id: r.thumbnail for r in displayed if isinstance(r, Image) and r.thumbnail}
        missing = [r.id for r in displayed if r.id not in thumbnails]
        if missing and self._thumbnails:
            thumbnails |= self._thumbnails.fetch(missing)
        rest = f"<p>… and {len(self) - _MAX_DISPLAYED:,} more</p>" if len(self) > _MAX_DISPLAYED else ""
        cards = "".join(_card(r, thumbnails.get(r.id)) for r in displayed) or "<p>No images.</p>"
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
    complete: bool = True
    """Whether all shard groups answered. Always True unless the search accepted partial answers."""
    seconds: float = 0.0
    """How long the server took, without the way to it."""
    fields: tuple[str, ...] = ()
    """The fields that were compared."""
    missing_counts: Mapping[str, int] = MappingProxyType({})
    """For each field that the search has used, the number of images that lack it, if any do. It could not find them by
    that."""

    def _notes(self) -> list[str]:
        unknown = [unknown_words_message(self.unknown_words)] if self.unknown_words else []
        unseen = [f"{name} has not seen {count:,} of the images yet" for name, count in sorted(self.missing_counts.items())]
        return unknown + unseen + ([] if self.complete else ["some shard groups did not answer: images may be missing"])

    @staticmethod
    def _from_proto(response: pb.SearchResponse, thumbnails: Thumbnails) -> Hits:
        hits = Hits(map(Hit._from_proto, response.hits), thumbnails)
        hits.unknown_words = tuple(response.unknown_words)
        hits.fields, hits.missing_counts = tuple(response.fields), dict(response.missing_counts)
        hits.complete = response.coverage.groups_asked == response.coverage.groups_answered
        hits.seconds = response.timings.total.seconds + response.timings.total.nanos / 1e9
        return hits


class Facet(list[tuple[Value, int]]):
    """The values of an attribute with their number of images, the most frequent first."""

    truncated: bool = False
    """Whether the attribute has more values."""

    @staticmethod
    def _from_proto(counts: pb.AttributeCounts) -> Facet:
        facet = Facet((from_proto(count.value), count.image_count) for count in counts.values)
        facet.truncated = counts.truncated
        return facet


@dataclass(frozen=True)
class PutResult:
    """The outcome of a put with `find_duplicates=True`."""

    effect: Effect
    duplicates: list[Duplicate]
    """See `Duplicates.search`. Images that are stored at the same time do not find each other."""

    @staticmethod
    def _from_proto(result: pb.PutResult) -> PutResult:
        return PutResult(EFFECTS[result.effect], [Duplicate._from_proto(copy) for copy in result.duplicates])


@dataclass(frozen=True)
class Failure:
    """An image that an ingest could not store."""

    id: str
    reason: str
    """A stable identifier, such as `INVALID_PICTURE`: see `omma.errors`."""
    message: str
    """What went wrong, and what to do."""

    def __str__(self) -> str:
        printable = "".join(letter if letter.isprintable() else "\N{REPLACEMENT CHARACTER}" for letter in self.id)
        return f"{printable}: {self.message} [{self.reason}]"


@dataclass
class Report:
    """The outcome of an ingest."""

    created: int = 0
    replaced: int = 0
    """Images whose picture or attributes changed."""
    unchanged: int = 0
    """Images that were already stored."""
    failed: list[Failure] = field(default_factory=list)
    """Images that could not be stored."""
    skipped: int = 0
    """Files of a folder that are hidden, or not pictures."""
    seconds: float = 0.0
    duplicates: dict[str, list[Duplicate]] = field(default_factory=dict)
    """With `find_duplicates=True`: the images that have copies or other shots, by their ids. See `PutResult.duplicates`."""

    @property
    def processed(self) -> int:
        """Number of images that were stored, unchanged or failed."""
        return self.created + self.replaced + self.unchanged + len(self.failed)

    def __repr__(self) -> str:
        counts = (
            f"{self.created:,} new, {self.replaced:,} replaced, {self.unchanged:,} unchanged, {len(self.failed):,} failed"
        )
        if self.duplicates:
            counts += f", {len(self.duplicates):,} with copies or other shots"
        if self.skipped:
            counts += f", {self.skipped:,} other files skipped"
        failures = "".join(f"\n  {failure}" for failure in self.failed[:10])
        rest = f"\n  … and {len(self.failed) - 10:,} more in .failed" if len(self.failed) > 10 else ""
        rate = self.processed / self.seconds if self.seconds else 0
        return f"{counts} in {self.seconds:.1f} s ({rate:.0f}/s){failures}{rest}"
