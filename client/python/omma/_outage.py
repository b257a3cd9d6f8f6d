"""Decides what an ingest repeats, and for how long."""

from __future__ import annotations

import logging
import time

from omma import errors
from omma._settings import Backoff, retry_delay

_LOG = logging.getLogger("omma")
# Seconds during which failed lookups and broken streams are repeated. The server may restart in the meantime.
MAX_OUTAGE = 120.0
# The same for the first call: if there is no server, the caller should soon know.
MAX_FIRST_OUTAGE = 2.0
# Seconds until an outage is logged.
_QUIET_OUTAGE = 3.0
# Seconds without any answer after which a stream counts as broken. Also how long a refused image is sent again.
RESPONSE_TIMEOUT = 60.0

# Errors that all following images would get, too.
FATAL_REASONS = frozenset(
    {
        "DISK_FULL",
        "MEMORY_FULL",
        "UNAUTHENTICATED",
        "PERMISSION_DENIED",
        "COLLECTION_NOT_FOUND",
        "COLLECTION_DELETING",
        "VECTOR_SPACE_MISMATCH",
        "NO_ENCODER",
    }
)


class Outage:
    """Decides how long calls are repeated that the server does not answer, and says once that they are."""

    def __init__(self) -> None:
        self.end()

    def end(self) -> None:
        """The server has answered."""
        self._since: float | None = None
        self._backoff, self._is_logged = Backoff(0.05, 2), False

    def next_delay(self, error: errors.OmmaError, max_seconds: float = MAX_OUTAGE) -> float:
        """Returns the seconds until the next attempt, or raises the error if there is none."""
        now = time.monotonic()
        self._since = self._since or now
        if now - self._since > max_seconds or not _may_pass(error):
            raise error
        if now - self._since > _QUIET_OUTAGE and not self._is_logged:
            self._is_logged = True
            _LOG.warning("%s; trying again for %.0f s", error.message, self._since + max_seconds - now)
        return max(error.retry_after or 0, self._backoff.next_delay())


def rejection_delay(error: errors.OmmaError, rejections: int, age: float) -> float | None:
    """Returns the seconds until a refused image is sent again, doubled with each rejection; None if its error is final. `age`:
    seconds since the first rejection.
    """
    if not _may_pass(error):
        return None
    delay = min(max(error.retry_after or 0, 0.01) * 2 ** min(rejections, 5), 2.0)
    return delay if age + delay < RESPONSE_TIMEOUT else None


def _may_pass(error: errors.OmmaError) -> bool:
    """Whether the same may succeed later. After a deadline, an image is safely sent again: it keeps its request id."""
    if error.reason in (errors.CONNECTION_FAILED, "DEADLINE_EXCEEDED"):
        return True
    return error.reason not in FATAL_REASONS and retry_delay(error) is not None
