"""Result types of duplicate detection.

Duplicates form groups. Each group has one representative image, with which all other members are compared.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

from omma._boxes import Box, box_from_proto
from omma._proto import api_pb2 as pb
from omma._tables import BASE_NAMESPACE, to_frame
from omma._values import Value, attributes_from_proto
from omma.errors import invalid_argument

if TYPE_CHECKING:
    import pandas

DuplicateKind: TypeAlias = Literal["identical", "same_image", "part_of", "similar_shot", "raw_pair"]
"""How two images are related. The first three kinds count as copies.

- `identical`: the files have the same bytes. For images that were stored without a file, the embeddings are equal.
- `same_image`: recompressed, resized, rotated, mirrored, converted to grayscale, or captioned.
- `part_of`: one is a crop of the other, or was pasted into it.
- `similar_shot`: the same scene at a slightly different time or angle, or the same layout with different content.
- `raw_pair`: a camera RAW file and an image developed from it. The two are never in the same group.
"""


def kind_to_proto(kind: DuplicateKind | None) -> str | None:
    """Raises InvalidArgumentError for an unknown kind."""
    if kind not in (None, *get_args(DuplicateKind)):
        raise invalid_argument(f"kind= must be one of {', '.join(get_args(DuplicateKind))}, not {kind!r:.60}")
    return f"DUPLICATE_KIND_{kind.upper()}" if kind else None


def _enum_name(enum: Any, prefix: str, number: int) -> Any:
    """Returns the lowercase name of an enum value, or `unspecified` for a value that only a newer server knows."""
    return enum.Name(number if number in enum.values() else 0).removeprefix(prefix).lower()


@dataclass(frozen=True)
class Relation:
    """How a stored image relates to another image."""

    kind: DuplicateKind
    is_whole: bool = False
    """For `part_of`: whether the stored image contains the other image, rather than being contained in it."""
    box: Box | None = None
    """For `part_of`: the position of the part within the whole image."""
    differences: tuple[str, ...] = ()
    """Any of `rotated`, `mirrored`, `grayscale`, `brightness`, `sharpness`, `overlay`, `colors`, `content` and
    `partial`. The last means that most of the picture is unchanged although content differs, as under a sticker.
    """
    is_edited: bool = False
    """Whether the image appears to be an edit of the other image, such as an added caption or border, blurring, or a
    loss of color or highlights.
    """
    transform: tuple[float, ...] = field(default=(), repr=False)
    """The affine transform (a, b, c, d, e, f) that maps the point (x, y) to (ax + cy + e, bx + dy + f) in the other
    image. Coordinates are fractions of width and height.
    """

    @property
    def is_copy(self) -> bool:
        """Whether the images are copies, rather than similar shots or a RAW pair."""
        return self.kind in ("identical", "same_image", "part_of")

    @staticmethod
    def _from_proto(relation: pb.Relation) -> Relation:
        return Relation(
            kind=_enum_name(pb.DuplicateKind, "DUPLICATE_KIND_", relation.kind),
            is_whole=relation.is_whole,
            box=box_from_proto(relation),
            differences=tuple(_enum_name(pb.Difference, "DIFFERENCE_", number) for number in relation.differences),
            is_edited=relation.is_edited,
            transform=tuple(relation.transform),
        )


@dataclass(frozen=True)
class Duplicate:
    """A stored image that is a copy or a similar shot of another image. See `Relation.is_copy`."""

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
    """A member of a duplicate group."""

    id: str
    relation: Relation | None
    """How it relates to the representative. None for the representative."""
    keep: bool
    """False if `verdict` (Omma's recommendation) is `redundant`, or if `decision` (the user's choice) is `hidden`."""
    reason: str | None
    """Why the preferred copy (see `preferred_id`) is better than this image, if known. Examples are `more_pixels`,
    `more_metadata` and `not_cropped`. `first_id` means that both are equally good, and the ID broke the tie.
    """
    decision: Literal["kept", "hidden"] | None
    """The user's choice, if any: keep the image, or hide it from searches. See `verdict` for Omma's recommendation."""
    identical_to: str | None = None
    """The ID of another member with the same bytes (never the representative). If set, `kind` refers to that member."""
    file_attributes: dict[str, Value] = field(default_factory=dict, repr=False)
    """The available file metadata among `width`, `height`, `bytes`, `format`, `page`, `taken`, `camera` and `folder`."""
    verdict: Literal["keep", "redundant", "review"] = "keep"
    """Omma's recommendation. An image is `redundant` if the kept copy has the same bytes or pixels, and all of its
    metadata. `review` marks a copy whose deletion may lose something. Verdicts describe the files as they were indexed.
    """
    preferred_id: str | None = None
    """The ID of the copy that is kept in preference to this image."""
    review_reason: str | None = None
    """Why the verdict is `review`: `edited`, `extra_data`, `ambiguous`, `fine_detail`, `same_file`, `last_copy` or
    `unknown_location`.
    """
    extras: tuple[str, ...] = ()
    """For the review reason `extra_data`: what this image has and the preferred copy lacks, such as `keywords`."""
    file_id: str | None = None
    """The ID of the video or document, if the member is a whole file. `id` is then the frame or page that shows it."""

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
            reason=_enum_name(pb.KeepReason, "KEEP_REASON_", image.reason) if image.reason else None,
            decision=_enum_name(pb.Decision, "DECISION_", image.decision) if image.decision else None,
            identical_to=image.identical_to or None,
            file_id=image.file_id or None,
            file_attributes=attributes_from_proto(image.file_attributes),
            verdict=_enum_name(pb.Verdict, "VERDICT_", image.verdict),
            preferred_id=image.preferred_id or None,
            review_reason=_enum_name(pb.ReviewReason, "REVIEW_REASON_", image.review_reason)
            if image.review_reason
            else None,
            extras=tuple(image.extras),
        )


@dataclass(frozen=True)
class DuplicateGroup:
    """A representative image with its copies and similar shots. An image belongs to at most one group."""

    id: str
    """The ID of the representative."""
    images: list[DuplicateImage]
    """The 2 to 1000 members. The representative comes first, then the others by kind and ID."""

    @property
    def kept(self) -> list[str]:
        """The IDs of the images to keep."""
        return [image.id for image in self.images if image.keep]

    @property
    def redundant(self) -> list[str]:
        """The IDs of the images whose kept copy had the same bytes or pixels, and all of their metadata, when the files
        were indexed. `omma duplicates clean` checks the files again, and moves the redundant ones to the trash.
        """
        return [image.id for image in self.images if image.verdict == "redundant"]

    @property
    def needs_review(self) -> list[str]:
        """The IDs of the copies that need a manual review, such as edited versions."""
        return [image.id for image in self.images if image.verdict == "review"]

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each image: see `Duplicates.to_pandas`."""
        return groups_to_frame([self])

    @staticmethod
    def _from_proto(group: pb.DuplicateGroup) -> DuplicateGroup:
        return DuplicateGroup(group.group_id, [DuplicateImage._from_proto(image) for image in group.images])


