"""Helpers for parsing the manual's pages and generating Markdown."""

import functools
import re
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
SUMMARY = DOCS / "SUMMARY.md"
MARKER = "<!-- scripts/manual/generate writes the rest of this page. -->\n"
# Matches the relative path in a link or image, without the fragment.
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+(?=[)#])")
# Matches a fenced code block, and captures the three fields of `Block`.
BLOCK = re.compile(r"^(?:<!-- test: ([^\n]+) -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

JsonObject = dict[str, Any]


class Block(NamedTuple):
    """A code block, with the test directive from the preceding comment (see directives.sh)."""

    directive: str
    language: str
    code: str


def chapters() -> list[Path]:
    return [(DOCS / link).resolve() for link in LINK.findall(SUMMARY.read_text())]


def blocks(page: Path) -> list[Block]:
    return [Block(*match) for match in BLOCK.findall(page.read_text())]


def complete(page: Path, paragraphs: Iterable[str]) -> str:
    """Returns a page's text up to MARKER, followed by the paragraphs."""
    return (
        "\n\n".join(
            [page.read_text().partition(MARKER)[0] + MARKER.rstrip(), *filter(None, map(str.rstrip, paragraphs))]
        )
        + "\n"
    )


@functools.cache
def rust_sources() -> dict[str, str]:
    """Returns the text of each Rust file that is not a test, without its unit tests, by its path in the repository."""
    listing = subprocess.check_output(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.rs"], cwd=ROOT, text=True
    )
    paths = [
        path
        for path in listing.splitlines()
        if not re.search(r"(^|[/-])tests(/|\.rs)", path) and (ROOT / path).exists()
    ]
    return {path: (ROOT / path).read_text().partition("\nmod tests {")[0] for path in paths}


def prose(text: str) -> str:
    """Converts plain text to one line of Markdown, escaping everything except `code` spans."""
    # Group 1 matches a code span, which stays unchanged. Any other match is a special character.
    return re.sub(r"(`[^`]*`)|[<*\[~]", lambda match: match[1] or "\\" + match[0], " ".join(text.split()))


def link(heading: str) -> str:
    return f"[{heading}](#{heading.lower().replace('.', '').replace(' ', '-')})"


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Formats a Markdown table, omitting empty columns."""
    # Transpose the rows into columns to drop the empty ones, and then transpose them back into lines.
    columns = [(heading, "---", *cells) for heading, *cells in zip(headings, *rows, strict=True) if any(cells)]
    return "\n".join(
        "| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in zip(*columns, strict=True)
    )
