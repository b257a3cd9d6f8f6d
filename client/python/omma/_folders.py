"""Lists the pictures of a folder by the rules of `omma index`."""

from __future__ import annotations

import os
from collections import deque
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

# Extensions of the formats that Omma decodes, including raw formats of cameras.
_SUPPORTED = frozenset(
    (
        "jpg jpeg jpe jfif png gif webp bmp tif tiff heic heif hif avif avifs jxl dcm dicom pdf svg 3fr arw bay cr2 "
        "cr3 crw dcr dcs dng erf fff gpr iiq k25 kdc mef mos mrw nef nrw orf pef ptx raf rw2 rwl sr2 srf srw x3f"
    ).split()
)
UNSUPPORTED = frozenset("jp2 j2k jpf jpx psd psb xcf svgz tga exr ico".split())
# Folders of NAS, sync and system programs, in lower case.
_SERVICE_FOLDERS = (
    "@eadir|@recycle|@recently-snapshot|@tmp|#recycle|#snapshot|$recycle.bin|recycler|lost+found|system volume information|"
    "trashbox|files_trashbin|files_versions|network trash folder|temporary items|appdata_*|*.lrdata"
).split("|")


@dataclass
class Listing:
    """What a folder has. Paths are relative to it, with "/" between their parts."""

    pictures: list[str] = field(default_factory=list)
    unreadable: list[tuple[str, OSError]] = field(default_factory=list)
    """Folders that cannot be read."""
    skipped: int = 0
    """The number of files and folders that are left out."""


def list_folder(root: Path) -> Listing:
    """Skips hidden files, and folders of system programs. Follows links, but reads each folder only once, and none that
    contains `root`.
    """
    listing, root = Listing(), root.resolve()
    visited, waiting = set(root.parents), deque([("", root)])
    while waiting:
        within, folder = waiting.popleft()
        if folder.is_symlink():
            # Linked folders come last, so that links do not change the ids of files in the folder itself.
            waiting.append((within, folder.resolve()))
            continue
        if folder in visited:
            listing.skipped += 1
            continue
        visited.add(folder)
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError as error:
            listing.unreadable.append((within or ".", error))
            continue
        subfolders = []
        for entry in entries:
            name, path = within + entry.name, Path(entry.path)
            is_folder = os.path.isdir(path) if entry.is_symlink() else entry.is_dir()  # noqa: PTH112
            if entry.name.startswith(".") or (is_folder and _is_service_folder(path)):
                listing.skipped += 1
            elif is_folder:
                subfolders.append((f"{name}/", path))
            elif extension(name) in _SUPPORTED or extension(name) in UNSUPPORTED:
                listing.pictures.append(name)
            else:
                listing.skipped += 1
        waiting.extendleft(reversed(subfolders))
    listing.pictures.sort()
    return listing


def _is_service_folder(path: Path) -> bool:
    is_library = path.name == "resources" and path.parent.suffix == ".photoslibrary"
    return is_library or any(fnmatchcase(path.name.lower(), pattern) for pattern in _SERVICE_FOLDERS)


def extension(name: str) -> str:
    """Returns the extension of a file in lower case, without the dot."""
    return os.path.splitext(name)[1][1:].lower()  # noqa: PTH122
