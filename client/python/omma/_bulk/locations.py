"""Resolves local paths and bucket URLs to pyarrow file systems."""

from __future__ import annotations

import os
from functools import lru_cache
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from omma._bulk.libraries import fs, pa
from omma.errors import invalid_argument

# The checkpoint in the folder of an unfinished export. Parquet readers ignore names that begin with an underscore.
EXPORT_CHECKPOINT = "_omma_checkpoint.json"


def resolve(location: str | os.PathLike[str]) -> tuple[Any, str]:
    """Returns the file system of a path or URL, and the path within it. Raises InvalidArgumentError for a bad URL."""
    if not (isinstance(location, str) and "://" in location):
        return fs.LocalFileSystem(), str(Path(location).expanduser().absolute())

    url = urlsplit(location, allow_fragments=False)
    try:
        filesystem, root = _open_bucket(f"{url.scheme}://{url.netloc}/" + (f"?{url.query}" if url.query else ""))
    except (OSError, pa.ArrowException) as error:
        raise invalid_argument(f"cannot open {url.scheme}://{url.hostname}: {error}") from None
    return filesystem, root.rstrip("/") + url.path.rstrip("/")


@lru_cache(maxsize=16)
def _open_bucket(url: str) -> Any:
    """Returns the file system and the path of a bucket. It is cached, because it looks up credentials and the region."""
    return fs.FileSystem.from_uri(url)
