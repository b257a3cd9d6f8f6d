"""Photo library: builds a varied album without duplicates from a few favorite photos.

Usage: python library.py FOLDER FAVORITE... The favorites are paths relative to the folder.
"""

import sys

import omma


def main(folder: str, *favorites: str) -> None:
    """Prints the twelve photos of the album."""
    with omma.local("omma-data") as db:
        photos = db.collection("library", create=True)
        photos.ingest(folder)
        photos.duplicates.find()
        print(photos.recommend(favorites, k=12, collapse_duplicates=True, diversity=0.5))


if __name__ == "__main__":
    main(*sys.argv[1:])
