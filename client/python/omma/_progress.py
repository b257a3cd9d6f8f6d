"""Shows the progress of long-running operations."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable

from omma.results import Report


def format_ingest_progress(report: Report, total: int | None, seconds: float) -> str:
    """Formats the progress of an ingest."""
    total_suffix = f" of {total:,}" if total is not None else ""
    failed = f", {len(report.failed):,} failed" if report.failed else ""
    return f"{report.processed:,}{total_suffix} images, {report.processed / seconds:.0f}/s{failed}"


class RowProgress:
    """Counts and shows the rows of an import or an export. `count` starts with the rows of earlier runs."""

    def __init__(self, enabled: bool | None, count: int, total: int | None) -> None:
        self._line = ProgressLine(enabled)
        self._initial_count = count
        self._total = total
        self.count = count
        self.rejected = 0

    def advance(self, count: int) -> None:
        """Adds rows to the count."""
        self.count += count
        self._line.update(self._format)

    def close(self) -> None:
        """Clears the line."""
        self._line.clear()

    def _format(self, seconds: float) -> str:
        total = f" of {self._total:,}" if self._total is not None else ""
        rejected = f", {self.rejected:,} rejected" if self.rejected else ""
        return f"{self.count:,}{total} rows, {(self.count - self._initial_count) / seconds:,.0f}/s{rejected}"


class ProgressLine:
    """Shows progress in a single line, in terminals or in a notebook."""

    def __init__(self, enabled: bool | None) -> None:
        is_notebook = "ipykernel" in sys.modules
        self._out = sys.stdout if is_notebook else sys.stderr
        self._enabled = enabled if enabled is not None else is_notebook or self._out.isatty()
        self._started_at = self._updated_at = time.monotonic()
        self._width = 0

    def update(self, format_line: Callable[[float], str]) -> None:
        """Writes the line, at most twice a second. `format_line` is called with the elapsed seconds."""
        now = time.monotonic()
        if self._enabled and now - self._updated_at > 0.5:
            self._updated_at = now
            line = format_line(now - self._started_at).ljust(self._width)
            self._width = len(line)
            self._out.write(f"\r{line}")
            self._out.flush()

    def show(self, text: str) -> None:
        """Like `update`, but takes a fixed string."""
        self.update(lambda _: text)

    def clear(self) -> None:
        """Clears the line."""
        if self._width:
            self._out.write("\r" + " " * self._width + "\r")
            self._out.flush()
