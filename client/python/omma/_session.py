"""Session tokens, which give a connection read-your-writes consistency."""

from __future__ import annotations

import struct
import threading

from omma._proto import api_pb2 as pb

_FORMAT = 1
# Shard group and applied index.
_PAIR = struct.Struct("<IQ")
# The maximum number of tokens to keep in an unknown format, which a newer server may use.
_MAX_OPAQUE = 64


class Session:
    """Collects the session tokens of writes. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._applied: dict[int, int] = {}
        self._opaque: list[bytes] = []

    def record(self, token: pb.SessionToken) -> None:
        """Adds the token of a write."""
        value = token.value
        with self._lock:
            if value[:1] == bytes([_FORMAT]) and len(value) % _PAIR.size == 1:
                for group, index in _PAIR.iter_unpack(value[1:]):
                    self._applied[group] = max(index, self._applied.get(group, 0))
            elif value:
                self._opaque = [*self._opaque, value][-_MAX_OPAQUE:]

    def tokens(self) -> list[pb.SessionToken]:
        """Returns the tokens for a read."""
        with self._lock:
            pairs = b"".join(_PAIR.pack(*pair) for pair in sorted(self._applied.items()))
            merged = [bytes([_FORMAT]) + pairs] if pairs else []
            return [pb.SessionToken(value=value) for value in [*merged, *self._opaque]]
