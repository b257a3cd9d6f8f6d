"""Keeps what takes long to prepare, so that the measurements need an idle machine only briefly."""

import contextlib
import hashlib
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from .report import log
from .settings import Settings


def cached_folder(settings: Settings, name: str, fill: Callable[[Path], None]) -> Path:
    """Returns a folder of the cache. If it does not exist yet, calls `fill` with an empty folder first."""
    # Nearly everything in the cache derives from the photos.
    listing = "\n".join(f"{photo.name} {photo.stat().st_size}" for photo in settings.photos)
    folder = settings.cache / f"photos-{hashlib.sha256(listing.encode()).hexdigest()[:8]}" / name
    if folder.exists():
        return folder

    log(f"preparing {folder}")
    partial = folder.with_name(f"{name}.partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir(parents=True)
    # Standard output is for the results, but some libraries print their progress there.
    with contextlib.redirect_stdout(sys.stderr):
        fill(partial)
    return partial.rename(folder)
