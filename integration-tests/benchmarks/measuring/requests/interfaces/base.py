"""Describes requests independently of the interface that sends them, and sends them in a closed loop."""

import abc
import enum
import resource
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Protocol

from ..samples import Timing

TIMEOUT_SECONDS = 300
# The attribute that updates set and counts filter by.
ATTRIBUTE = "price"
FILTER = f"{ATTRIBUTE} < 50"


class Kind(enum.StrEnum):
    UPSERT_FILE = enum.auto()
    UPSERT_EMBEDDINGS = enum.auto()
    SEARCH_TEXT = enum.auto()
    SEARCH_FILE = enum.auto()
    SEARCH_EMBEDDING = enum.auto()
    GET = enum.auto()
    LIST = enum.auto()
    COUNT = enum.auto()
    UPDATE = enum.auto()
    DELETE = enum.auto()


@dataclass(frozen=True)
class Call:
    """One request. Each kind uses only some of the fields."""

    kind: Kind
    ids: list[str] = field(default_factory=list)
    file: str = ""
    text: str = ""
    embeddings: list[list[float]] = field(default_factory=list)
    # The number of hits, or the size of a page.
    limit: int = 10


class RequestError(Exception):
    """A request has failed or has found nothing, so its time would mean nothing."""


class Interface(Protocol):
    def supports(self, kind: Kind) -> bool: ...

    def run(self, collection: str, calls: Sequence[Call], clients: int) -> Timing:
        """Sends the calls from `clients` clients, each of which waits for a response before its next call."""

    def close(self) -> None: ...


def cpu_seconds_with_children() -> float:
    """Returns the CPU time of this process, and of those children that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def time_request(call: Call, send: Callable[[], object]) -> float:
    started_at = time.perf_counter()
    result = send()
    latency = time.perf_counter() - started_at
    if not result:
        raise RequestError(f"a request had no effect, or found nothing: {call!r:.300}")
    return latency


class ThreadedInterface(abc.ABC):
    """An interface whose clients are threads of this process."""

    def supports(self, kind: Kind) -> bool:
        return True

    @abc.abstractmethod
    def prepare(self, collection: str, call: Call) -> Callable[[], object]:
        """Returns a function that sends the call. Only that function is timed, and its result must be true."""

    def run(self, collection: str, calls: Sequence[Call], clients: int) -> Timing:
        requests = [self.prepare(collection, call) for call in calls]

        cpu_before = cpu_seconds_with_children()
        started_at = time.perf_counter()
        with ThreadPoolExecutor(clients) as pool:
            latencies = list(pool.map(time_request, calls, requests))
        return Timing(latencies, time.perf_counter() - started_at, cpu_seconds_with_children() - cpu_before)
