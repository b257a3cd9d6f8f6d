"""Medical scans: finds earlier DICOM studies that resemble a new scan. This is not a diagnostic tool.

Usage: python scans.py FOLDER SCAN. FOLDER has a subfolder of .dcm files for each study.
"""

import sys

import omma


def main(folder: str, scan: str) -> None:
    """Prints the three nearest studies."""
    with omma.local("omma-data") as db:
        archive = db.collection("scans", create=True)
        archive.ingest(folder, attributes=lambda id: {"study": id.partition("/")[0]})
        for hit in archive.search(scan, k=3, group_by="study"):
            print(f"{hit['study']}: {hit.id} ({hit.score:.2f})")


if __name__ == "__main__":
    main(*sys.argv[1:])
