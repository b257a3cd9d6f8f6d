"""A moderator's list of known pictures: checks uploads against it, even if they are cropped, mirrored or captioned.

Usage: python moderator.py FOLDER UPLOAD... FOLDER has the known pictures.
"""

import sys

import omma


def main(folder: str, *uploads: str) -> None:
    """Prints a verdict for each upload."""
    with omma.local("omma-data") as db:
        known = db.collection("known", create=True)
        known.ingest(folder)
        for upload in uploads:
            # A high score is no proof, but a comparison of the pixels is. Nothing is stored.
            copies = [copy for copy in known.duplicates.search(upload) if copy.kind != "similar_shot"]
            print(f"{upload}: " + (f"hold back, {copies[0].kind} {copies[0].id}" if copies else "not known"))


if __name__ == "__main__":
    main(*sys.argv[1:])
