"""The result of an import. `omma.results` re-exports it."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field, replace

from omma._reports import Failure, Report

_MAX_EXAMPLES = 100
_MAX_DISPLAYED_FAILURES = 10


@dataclass
class ImportReport:
    """The result of `import_table`. If the import was resumed, the counts include the rows before the checkpoint."""

    created: int = 0
    updated: int = 0
    unchanged: int = 0
    stale: int = 0
    """Number of rows that were ignored because their external version was not greater than the stored one."""
    rejected: int = 0
    """Number of rows that could not be stored."""
    failed: list[Failure] = field(default_factory=list)
    """The first 100 of the rows that `rejected` counts. To get all of them, pass `rejected=PATH` to `import_table`."""
    dropped_fields: Counter[str] = field(default_factory=Counter)
    """See `Report.dropped_fields`."""
    incomplete: int = 0
    """Number of rows that were stored, but whose file (such as a PDF) could only be read in part. The filter
    `exists(warnings)` finds them.
    """
    seconds: float = 0.0

    @property
    def processed(self) -> int:
        """Number of rows that were stored, ignored or rejected."""
        return self.created + self.updated + self.unchanged + self.stale + self.rejected

    def __repr__(self) -> str:
        counts = [f"{self.created:,} new", f"{self.updated:,} updated", f"{self.unchanged:,} unchanged"]
        if self.stale:
            counts.append(f"{self.stale:,} stale")
        counts.append(f"{self.rejected:,} rejected")
        counts += [f"{count:,} had the field {name} removed" for name, count in self.dropped_fields.items()]
        if self.incomplete:
            counts.append(f"{self.incomplete:,} not read in full")

        lines = [f"{', '.join(counts)} in {self.seconds:.1f} s", *map(str, self.failed[:_MAX_DISPLAYED_FAILURES])]
        if self.rejected > _MAX_DISPLAYED_FAILURES:
            lines.append(f"… and {self.rejected - _MAX_DISPLAYED_FAILURES:,} more")
        return "\n  ".join(lines)

    def _merge(self, other: ImportReport) -> None:
        """Adds the rows of an import that ran concurrently. Does not change `seconds`."""
        self.created += other.created
        self.updated += other.updated
        self.unchanged += other.unchanged
        self.stale += other.stale
        self.rejected += other.rejected
        self.failed += other.failed[: _MAX_EXAMPLES - len(self.failed)]
        self.dropped_fields.update(other.dropped_fields)
        self.incomplete += other.incomplete

    def _add(self, chunk: Report) -> None:
        first_index = self.processed
        self.created += chunk.created
        self.updated += chunk.updated
        self.unchanged += chunk.unchanged
        self.stale += chunk.stale
        self.rejected += len(chunk.failed)
        examples = chunk.failed[: _MAX_EXAMPLES - len(self.failed)]
        self.failed += [replace(failure, index=first_index + (failure.index or 0)) for failure in examples]
        self.dropped_fields.update(chunk.dropped_fields)
        self.incomplete += len(chunk.warnings)
        self.seconds += chunk.seconds
