"""The part `scaling`: requests that run the model, on one core and on several, and the memory that they need."""

import contextlib
from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from ...ratios import Ratio
from ..interfaces.base import Call
from ..node import Node, download_model, serve
from ..report import Findings, print_memory, print_summaries
from ..samples import Sample, alternate, summarize
from ..settings import MANY_CLIENTS, MODEL, Settings
from ..workloads import COLLECTION, create_small_collection, image_queries, text_queries, upserts

# The bounds for a class of CPUs that has no record.
MIN_GAIN = 1.4
MAX_MEMORY_GROWTH = 1.3


class Workload(NamedTuple):
    name: str
    clients: int
    requests: int
    build_calls: Callable[[Node, int], list[Call]]


WORKLOADS = (
    Workload("upserts", 1, 4, upserts),
    Workload("upserts", MANY_CLIENTS, 32, upserts),
    Workload("image queries", 1, 4, image_queries),
    Workload("text queries", 1, 12, text_queries),
    Workload("text queries", MANY_CLIENTS, 64, text_queries),
)


def prepare(settings: Settings) -> None:
    download_model(settings)


def measure(settings: Settings, findings: Findings) -> None:
    samples: defaultdict[tuple[Workload, Node], list[Sample]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(serve(settings, release, cores, MODEL))
            for release in settings.releases
            for cores in (settings.cores, settings.one_core)
        ]
        for node in nodes:
            create_small_collection(node)

        for workload in WORKLOADS:
            for node in alternate(nodes, settings.rounds):
                calls = workload.build_calls(node, settings.count(workload.requests, at_least=workload.clients))
                samples[workload, node].append(node.measure(COLLECTION, calls, workload.clients))
        memory = {node.name: node.memory() for node in nodes}

    summaries = {key: summarize(rounds) for key, rounds in samples.items()}
    print("\n## Small photos and uncached texts with SigLIP 2, in a small collection")
    rows = [((load.name, load.clients, node.name), summary) for (load, node), summary in summaries.items()]
    print_summaries(["Requests", "Clients", "Server"], rows)
    print_memory(memory)

    several, one, *baselines = nodes
    scaled = f"{len(settings.cores)} cores / 1 core"
    for workload in WORKLOADS:
        result = summaries[workload, several]
        if workload.clients > 1:
            gain = result.per_second / summaries[workload, one].per_second
            name = f"scaling: throughput of {workload.name}, {scaled}"
            findings.ratios.append(Ratio(name, gain, "higher", target=MIN_GAIN))
        if baselines and workload.clients > 1:
            gain = result.per_second / summaries[workload, baselines[0]].per_second
            findings.comparisons[f"scaling: throughput of {workload.name}, Omma / baseline"] = gain
        elif baselines:
            share = result.median_ms / summaries[workload, baselines[0]].median_ms
            findings.comparisons[f"scaling: one client's latency of {workload.name}, Omma / baseline"] = share

    resident_mib = memory[several.name].resident_mib
    growth = resident_mib / memory[one.name].resident_mib
    findings.ratios.append(Ratio(f"scaling: memory, {scaled}", growth, "lower", target=MAX_MEMORY_GROWTH))
    if baselines:
        baseline_mib = memory[baselines[0].name].resident_mib
        findings.comparisons["scaling: memory, Omma / baseline"] = resident_mib / baseline_mib
