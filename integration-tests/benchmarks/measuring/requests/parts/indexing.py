"""The part `indexing`: the latency of text queries, on an idle server and while clients upsert photos."""

import contextlib
import random
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from ...ratios import TAIL_TOLERANCE, Ratio
from ...table import print_header, print_row
from ..interfaces.base import time_request
from ..node import Node, serve
from ..report import Findings, format_number
from ..samples import alternate, percentile
from ..settings import MANY_CLIENTS, MODEL, Settings
from ..workloads import COLLECTION, create_small_collection, text_queries, upserts

QUERIES_PER_ROUND = 70
WRITERS = 4
# A single client pauses for up to this long, so that its queries arrive while the cores work on images.
MAX_PAUSE_SECONDS = 0.04
# The bound for a class of CPUs that has no record.
MAX_SLOWDOWN = 3.0


class Case(NamedTuple):
    node: Node
    clients: int
    is_indexing: bool


@contextlib.contextmanager
def upserting(node: Node) -> Iterator[list[float]]:
    """Keeps the server busy with upserts. Yields a growing list of the times at which they have finished."""
    finish_times: list[float] = []
    has_started = threading.Event()
    should_stop = threading.Event()

    def write() -> None:
        while not should_stop.is_set():
            try:
                (call,) = upserts(node, 1)
                time_request(call, node.api.prepare(COLLECTION, call))
                finish_times.append(time.perf_counter())
            finally:
                has_started.set()

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(WRITERS)]
        try:
            has_started.wait()
            yield finish_times
        finally:
            should_stop.set()
    for writer in writers:
        writer.result()


def run_queries(case: Case, count: int) -> list[float]:
    """Returns the latencies of `count` text queries."""
    calls = text_queries(case.node, count)
    if case.clients > 1:
        return case.node.api.run(COLLECTION, calls, case.clients).latencies

    pauses = random.Random(1)
    latencies = []
    for call in calls:
        time.sleep(pauses.uniform(0, MAX_PAUSE_SECONDS))
        latencies.append(time_request(call, case.node.api.prepare(COLLECTION, call)))
    return latencies


def measure(settings: Settings, findings: Findings) -> None:
    latencies: defaultdict[Case, list[float]] = defaultdict(list)
    seconds: defaultdict[Case, float] = defaultdict(float)
    upsert_counts: defaultdict[Case, int] = defaultdict(int)
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(serve(settings, each, settings.cores, MODEL)) for each in settings.releases]
        for node in nodes:
            create_small_collection(node)

        cases = [
            Case(node, n, is_indexing) for node in nodes for n in (1, MANY_CLIENTS) for is_indexing in (False, True)
        ]
        for case in alternate(cases, settings.rounds):
            with contextlib.ExitStack() as load:
                finish_times = load.enter_context(upserting(case.node)) if case.is_indexing else []
                started_at = time.perf_counter()
                latencies[case] += run_queries(case, settings.count(QUERIES_PER_ROUND, at_least=case.clients))
                seconds[case] += time.perf_counter() - started_at
                upsert_counts[case] += sum(finished_at > started_at for finished_at in finish_times)

    print(f"\n## Uncached text queries with SigLIP 2, without and with {WRITERS} clients that upsert photos")
    print_header("Server", "Clients", "Indexing", "Queries per second", "Upserts per second", "Median ms", "p99 ms")
    for case in cases:
        rates = [count / seconds[case] for count in (len(latencies[case]), upsert_counts[case])]
        times = [1000 * percentile(latencies[case], percent) for percent in (50, 99)]
        print_row(case.node.name, case.clients, "yes" if case.is_indexing else "no", *map(format_number, rates + times))

    for case in cases:
        if not case.is_indexing:
            continue
        slowdown = percentile(latencies[case], 99) / percentile(latencies[case._replace(is_indexing=False)], 99)
        name = f"indexing: p99 of text queries from {'one client' if case.clients == 1 else 'many'}, indexing / idle"
        if case.node.release == settings.candidate:
            findings.ratios.append(Ratio(name, slowdown, "lower", TAIL_TOLERANCE, MAX_SLOWDOWN))
        else:
            findings.comparisons[f"{name}, for the baseline"] = slowdown
