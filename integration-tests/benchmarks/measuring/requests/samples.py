"""The results of single rounds, and their statistics."""

import math
import statistics
from collections.abc import Iterator, Sequence
from typing import NamedTuple, TypeVar

T = TypeVar("T")


class Timing(NamedTuple):
    """What the clients observed during one round. All times are in seconds."""

    latencies: list[float]
    seconds: float
    cpu_seconds: float


class Sample(NamedTuple):
    timing: Timing
    server_cpu_seconds: float


class Summary(NamedTuple):
    """The statistics of all rounds. The CPU times are per request."""

    cpu_ms: float
    client_cpu_ms: float
    per_second: float
    median_ms: float
    p99_ms: float


def percentile(values: Sequence[float], percent: int) -> float:
    """Returns the smallest value that at least `percent` of the values do not exceed."""
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def summarize(samples: Sequence[Sample]) -> Summary:
    """Takes the median of the rounds' rates, which ignores a disturbed round, and percentiles of all latencies."""
    timings = [sample.timing for sample in samples]
    latencies = [latency for timing in timings for latency in timing.latencies]
    return Summary(
        cpu_ms=1000 * statistics.median(each.server_cpu_seconds / len(each.timing.latencies) for each in samples),
        client_cpu_ms=1000 * statistics.median(timing.cpu_seconds / len(timing.latencies) for timing in timings),
        per_second=statistics.median(len(timing.latencies) / timing.seconds for timing in timings),
        median_ms=1000 * statistics.median(latencies),
        p99_ms=1000 * percentile(latencies, 99),
    )


def alternate(contenders: Sequence[T], rounds: int) -> Iterator[T]:
    """Yields each contender once per round. Every other round is reversed, so that a drift in speed favors none."""
    for number in range(rounds):
        yield from reversed(contenders) if number % 2 else contenders
