"""Gathers the sources for mdBook: gather.py DESCRIPTORS FOLDER.

DESCRIPTORS is a JSON file with the protobuf descriptors of the gRPC API, and FOLDER receives the book's sources.

The pages use relative links to files all over the repository, so that the links also work when browsing the
repository. The linked files are copied into the book.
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


def book_path(file, folder):
    """Returns the path of a repository file in the book. Source files get a .txt suffix, so that browsers display them.
    """
    if file.is_relative_to(DOCS):
        return folder / file.relative_to(DOCS)
    return folder / "repository" / f"{file.relative_to(ROOT)}{'' if file in chapters() else '.txt'}"


def copy(file, folder):
    target = book_path(file, folder)
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists():
        shutil.copyfile(file, target)
    return target


def gather(page, generated, folder):
    """Copies a page and the files that it links to. The `generated` paragraphs are appended to the page."""
    target = copy(page, folder)

    def relink(match):
        file = (page.parent / match[0]).resolve()
        if not file.is_file():
            sys.exit(f"{page.relative_to(ROOT)} links to {match[0]}, which is not a file")
        return os.path.relpath(copy(file, folder), target.parent)

    handwritten = page.read_text().partition(GENERATED)[0]
    target.write_text(LINK.sub(relink, handwritten) + "\n\n".join(generated) + "\n")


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
