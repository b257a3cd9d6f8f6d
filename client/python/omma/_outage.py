"""The retry policy of `ingest`, which uploads images in bulk over a gRPC stream."""

from __future__ import annotations

import logging
import time

from omma import errors
from omma._settings import Backoff, retry_delay

_LOG = logging.getLogger("omma")
# How long failed lookups and broken streams are retried, in seconds. This is long enough for a server restart.
MAX_OUTAGE_SECONDS = 120.0
# How long the first request is retried, in seconds. This is short, so that a wrong address fails fast.
INITIAL_CONNECT_SECONDS = 2.0
# Seconds until an outage is logged.
_WARNING_DELAY = 3.0
# Seconds without a response after which a stream is considered broken. This is also how long an image that the
# server rejects with a transient error keeps being resent.
RESPONSE_TIMEOUT = 60.0

_MIN_RESEND_DELAY_SECONDS = 0.01
_MAX_RESEND_DELAY_SECONDS = 2.0
_MAX_DELAY_DOUBLINGS = 5
# Errors that abort the ingest, because all remaining images would fail in the same way.
FATAL_REASONS = frozenset(
    {
        "DISK_FULL",
        "MEMORY_FULL",
        "QUOTA_EXCEEDED",
        "UNAUTHENTICATED",
        "PERMISSION_DENIED",
        "COLLECTION_NOT_FOUND",
        "VECTOR_SPACE_MISMATCH",
        "NO_ENCODER",
    }
)


class OutageTracker:
    """Tracks how long the server has been unavailable, and logs one warning per outage."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Resets the state after a successful request."""
        self._started_at: float | None = None
        self._backoff = Backoff(initial=0.05, maximum=2)
        self._is_logged = False

    def next_delay(self, error: errors.OmmaError, max_seconds: float = MAX_OUTAGE_SECONDS) -> float:
        """Returns the seconds to wait before a retry. Raises `error` if it is permanent, or the outage has lasted too
        long.
        """
        now = time.monotonic()
        self._started_at = self._started_at or now
        if now - self._started_at > max_seconds or not _is_transient(error):
            raise error
        if now - self._started_at > _WARNING_DELAY and not self._is_logged:
            self._is_logged = True
            _LOG.warning("%s; trying again for %.0f s", error.message, self._started_at + max_seconds - now)
        return max(error.retry_after or 0, self._backoff.next_delay())


def resend_delay(error: errors.OmmaError, rejection_count: int, age: float) -> float | None:
    """Returns the backoff in seconds before a rejected image is resent, or None if it should not be retried.

    `age` is the number of seconds since the first rejection.
    """
    if not _is_transient(error):
        return None
    base_delay = max(error.retry_after or 0, _MIN_RESEND_DELAY_SECONDS)
    delay = min(base_delay * 2 ** min(rejection_count, _MAX_DELAY_DOUBLINGS), _MAX_RESEND_DELAY_SECONDS)
    return delay if age + delay < RESPONSE_TIMEOUT else None


def is_outage(error: errors.OmmaError, *, has_file: bool) -> bool:
    """Whether a write failed because of the cluster's state. A timeout may instead be due to an expensive file."""
    return _is_transient(error) and not (has_file and error.reason == "DEADLINE_EXCEEDED")


def _is_transient(error: errors.OmmaError) -> bool:
    """Whether a retry may succeed. Retrying after a timeout is safe because the request ID stays the same."""
    if error.reason in (errors.CONNECTION_FAILED, "DEADLINE_EXCEEDED"):
        return True
    return error.reason not in FATAL_REASONS and retry_delay(error) is not None
