"""Gathers the sources for mdBook: gather.py DESCRIPTORS FOLDER.

The pages link to files all over the repository, so that they can be read there, too. Those files are copied into the book.
"""

import json
import os
import shutil
import sys
from pathlib import Path

import reference_cli
import reference_grpc
import reference_rest
from pages import DOCS, LINK, ROOT, SUMMARY, chapters

GENERATED = "<!-- generated -->"


def place(file, folder):
    """Where a file of the repository is in the book. Source files become .txt, which browsers show."""
    if file.is_relative_to(DOCS):
        return folder / file.relative_to(DOCS)
    return folder / "repository" / f"{file.relative_to(ROOT)}{'' if file in chapters() else '.txt'}"


def copy(file, folder):
    target = place(file, folder)
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists():
        shutil.copyfile(file, target)
    return target


def gather(page, generated, folder):
    """Copies a page and all that it links to."""
    target = copy(page, folder)

    def relink(found):
        file = (page.parent / found[0]).resolve()
        if not file.is_file():
            sys.exit(f"{page.relative_to(ROOT)} links to {found[0]}, which is no file")
        return os.path.relpath(copy(file, folder), target.parent)

    written = page.read_text().partition(GENERATED)[0]
    target.write_text(LINK.sub(relink, written) + "\n\n".join(generated) + "\n")


def main(descriptors, folder):
    references = {
        DOCS / "reference/cli.md": reference_cli.paragraphs(),
        DOCS / "reference/rest.md": reference_rest.paragraphs(reference_rest.openapi()),
        DOCS / "reference/grpc.md": reference_grpc.paragraphs(json.loads(descriptors.read_text())),
        DOCS / "reference/python.md": ["**[Open the reference](../python/omma.html)**"],
    }
    for page in [SUMMARY, *chapters()]:
        gather(page, references.get(page, []), folder)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
