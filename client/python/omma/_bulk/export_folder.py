"""Manages the files of an export: its Parquet parts, its checkpoint, and the marker that it is complete."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from omma._bulk.libraries import fs
from omma._bulk.locations import EXPORT_CHECKPOINT, resolve
from omma.errors import invalid_argument

# Hadoop and Spark mark a complete data set with this file, and schedulers wait for it.
_SUCCESS = "_SUCCESS"
_TEMPORARY = "_omma_temporary"
_PART = re.compile(r"part-\d{6,}\.parquet")
_OVERWRITE_ADVICE = "choose another folder, or replace the export with overwrite=True or --overwrite"


@dataclass
class ExportCheckpoint:
    """The state of an export between two parts."""

    fingerprint: str
    """A hash of the collection, the filter and the schema."""
    page_token: str = ""
    part_count: int = 0
    row_count: int = 0


class ExportFolder:
    """A local folder, or a prefix in a bucket. Each file appears atomically."""

    def __init__(self, location: str | os.PathLike[str]) -> None:
        self._filesystem, self._path = resolve(location)

    def begin(self, fingerprint: str, *, overwrite: bool) -> ExportCheckpoint:
        """Returns the checkpoint of an unfinished export with this fingerprint, or else starts a new export."""
        names = self._list_files()
        if EXPORT_CHECKPOINT in names:
            with self._filesystem.open_input_stream(f"{self._path}/{EXPORT_CHECKPOINT}") as file:
                saved = ExportCheckpoint(**json.loads(file.read()))
            if saved.fingerprint == fingerprint:
                if saved.part_count:
                    return saved
                # The previous run had already taken over the folder, and may have left files behind.
                overwrite = True

        old_files = sorted(names - {EXPORT_CHECKPOINT, _TEMPORARY})
        if old_files and not overwrite:
            raise invalid_argument(f"{self._path} already holds another export", advice=_OVERWRITE_ADVICE)

        # Save the checkpoint first, so that a partly deleted export is never taken for a complete one.
        checkpoint = ExportCheckpoint(fingerprint)
        self._filesystem.create_dir(self._path)
        self.save(checkpoint)
        for name in old_files:
            self._filesystem.delete_file(f"{self._path}/{name}")
        return checkpoint

    def create_part(self, number: int) -> AbstractContextManager[Any]:
        """Opens the output stream of a part."""
        return self._create(f"part-{number:06}.parquet")

    def save(self, checkpoint: ExportCheckpoint) -> None:
        """Replaces the checkpoint."""
        with self._create(EXPORT_CHECKPOINT) as file:
            file.write(json.dumps(asdict(checkpoint)).encode())

    def finish(self) -> None:
        """Marks the export as complete."""
        self._filesystem.open_output_stream(f"{self._path}/{_SUCCESS}").close()
        self._filesystem.delete_file(f"{self._path}/{EXPORT_CHECKPOINT}")

    def _list_files(self) -> set[str]:
        """Returns the visible names in the folder. Raises InvalidArgumentError if one does not belong to an export."""
        if self._filesystem.get_file_info(self._path).is_file:
            raise invalid_argument(f"{self._path} is a file, but an export is a folder of Parquet files")

        entries = self._filesystem.get_file_info(fs.FileSelector(self._path, allow_not_found=True))
        names = {entry.base_name for entry in entries if not entry.base_name.startswith(".")}
        for name in sorted(names - {EXPORT_CHECKPOINT, _SUCCESS, _TEMPORARY}):
            if not _PART.fullmatch(name):
                raise invalid_argument(f"{self._path} holds other files, such as {name}", advice="choose a new folder")
        return names

    @contextmanager
    def _create(self, name: str) -> Iterator[Any]:
        temporary = f"{self._path}/{_TEMPORARY}"
        with self._filesystem.open_output_stream(temporary) as stream:
            yield stream
        if isinstance(self._filesystem, fs.LocalFileSystem):
            with Path(temporary).open("rb") as file:
                os.fsync(file.fileno())
        self._filesystem.move(temporary, f"{self._path}/{name}")
