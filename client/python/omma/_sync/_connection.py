# Generated from omma/aio/_connection.py by `generate`. Do not edit.
"""Sends RPCs with deadlines, retries and credentials."""

from __future__ import annotations

from dataclasses import replace
from threading import Lock
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message

from omma._pause import pause
from omma._session import Session
from omma._settings import RetryState, Settings
from omma.errors import from_rpc_error

_Response = TypeVar("_Response", bound=Message)


class Connection:
    """A gRPC channel, opened by the first request."""

    def __init__(self, settings: Settings, session: Session) -> None:
        self.settings = settings
        self.session = session
        self._open_channel: grpc.Channel | None = None
        # Whether any request on this connection has succeeded.
        self._has_responded = False
        # Threads may make the first requests at the same time.
        self._channel_lock = Lock()

    def __reduce__(self) -> tuple[Any, ...]:
        # A copy opens its own channel, and neither restarts nor stops a local server.
        return type(self), (replace(self.settings, server=None), self.session)

    @property
    def _channel(self) -> grpc.Channel:
        with self._channel_lock:
            if self._open_channel is None:
                target = self.settings.target
                credentials = self.settings.credentials
                options = self.settings.channel_options
                if credentials:
                    self._open_channel = grpc.secure_channel(target, credentials, options)
                else:
                    self._open_channel = grpc.insecure_channel(target, options)
            return self._open_channel

    def call(
        self,
        method: str,
        request: Message,
        response_type: type[_Response],
        *,
        retries: int | None = None,
        min_timeout: float = 0,
    ) -> _Response:
        """Sends a unary RPC, and retries transient errors.

        `retries` overrides the connection's setting. `min_timeout` extends the timeout for slow RPCs.
        """
        settings = replace(self.settings, timeout=min_timeout) if min_timeout > self.settings.timeout else self.settings
        retries = self.settings.retries if retries is None else retries
        retry_state = RetryState(settings, retries)
        # The local server process, if this program started one.
        server = settings.server
        has_restarted = False
        send: Any = self._channel.unary_unary(
            f"/omma.v1.{method}",
            request_serializer=type(request).SerializeToString,
            response_deserializer=response_type.FromString,
        )

        while True:
            if server and server.has_exited:
                server.restart()
                retry_state = RetryState(settings, retries)
                has_restarted = True
            try:
                response: _Response = send(
                    request, timeout=retry_state.time_left, metadata=self.settings.metadata, wait_for_ready=has_restarted
                )
                self._has_responded = True
                return response
            except grpc.RpcError as error:
                delay = retry_state.next_delay(from_rpc_error(error, self.settings.target), self._has_responded)
            self.pause(delay)

    def stream(self, method: str, requests: Any, response_type: type[Message]) -> Any:
        """Opens a bidirectional stream without a deadline."""
        open_stream: Any = self._channel.stream_stream(
            f"/omma.v1.{method}",
            request_serializer=lambda request: request.SerializeToString(),
            response_deserializer=response_type.FromString,
        )
        return open_stream(requests, metadata=self.settings.metadata)

    def pause(self, delay: float) -> None:
        """Waits before a retry."""
        pause(self._open_channel, delay)

    def close(self) -> None:
        """Closes the channel."""
        if self._open_channel is not None:
            self._open_channel.close()
            self._open_channel = None