def groups_to_frame(groups: Iterable[DuplicateGroup]) -> pandas.DataFrame:
    """Returns a row for each image of these groups."""

    def row(group: DuplicateGroup, image: DuplicateImage) -> dict[str, Mapping[str, Any]]:
        # `relation` and `file_attributes` are cleared, because each of their entries gets a column of its own.
        cells = {"group": group.id, **vars(image), "relation": None, "file_attributes": None}
        return {BASE_NAMESPACE: cells | (vars(image.relation) if image.relation else {}), "file": image.file_attributes}

    required_columns = ["group", "id", "kind", "keep", "reason", "decision", "verdict"]
    return to_frame((row(group, image) for group in groups for image in group.images), required_columns)


@dataclass(frozen=True)
class DuplicateCount:
    """The number of duplicates of one `DuplicateKind`, summed over all groups. Representatives are not counted."""

    images: int = 0
    hidden: int = 0
    """How many of them are hidden."""


def counts_from_proto(response: pb.ListDuplicatesResponse) -> dict[DuplicateKind, DuplicateCount]:
    """Converts the counts, and adds zeros for the kinds that do not occur."""
    counts = {kind: DuplicateCount() for kind in get_args(DuplicateKind) if kind != "raw_pair"}
    for count in response.counts:
        counts[_enum_name(pb.DuplicateKind, "DUPLICATE_KIND_", count.kind)] = DuplicateCount(
            count.image_count, count.hidden_count
        )
    return counts
