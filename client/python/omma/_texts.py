"""The texts of images: what a search has found in them, and the lines that OCR has read."""

from __future__ import annotations

from dataclasses import dataclass

from omma._boxes import Box
from omma._proto import api_pb2 as pb


@dataclass(frozen=True)
class TextMatch:
    """The words of a query in one text of an image."""

    attribute: str
    """The name of the attribute or field; `id` for the image's id."""
    words: tuple[str, ...]
    """As they are written there."""
    fit: str
    """That of the word that fits least: `exact`, `prefix` or `typo`."""

    def __str__(self) -> str:
        return f"{self.attribute}: {' '.join(self.words)}"

    @staticmethod
    def _from_proto(match: pb.TextMatch) -> TextMatch:
        fits = {number: name.removeprefix("TEXT_MATCH_KIND_").lower() for name, number in pb.TextMatchKind.items()}
        return TextMatch(match.attribute, tuple(match.words), fits.get(match.fit, ""))


@dataclass(frozen=True)
class TextLine:
    """A line of text in a picture."""

    text: str
    box: Box

    @staticmethod
    def _from_proto(line: pb.TextLine) -> TextLine:
        return TextLine(line.text, Box(line.box.left, line.box.top, line.box.width, line.box.height))
