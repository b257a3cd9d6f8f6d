"""Connection settings and the retry policy."""

from __future__ import annotations

import os
import random
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, TypeAlias
from urllib.parse import urlsplit

import grpc

from omma import errors
from omma._proto import api_pb2 as pb
from omma._server import Server

Consistency: TypeAlias = Literal["linearizable", "session", "any"]
"""Which writes a read sees:

- `linearizable`: every write that was acknowledged before the read began;
- `session`: the writes of this connection;
- `any`: whatever the responding replica has applied, which may be stale. This is the fastest, and works while
  a shard group has no leader."""

_CONSISTENCY: dict[str, pb.Consistency] = {
    "linearizable": pb.CONSISTENCY_LINEARIZABLE,
    "session": pb.CONSISTENCY_SESSION,
    "any": pb.CONSISTENCY_ANY,
}
_MAX_MESSAGE_BYTES = 32 << 20
_BUSY_REASONS = ("OVERLOADED", "INDEX_BEHIND")
_RETRYABLE_CODES = ("UNAVAILABLE", "RESOURCE_EXHAUSTED", "ABORTED")


@dataclass(frozen=True)
class Settings:
    """Settings of a connection."""

    target: str
    """`host:port`."""
    tls: bool
    ca: bytes | None
    """Trusted CA certificates in PEM format. None selects the default root certificates."""
    api_key: str | None = field(repr=False)
    timeout: float
    """Seconds per request, including retries."""
    retries: int
    consistency: pb.Consistency
    server: Server | None = field(default=None, repr=False)
    """The local server, if this program started one. Requests restart it if it has exited."""

    @staticmethod
    def create(
        endpoint: str | None,
        api_key: str | None,
        ca: str | os.PathLike[str] | None,
        timeout: float,
        consistency: str,
        environment: Mapping[str, str] = os.environ,
    ) -> Settings:
        """Checks the values, and takes missing ones from the environment. Raises InvalidArgumentError."""
        endpoint = endpoint or environment.get("OMMA_ENDPOINT") or "127.0.0.1"
        target, tls = _parse_endpoint(endpoint)
        if consistency not in _CONSISTENCY:
            raise errors.invalid_argument(f"consistency must be one of {', '.join(_CONSISTENCY)}, not {consistency!r}")

        ca_file = ca or environment.get("OMMA_CA")
        return Settings(
            target=target,
            tls=tls,
            ca=_read_ca(ca_file) if ca_file else None,
            api_key=api_key or environment.get("OMMA_API_KEY") or None,
            timeout=timeout,
            retries=7,
            consistency=_CONSISTENCY[consistency],
        )

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """The gRPC metadata of each request: the API key."""
        return (("authorization", f"Bearer {self.api_key}"),) if self.api_key else ()

    @property
    def credentials(self) -> grpc.ChannelCredentials | None:
        """TLS credentials; None without TLS."""
        return grpc.ssl_channel_credentials(self.ca) if self.tls else None

    @property
    def channel_options(self) -> list[tuple[str, int]]:
        """Options of gRPC: the servers' message size, keep-alive pings, and fast reconnects after a restart."""
        is_local = self.target.startswith(("127.", "localhost:", "[::1]"))
        return [
            ("grpc.max_send_message_length", _MAX_MESSAGE_BYTES),
            ("grpc.max_receive_message_length", _MAX_MESSAGE_BYTES),
            ("grpc.keepalive_time_ms", 10_000),
            ("grpc.keepalive_timeout_ms", 5_000),
            ("grpc.http2.max_pings_without_data", 0),
            ("grpc.initial_reconnect_backoff_ms", 100),
            # Despite its name, gRPC uses this option as the minimum timeout of a connection attempt.
            ("grpc.min_reconnect_backoff_ms", 5_000),
            ("grpc.max_reconnect_backoff_ms", 1_000),
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.enable_http_proxy", 0 if is_local else 1),
        ]


def _parse_endpoint(endpoint: str) -> tuple[str, bool]:
    """Returns `host:port`, and whether to use TLS. The port defaults to 80 or 443 for a URL, and otherwise to 7700."""
    try:
        url = urlsplit(endpoint if "://" in endpoint else f"http://{endpoint}")
        if url.scheme in ("http", "https") and url.hostname and " " not in url.netloc:
            scheme_port = 443 if url.scheme == "https" else 80
            port = scheme_port if "://" in endpoint else 7700
            return url.netloc if url.port else f"{url.netloc}:{port}", url.scheme == "https"
    except (TypeError, ValueError):
        # The port is not a number, or out of range.
        pass

    examples = "127.0.0.1:7700 or https://omma.example:7700"
    raise errors.invalid_argument(f"{endpoint!r} is not a valid endpoint; examples are {examples}")


def _read_ca(file: str | os.PathLike[str]) -> bytes:
    try:
        return Path(file).expanduser().read_bytes()
    except OSError as error:
        advice = "ca= or OMMA_CA must name a PEM file with certificate authorities"
        raise errors.invalid_argument(f"cannot read {file}: {error.strerror}; {advice}") from None


def new_request_id() -> str:
    """Returns a UUID. The server uses it to recognize a retry."""
    return str(uuid.uuid4())


class Backoff:
    """Exponential backoff with jitter. Times are in seconds."""

    def __init__(self, initial: float, maximum: float) -> None:
        self._ceiling = initial
        self._maximum = maximum

    def next_delay(self) -> float:
        """Returns the next delay."""
        delay = self._ceiling * random.uniform(0.25, 1)
        self._ceiling = min(self._ceiling * 2, self._maximum)
        return delay


def retry_delay(error: errors.OmmaError) -> float | None:
    """Returns the seconds after which a retry may help; None if it will not."""
    # A full disk or full memory needs an operator, so report it immediately.
    is_full = error.reason in ("DISK_FULL", "MEMORY_FULL")
    return error.retry_after if error.code in _RETRYABLE_CODES and not is_full else None


class RetryState:
    """Tracks the remaining retries and the deadline of one request."""

    def __init__(self, settings: Settings, retries: int) -> None:
        self._settings = settings
        self._retries_left = retries
        self._deadline = time.monotonic() + settings.timeout
        self._backoff = Backoff(initial=0.02, maximum=2)
        self._last_error: errors.OmmaError | None = None

    @property
    def time_left(self) -> float:
        """Seconds until the deadline of the call."""
        return max(0.001, self._deadline - time.monotonic())

    def next_delay(self, error: errors.OmmaError, has_responded: bool = False) -> float:
        """Returns the seconds until the next attempt, or raises the error if the request should not be retried.

        `has_responded` indicates that an earlier request on this connection succeeded.
        """
        if isinstance(error, errors.DeadlineError) and self._last_error:
            message = (
                f"no response within {self._settings.timeout:g} s; the previous attempt failed: {self._last_error.message}"
            )
            advice = self._last_error.advice
            raise errors.DeadlineError(message, code=error.code, reason=error.reason, advice=advice) from None

        min_delay = retry_delay(error)
        if self._retries_left == 0 or min_delay is None:
            raise error from None

        delay = max(min_delay, self._backoff.next_delay())
        if delay >= self.time_left:
            raise error from None

        # Retry until the deadline if the server is overloaded, or if it was reachable before and may be restarting.
        is_restarting = has_responded and error.reason == errors.CONNECTION_FAILED
        # Only the remaining errors count against the limit on retries.
        if error.reason not in _BUSY_REASONS and not is_restarting:
            self._retries_left -= 1

        self._last_error = error
        return delay
