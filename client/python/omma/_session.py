"""Session tokens, which give a connection read-your-writes consistency."""

from __future__ import annotations

import struct
import threading
from typing import Any

from omma._proto import api_pb2 as pb

_FORMAT_VERSION = 1
# A token is a version byte, followed by pairs of a shard group ID and the Raft log index that a read must wait for.
_GROUP_AND_INDEX = struct.Struct("<IQ")
# The maximum number of tokens to keep in an unknown format, which a newer server may use.
_MAX_OPAQUE_TOKENS = 64


class Session:
    """Collects the session tokens of writes. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._log_index_by_group: dict[int, int] = {}
        self._opaque_tokens: list[bytes] = []

    def __reduce__(self) -> tuple[Any, ...]:
        return Session, (), [token.value for token in self.tokens()]

    def __setstate__(self, tokens: list[bytes]) -> None:
        for value in tokens:
            self.record(pb.SessionToken(value=value))

    def record(self, token: pb.SessionToken) -> None:
        """Adds the token of a write."""
        value = token.value
        with self._lock:
            # In the known format, the length is one version byte plus a whole number of pairs.
            if value[:1] == bytes([_FORMAT_VERSION]) and len(value) % _GROUP_AND_INDEX.size == 1:
                for group, index in _GROUP_AND_INDEX.iter_unpack(value[1:]):
                    self._log_index_by_group[group] = max(index, self._log_index_by_group.get(group, 0))
            elif value:
                self._opaque_tokens = [*self._opaque_tokens, value][-_MAX_OPAQUE_TOKENS:]

    def tokens(self) -> list[pb.SessionToken]:
        """Returns the tokens for a read."""
        with self._lock:
            pairs = b"".join(_GROUP_AND_INDEX.pack(*pair) for pair in sorted(self._log_index_by_group.items()))
            merged = [bytes([_FORMAT_VERSION]) + pairs] if pairs else []
            return [pb.SessionToken(value=value) for value in [*merged, *self._opaque_tokens]]
