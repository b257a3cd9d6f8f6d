"""Saves the progress of an import, so that it can resume after a crash."""

from __future__ import annotations

import json
import os
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from omma._bulk.report import ImportReport
from omma._reports import Failure
from omma.errors import invalid_argument


@dataclass
class Checkpoint:
    """The state of an import at a moment when every row up to `position` has been stored or rejected."""

    fingerprint: str
    """A hash of the source, the collection and the options."""
    position: Any = None
    rejected_bytes: int = 0
    """The length of the file of rejected rows."""
    report: ImportReport = field(default_factory=ImportReport)

    @staticmethod
    def load(path: Path | None, fingerprint: str) -> Checkpoint:
        """Returns the saved state, or the initial one. Raises InvalidArgumentError if the file is from another import."""
        if path is None or not path.exists():
            return Checkpoint(fingerprint)
        try:
            saved = json.loads(path.read_bytes())
            report = saved.pop("report")
            report["failed"] = [Failure(**failure) for failure in report["failed"]]
            report["dropped_fields"] = Counter(report["dropped_fields"])
            checkpoint = Checkpoint(**saved, report=ImportReport(**report))
        except (AttributeError, KeyError, TypeError, ValueError):
            raise invalid_argument(f"{path} is not the checkpoint of an import", advice="choose another file") from None

        if checkpoint.position is None:
            return Checkpoint(fingerprint)
        if checkpoint.fingerprint != fingerprint:
            message = f"the source, the collection or the options have changed since the checkpoint {path} was written"
            raise invalid_argument(message, advice="delete the checkpoint to start over")
        return checkpoint

    def save(self, path: Path) -> None:
        """Replaces the file atomically."""
        temporary = path.with_name(f"{path.name}.tmp")
        with temporary.open("w") as file:
            json.dump(self, file, default=vars)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
