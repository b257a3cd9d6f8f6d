"""Waits between retries."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import Any

import grpc


def pause(channel: Any, seconds: float) -> None:
    """Sleeps, while letting the channel reconnect.

    Many gRPC versions only reconnect while a synchronous RPC is waiting. Without one, requests would keep failing for
    up to a minute after the server is back. This function therefore sends a health check, and ignores its result.
    """
    end = time.monotonic() + seconds
    if channel is not None:
        # ValueError: the channel was closed.
        with contextlib.suppress(grpc.RpcError, ValueError):
            channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=seconds, wait_for_ready=True)
    time.sleep(max(0.0, end - time.monotonic()))


async def pause_async(_channel: Any, seconds: float) -> None:
    """Sleeps. Asynchronous channels reconnect automatically."""
    await asyncio.sleep(seconds)
