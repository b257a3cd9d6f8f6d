"""Lets `omma.aio.local(…)` be used with `await` as well as with `async with`."""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from typing import Any, Generic, ParamSpec, TypeVar

_Arguments = ParamSpec("_Arguments")
_Client = TypeVar("_Client", bound="AbstractAsyncContextManager[Any]")


class PendingClient(Generic[_Client]):
    """A client whose server is started by `await` or `async with`."""

    def __init__(self, start: Coroutine[Any, Any, _Client]) -> None:
        self._start = start

    def __await__(self) -> Generator[Any, Any, _Client]:
        return self._start.__await__()

    async def __aenter__(self) -> _Client:
        self._client = await self._start
        return self._client

    async def __aexit__(self, *error: Any) -> None:
        await self._client.__aexit__(*error)


def returns_pending_client(
    function: Callable[_Arguments, Coroutine[Any, Any, _Client]],
) -> Callable[_Arguments, PendingClient[_Client]]:
    """Makes a function return `PendingClient` instead of a coroutine."""

    @functools.wraps(function)
    def start(*args: _Arguments.args, **kwargs: _Arguments.kwargs) -> PendingClient[_Client]:
        return PendingClient(function(*args, **kwargs))

    return start
