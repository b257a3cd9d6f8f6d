"""The dates, places, keywords, titles and captions that a running cluster reads, beside those of exiftool.

Usage: file_facts.py OMMA FOLDER, with OMMA_ENDPOINT set, and exiftool on PATH or its command in EXIFTOOL. Prints each difference.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter

# In the order in which they count.
TIMES = [
    *("EXIF:DateTimeOriginal", "XMP:DateTimeOriginal", "XMP:DateCreated", "Composite:DateTimeCreated", "IPTC:DateCreated"),
    *("EXIF:CreateDate", "XMP:CreateDate", "XMP:DateTimeDigitized", "IPTC:DigitalCreationDate"),
    *("MakerNotes:DateTimeOriginal", "QuickTime:CreationDate", "QuickTime:CreateDate"),
]
KEYWORDS = {"XMP:Subject": None, "IPTC:Keywords": None, "XMP:TagsList": "/", "XMP:HierarchicalSubject": "|", "XMP:LastKeywordXMP": "/"}
TITLES = ["XMP:Title", "IPTC:ObjectName", "EXIF:XPTitle"]
CAPTIONS = ["XMP:Description", "IPTC:Caption-Abstract", "EXIF:ImageDescription", "EXIF:XPComment"]


def output(*words: str) -> str:
    """Of a command that may fail for some files."""
    return subprocess.run(words, check=False, stdout=subprocess.PIPE, text=True).stdout


def time_of(text: object) -> str | None:
    """On the camera's clock, to the second."""
    numbers = [int(number) for number in re.findall(r"\d+", re.sub(r"(\.\d+)?([+-]\d\d:\d\d|Z)?$", "", str(text)))][:6]
    numbers += [0] * (6 - len(numbers))
    year, month, day, hour, minute, second = numbers
    return f"{year}-{month or 1:02}-{day or 1:02}T{hour % 24:02}:{minute:02}:{second:02}" if year else None


def rounded(*degrees: object) -> tuple | None:
    """A place, to about a metre. Cameras without a signal write zeros."""
    return tuple(round(one, 5) for one in degrees) if all(isinstance(one, int | float) for one in degrees) and any(degrees) else None


def of_exiftool(tags: dict) -> dict:
    """What its tags say."""
    keywords = set(str(tags.get("EXIF:XPKeywords", "")).split(";"))
    for tag, separator in KEYWORDS.items():
        items = tags.get(tag, [])
        for item in map(str, items if isinstance(items, list) else [items]):
            keywords.add(item.split(separator)[-1] if separator else item)
    places = (rounded(tags.get(f"{group}:GPSLatitude"), tags.get(f"{group}:GPSLongitude")) for group in ("Composite", "XMP"))
    first = [next(filter(None, (str(tags.get(tag, "")).strip() for tag in names)), None) for names in (TITLES, CAPTIONS)]
    taken = next(filter(None, (time_of(tags.get(tag, "")) for tag in TIMES)), None)
    words = sorted(filter(None, {keyword.strip() for keyword in keywords}))
    return {"taken": taken, "place": next(filter(None, places), None), "keywords": words, "title": first[0], "caption": first[1]}


def of_omma(file: dict) -> dict:
    """What the attributes of a file say. A date in a name is no metadata."""
    taken = file.get("taken", {}).get("time", "")[:19] if file.get("taken_source") != "guessed" else ""
    place = rounded(file.get("place.latitude"), file.get("place.longitude"))
    words = {name: file.get(name) for name in ("title", "caption")}
    return {"taken": taken or None, "place": place, "keywords": sorted(file.get("keywords", [])), **words}


def main() -> None:
    """Compares all files that Omma stores."""
    omma, folder, within = sys.argv[1], sys.argv[2], ["-c", "file-facts"]
    output(omma, "collection", "create", within[1], "--keep-gps")
    output(omma, "index", folder, *within)
    images = json.loads(output(omma, "list", *within, "-n", "0", "--json"))["images"]
    ours = {image["id"].removesuffix("#t=0.0"): of_omma(image["file_attributes"]) for image in images}
    output(omma, "collection", "delete", within[1])
    present, equal, files = Counter(), Counter(), 0
    for tags in json.loads(output(*shlex.split(os.environ.get("EXIFTOOL", "exiftool")), "-q", "-r", "-j", "-G", "-n", folder)):
        id = os.path.relpath(tags["SourceFile"], folder)
        files += id in ours
        for name, theirs in of_exiftool(tags).items() if id in ours else ():
            present[name] += bool(theirs or ours[id][name])
            equal[name] += bool(theirs) and theirs == ours[id][name]
            if theirs != ours[id][name]:
                print(f"{id}: {name}: Omma {ours[id][name]!r:.100}, exiftool {theirs!r:.100}")
    print(f"\nOf {files} files:", ", ".join(f"{name} is equal in {equal[name]} of {count}" for name, count in present.items()))


if __name__ == "__main__":
    main()
