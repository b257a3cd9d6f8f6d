"""Compares the dates, locations, keywords, titles and captions that a running cluster extracts with those of exiftool.

Usage: file_metadata.py OMMA FOLDER, with OMMA_ENDPOINT set, and exiftool on PATH or its command in EXIFTOOL. Prints
each difference.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter

# Tags in order of precedence.
TIME_TAGS = [
    *(
        "EXIF:DateTimeOriginal",
        "XMP:DateTimeOriginal",
        "XMP:DateCreated",
        "Composite:DateTimeCreated",
        "IPTC:DateCreated",
    ),
    *("EXIF:CreateDate", "XMP:CreateDate", "XMP:DateTimeDigitized", "IPTC:DigitalCreationDate"),
    *("MakerNotes:DateTimeOriginal", "QuickTime:CreationDate", "QuickTime:CreateDate"),
]
KEYWORD_TAGS = {
    "XMP:Subject": None,
    "IPTC:Keywords": None,
    "XMP:TagsList": "/",
    "XMP:HierarchicalSubject": "|",
    "XMP:LastKeywordXMP": "/",
}
TITLE_TAGS = ["XMP:Title", "IPTC:ObjectName", "EXIF:XPTitle"]
CAPTION_TAGS = ["XMP:Description", "IPTC:Caption-Abstract", "EXIF:ImageDescription", "EXIF:XPComment"]


def run(*command: str) -> str:
    """Returns a command's output. Ignores the exit status, because some files may fail."""
    return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout


def parse_time(text: object) -> str | None:
    """Converts an exiftool date to the camera's local time, in whole seconds."""
    numbers = [int(number) for number in re.findall(r"\d+", re.sub(r"(\.\d+)?([+-]\d\d:\d\d|Z)?$", "", str(text)))][:6]
    numbers += [0] * (6 - len(numbers))
    year, month, day, hour, minute, second = numbers
    return f"{year}-{month or 1:02}-{day or 1:02}T{hour % 24:02}:{minute:02}:{second:02}" if year else None


def round_location(*degrees: object) -> tuple | None:
    """Rounds coordinates to about a meter. Returns None for zeros, which cameras write if they have no GPS signal."""
    return (
        tuple(round(value, 5) for value in degrees)
        if all(isinstance(value, int | float) for value in degrees) and any(degrees)
        else None
    )


def parse_exiftool_tags(tags: dict) -> dict:
    """Converts exiftool's tags to the common format."""
    keywords = set(str(tags.get("EXIF:XPKeywords", "")).split(";"))
    for tag, separator in KEYWORD_TAGS.items():
        items = tags.get(tag, [])
        for item in map(str, items if isinstance(items, list) else [items]):
            keywords.add(item.split(separator)[-1] if separator else item)

    places = (
        round_location(tags.get(f"{group}:GPSLatitude"), tags.get(f"{group}:GPSLongitude"))
        for group in ("Composite", "XMP")
    )
    texts = [
        next(filter(None, (str(tags.get(tag, "")).strip() for tag in names)), None)
        for names in (TITLE_TAGS, CAPTION_TAGS)
    ]
    taken = next(filter(None, (parse_time(tags.get(tag, "")) for tag in TIME_TAGS)), None)
    words = sorted(filter(None, {keyword.strip() for keyword in keywords}))
    return {
        "taken": taken,
        "place": next(filter(None, places), None),
        "keywords": words,
        "title": texts[0],
        "caption": texts[1],
    }


def parse_omma_attributes(file: dict) -> dict:
    """Converts Omma's file metadata to the common format. Ignores dates that were guessed from file names."""
    taken = file.get("taken", {}).get("time", "")[:19] if file.get("taken_source") != "guessed" else ""
    place = round_location(file.get("place.latitude"), file.get("place.longitude"))
    words = {name: file.get(name) for name in ("title", "caption")}
    return {"taken": taken or None, "place": place, "keywords": sorted(file.get("keywords", [])), **words}


def main() -> None:
    """Compares all files that Omma stores."""
    omma = sys.argv[1]
    folder = sys.argv[2]
    collection_flag = ["-c", "file-facts"]
    run(omma, "collection", "create", "-c", collection_flag[1], "--keep-gps")
    run(omma, "index", folder, *collection_flag)
    images = json.loads(run(omma, "list", *collection_flag, "-n", "0", "--json"))["images"]
    omma_metadata = {
        image["id"].removesuffix("#t=0.0"): parse_omma_attributes(image["file_attributes"]) for image in images
    }
    run(omma, "collection", "delete", "--purge", "--yes", "-c", collection_flag[1])
    present = Counter()
    equal = Counter()
    file_count = 0

    for tags in json.loads(
        run(*shlex.split(os.environ.get("EXIFTOOL", "exiftool")), "-q", "-r", "-j", "-G", "-n", folder)
    ):
        id = os.path.relpath(tags["SourceFile"], folder)
        if id not in omma_metadata:
            continue

        file_count += 1
        for name, expected in parse_exiftool_tags(tags).items():
            present[name] += bool(expected or omma_metadata[id][name])
            equal[name] += bool(expected) and expected == omma_metadata[id][name]
            if expected != omma_metadata[id][name]:
                print(f"{id}: {name}: Omma {omma_metadata[id][name]!r:.100}, exiftool {expected!r:.100}")
    print(
        f"\nOf {file_count} files:",
        ", ".join(f"{name} is equal in {equal[name]} of {count}" for name, count in present.items()),
    )


if __name__ == "__main__":
    main()
