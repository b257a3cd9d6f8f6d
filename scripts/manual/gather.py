"""Gathers the sources for mdBook in a folder: gather.py FOLDER.

The pages use relative links to files all over the repository, so that the links also work when browsing the
repository. The linked files are copied into the book.
"""

import os
import re
import shutil
import sys
from pathlib import Path

from pages import DOCS, LINK, ROOT, SUMMARY, chapters


def book_path(file: Path, folder: Path) -> Path:
    """Returns a repository file's path in the book. Source files get the suffix .txt, so that browsers show them."""
    if file.is_relative_to(DOCS):
        return folder / file.relative_to(DOCS)
    return folder / "repository" / f"{file.relative_to(ROOT)}{'' if file in chapters() else '.txt'}"


def copy(file: Path, folder: Path) -> Path:
    target = book_path(file, folder)
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists():
        shutil.copyfile(file, target)
    return target


def gather(page: Path, folder: Path) -> None:
    """Copies a page and the files that it links to."""
    target = copy(page, folder)

    def relink(match: re.Match[str]) -> str:
        file = (page.parent / match[0]).resolve()
        if not file.is_file():
            sys.exit(f"{page.relative_to(ROOT)} links to {match[0]}, which is not a file")
        return os.path.relpath(copy(file, folder), target.parent)

    target.write_text(LINK.sub(relink, page.read_text()))


if __name__ == "__main__":
    for page in [SUMMARY, *chapters()]:
        gather(page, Path(sys.argv[1]))
