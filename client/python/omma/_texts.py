"""Result types for keyword matches and OCR."""

from __future__ import annotations

from dataclasses import dataclass

from omma._boxes import Box
from omma._proto import api_pb2 as pb


@dataclass(frozen=True)
class TextMatch:
    """The query words that matched in one attribute or field of an image."""

    attribute: str
    """The name of the attribute or field; `id` for the image's ID."""
    words: tuple[str, ...]
    """The matched words, as they are spelled in the attribute."""
    kind: str
    """The weakest kind of match among the words: `exact`, `variant` (same stem, or a synonym), `prefix` or `typo`."""

    def __str__(self) -> str:
        return f"{self.attribute}: {' '.join(self.words)}"

    @staticmethod
    def _from_proto(match: pb.TextMatch) -> TextMatch:
        kinds = {number: name.removeprefix("TEXT_MATCH_KIND_").lower() for name, number in pb.TextMatchKind.items()}
        return TextMatch(match.attribute, tuple(match.words), kinds.get(match.kind, ""))


@dataclass(frozen=True)
class TextLine:
    """A line of text in an image."""

    text: str
    box: Box

    @staticmethod
    def _from_proto(line: pb.TextLine) -> TextLine:
        return TextLine(line.text, Box(line.box.left, line.box.top, line.box.width, line.box.height))
