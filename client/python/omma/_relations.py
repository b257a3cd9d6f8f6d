"""The results of calls about duplicates and copies."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

from omma._boxes import Box, box_of
from omma._proto import api_pb2 as pb
from omma._tables import to_frame
from omma._values import Value, attributes_from_proto
from omma.errors import invalid_argument

if TYPE_CHECKING:
    import pandas

DuplicateKind: TypeAlias = Literal["identical", "same_image", "part_of", "similar_shot", "raw_pair"]
"""What two pictures are to each other. The first three are copies.

- `identical`: the same bytes; without pictures, the same embedding.
- `same_image`: recompressed, resized, turned, mirrored, grey, or with a caption.
- `part_of`: one is a crop of the other, or was pasted into it.
- `similar_shot`: the same scene a moment later or a step aside, or the same layout with other content.
- `raw_pair`: a camera's raw file, and a picture that was made of it. They are never in one group."""


def kind_to_proto(kind: DuplicateKind | None) -> str | None:
    """Raises InvalidArgumentError for an unknown kind."""
    if kind not in (None, *get_args(DuplicateKind)):
        raise invalid_argument(f"kind= must be one of {', '.join(get_args(DuplicateKind))}, not {kind!r:.60}")
    return f"DUPLICATE_KIND_{kind.upper()}" if kind else None


def _name(enum: Any, prefix: str, number: int) -> Any:
    """The name of a value in lower case. A newer server may have more values."""
    return enum.Name(number if number in enum.values() else 0).removeprefix(prefix).lower()


@dataclass(frozen=True)
class Relation:
    """How a stored image relates to another picture."""

    kind: DuplicateKind
    is_whole: bool = False
    """With `part_of`: whether the image is the whole, and the other picture is the part."""
    box: Box | None = None
    """With `part_of`: where the part lies in the whole."""
    differences: tuple[str, ...] = ()
    """Any of `turned`, `mirrored`, `grey`, `brightness`, `sharpness`, `overlay`, `colors` and `content`."""
    is_edited: bool = False
    """Whether the image shows that it was made of the other: by a caption, a border, blur, or lost colors or highlights."""
    transform: tuple[float, ...] = field(default=(), repr=False)
    """Six numbers a to f: the place (x, y) of the image is (ax + cy + e, bx + dy + f) in the other picture, in fractions of
    their widths and heights."""

    @property
    def is_copy(self) -> bool:
        """False for another shot, and for a raw file and its JPEG."""
        return self.kind in ("identical", "same_image", "part_of")

    @staticmethod
    def _from_proto(relation: pb.Relation) -> Relation:
        return Relation(
            kind=_name(pb.DuplicateKind, "DUPLICATE_KIND_", relation.kind),
            is_whole=relation.is_whole,
            box=box_of(relation),
            differences=tuple(_name(pb.Difference, "DIFFERENCE_", number) for number in relation.differences),
            is_edited=relation.is_edited,
            transform=tuple(relation.transform),
        )


@dataclass(frozen=True)
class Duplicate:
    """A stored image that shows what another picture shows. It may be another shot: see `Relation.is_copy`."""

    id: str
    relation: Relation
    score: float
    """See `Hit.score`."""

    @property
    def kind(self) -> DuplicateKind:
        """Short for `relation.kind`."""
        return self.relation.kind

    @staticmethod
    def _from_proto(copy: pb.Duplicate) -> Duplicate:
        return Duplicate(copy.id, Relation._from_proto(copy.relation), copy.score)


