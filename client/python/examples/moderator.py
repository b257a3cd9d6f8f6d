"""Content moderation: checks uploads against a blocklist, even if they are cropped, mirrored or captioned.

Usage: python moderator.py FOLDER UPLOAD... FOLDER has the known images.
"""

import sys

import omma


def main(folder: str, *uploads: str) -> None:
    """Prints a verdict for each upload."""
    with omma.local("omma-data") as db:
        blocklist = db.collection("known", create=True)
        blocklist.ingest(folder)
        for upload in uploads:
            # Duplicate search compares the pixels, because a high similarity score alone does not prove a copy.
            copies = [copy for copy in blocklist.duplicates.search(upload) if copy.kind != "similar_shot"]
            print(f"{upload}: " + (f"blocked, {copies[0].kind} {copies[0].id}" if copies else "allowed"))


if __name__ == "__main__":
    main(*sys.argv[1:])
