"""A photo library: picks an album that goes with some favourites, without duplicates and without twenty shots of one view.

Usage: python library.py FOLDER FAVOURITE... The favourites are paths below the folder.
"""

import sys

import omma


def main(folder: str, *favourites: str) -> None:
    """Prints the twelve photos of the album."""
    with omma.local("omma-data") as db:
        photos = db.collection("library", create=True)
        photos.ingest(folder)
        photos.duplicates.find()
        print(photos.recommend(favourites, k=12, collapse_duplicates=True, diversity=0.5))


if __name__ == "__main__":
    main(*sys.argv[1:])