@dataclass(frozen=True)
class DuplicateImage:
    """An image of a group."""

    id: str
    relation: Relation | None
    """How it relates to the representative. None for the representative."""
    keep: bool
    """False if it is spare, or if somebody has hidden it."""
    reason: str | None
    """Why the image `kept_id` is preferred, if there is a clear reason: `more_pixels`, `more_metadata`, `not_cropped`,
    `first_id` if they are equally good, and others."""
    decision: Literal["kept", "hidden"] | None
    """What somebody has decided."""
    identical_to: str | None = None
    """Another image of the group, but not the representative, with the same bytes. The kind is then `identical`."""
    file_attributes: dict[str, Value] = field(default_factory=dict, repr=False)
    """Those of `width`, `height`, `bytes`, `format`, `page`, `taken`, `camera` and `folder` that its file knows."""
    verdict: Literal["keep", "spare", "look"] = "keep"
    """`spare`: nothing is lost with it. `look`: it is a copy, but something may be."""
    kept_id: str | None = None
    """The image that the verdict compares it with, which stays."""
    doubt: str | None = None
    """With `look`: `edited`, `has_more`, `even`, `fine_detail`, `same_file` or `last_copy`."""
    extras: tuple[str, ...] = ()
    """With `has_more`: what the kept image lacks, such as `pixels` or `keywords`."""

    @property
    def kind(self) -> DuplicateKind | None:
        """Short for `relation.kind`. None for the representative."""
        return self.relation.kind if self.relation else None

    @staticmethod
    def _from_proto(image: pb.DuplicateImage) -> DuplicateImage:
        return DuplicateImage(
            id=image.id,
            relation=Relation._from_proto(image.relation) if image.HasField("relation") else None,
            keep=image.keep,
            reason=_name(pb.KeepReason, "KEEP_REASON_", image.reason) if image.reason else None,
            decision=_name(pb.Decision, "DECISION_", image.decision) if image.decision else None,
            identical_to=image.identical_to or None,
            file_attributes=attributes_from_proto(image.file_attributes),
            verdict=_name(pb.Verdict, "VERDICT_", image.verdict),
            kept_id=image.kept_id or None,
            doubt=_name(pb.ReviewReason, "REVIEW_REASON_", image.doubt) if image.doubt else None,
            extras=tuple(image.extras),
        )


@dataclass(frozen=True)
class DuplicateGroup:
    """Images that are copies or other shots of one of them, the representative. An image is in one group at most."""

    id: str
    """The id of the representative."""
    images: list[DuplicateImage]
    """2 to 1000. The representative comes first, then the others by kind and id."""

    @property
    def kept(self) -> list[str]:
        """The ids of the images to keep."""
        return [image.id for image in self.images if image.keep]

    @property
    def spare(self) -> list[str]:
        """The ids of the images with which nothing is lost. `omma duplicates free` moves their files away."""
        return [image.id for image in self.images if image.verdict == "spare"]

    @property
    def to_look_at(self) -> list[str]:
        """The ids of the copies that are not spare, such as edits."""
        return [image.id for image in self.images if image.verdict == "look"]

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each image: see `Duplicates.to_pandas`."""
        return groups_to_frame([self])

    @staticmethod
    def _from_proto(group: pb.DuplicateGroup) -> DuplicateGroup:
        return DuplicateGroup(group.group_id, [DuplicateImage._from_proto(image) for image in group.images])


def groups_to_frame(groups: Iterable[DuplicateGroup]) -> pandas.DataFrame:
    """Returns a row for each image of these groups."""

    def row(group: DuplicateGroup, image: DuplicateImage) -> dict[str, Mapping[str, Any]]:
        own = {"group": group.id, **vars(image), "relation": None, "file_attributes": None}
        return {"": own | (vars(image.relation) if image.relation else {}), "file": image.file_attributes}

    always = ["group", "id", "kind", "keep", "reason", "decision", "verdict"]
    return to_frame((row(group, image) for group in groups for image in group.images), always)


@dataclass(frozen=True)
class DuplicateCount:
    """The images of one kind in all groups, without the representatives."""

    images: int = 0
    hidden: int = 0
    """How many of them are hidden."""


def counts_from_proto(response: pb.ListDuplicatesResponse) -> dict[DuplicateKind, DuplicateCount]:
    """Has every kind that a group can have, so that no lookup fails."""
    counts = {kind: DuplicateCount() for kind in get_args(DuplicateKind) if kind != "raw_pair"}
    for count in response.counts:
        counts[_name(pb.DuplicateKind, "DUPLICATE_KIND_", count.kind)] = DuplicateCount(
            count.image_count, count.hidden_count
        )
    return counts
