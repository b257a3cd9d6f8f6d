"""Reads the pages of the manual, and writes pieces of Markdown."""

import re
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
SUMMARY = DOCS / "SUMMARY.md"
# The file that a link or a picture names, without its fragment.
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+(?=[)#])")
BLOCK = re.compile(r"^(?:<!-- test: ([^\n]+) -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Block(NamedTuple):
    """A block of code, with the directive of the comment before it: see directives.sh."""

    directive: str
    language: str
    code: str


def chapters():
    return [(DOCS / link).resolve() for link in LINK.findall(SUMMARY.read_text())]


def blocks(page):
    return [Block(*found) for found in BLOCK.findall(page.read_text())]


def prose(text):
    """Plain text as one line of Markdown, in which only `code` is markup."""
    escape = lambda found: found[1] or "\\" + found[0]
    return re.sub(r"(`[^`]*`)|[<*\[~]", escape, " ".join(text.split()))


def link(heading):
    return f"[{heading}](#{heading.lower().replace('.', '').replace(' ', '-')})"


def table(headings, rows):
    """A table without its empty columns."""
    columns = [(heading, "---", *cells) for heading, *cells in zip(headings, *rows) if any(cells)]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in zip(*columns))
