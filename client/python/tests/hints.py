"""Waits for hints about a filter. A busy server omits them, so that they do not delay its response."""

import time
import warnings
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

HINT_TIMEOUT_SECONDS = 60


def expect_hint(text: str, request: Callable[[], T]) -> T:
    """Repeats `request` until it warns, and returns its result. There must be one warning, which equals `text`."""
    deadline = time.monotonic() + HINT_TIMEOUT_SECONDS
    while True:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", UserWarning)
            result = request()
        if caught or time.monotonic() > deadline:
            messages = [str(warning.message) for warning in caught]
            assert messages == [text], messages
            return result
