"""The part `search`: uncached text queries in a large collection, beside OpenVINO plus Qdrant's engine."""

import contextlib
from collections import defaultdict

import numpy

from ...engines import QuerySet
from ...ratios import Ratio
from ...table import print_header, print_row
from ..inputs.embeddings import DataSet, measure_recall
from ..node import Node
from ..peers.openvino_runtime import Reference, fastest_accurate, load_configurations, reference_folder
from ..peers.qdrant_engine import CachedQdrant, QdrantAtRecall
from ..report import Findings, format_number, print_memory, print_summaries
from ..samples import Sample, Summary, alternate, summarize
from ..settings import MANY_CLIENTS, Settings
from ..workloads import COLLECTION, SETTLE_SECONDS, text_queries

# The number of queries in a round, by the number of clients.
QUERY_COUNTS = {1: 20, MANY_CLIENTS: 96}
RECALL_QUERIES = 100
INFERENCES_PER_ROUND = 8


def prepare(settings: Settings) -> None:
    reference_folder(settings)
    data = DataSet(settings, settings.images)
    data.loaded_folder("auto")
    CachedQdrant(data).close()


def measure_text_recall(settings: Settings, data: DataSet, node: Node) -> tuple[QuerySet, float]:
    """Returns a server's embeddings of some texts, and its recall for them. This also warms up its index."""
    calls = text_queries(node, settings.count(RECALL_QUERIES))
    queries = data.query_set(numpy.stack([node.api.embed(COLLECTION, call.text) for call in calls]))
    return queries, measure_recall(node, calls, queries)


def compare_with_baseline(candidate: dict[int, Summary], baseline: dict[int, Summary]) -> dict[str, float]:
    """Both arguments have a summary for each number of clients."""
    return {
        "throughput": candidate[MANY_CLIENTS].per_second / baseline[MANY_CLIENTS].per_second,
        "CPU time": candidate[MANY_CLIENTS].cpu_ms / baseline[MANY_CLIENTS].cpu_ms,
        "one client's latency": candidate[1].median_ms / baseline[1].median_ms,
    }


def measure(settings: Settings, findings: Findings) -> None:
    data = DataSet(settings, settings.images)
    samples: defaultdict[tuple[Node, int], list[Sample]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        one_core = stack.enter_context(data.serve(settings.candidate, settings.one_core, "auto"))
        servers = [stack.enter_context(data.serve(each, settings.cores, "auto")) for each in settings.releases]
        candidate, *baselines = servers
        nodes = [candidate, one_core, *baselines]

        recalls = {node: measure_text_recall(settings, data, node) for node in nodes}
        engine = stack.enter_context(contextlib.closing(CachedQdrant(data)))
        qdrant = QdrantAtRecall(engine, *recalls[candidate])
        runtimes = load_configurations(Reference(settings, "text"), settings.one_core)
        for node in nodes:
            node.wait_until_idle(SETTLE_SECONDS)

        for contender in alternate([*nodes, None], settings.rounds):
            if contender:
                for clients, count in QUERY_COUNTS.items():
                    calls = text_queries(contender, settings.count(count, at_least=clients))
                    samples[contender, clients].append(contender.measure(COLLECTION, calls, clients))
            else:
                qdrant.measure()
                for runtime in runtimes:
                    runtime.measure(settings.count(INFERENCES_PER_ROUND))
        memory = {node.name: node.memory() for node in nodes}

    results = {node: {clients: summarize(samples[node, clients]) for clients in QUERY_COUNTS} for node in nodes}
    print(f"\n## Uncached text queries with SigLIP 2 among {data.count:,} images")
    rows = [((node.name, n, recalls[node][1]), results[node][n]) for n in QUERY_COUNTS for node in nodes]
    print_summaries(["Server", "Clients", "Recall@10"], rows)
    print_memory(memory)

    openvino = fastest_accurate(runtimes)
    print_header("Peer", "CPU ms", "Accuracy")
    print_row(openvino.name, format_number(openvino.cpu_ms), f"cosine {openvino.cosines.mean:.5f}")
    print_row(qdrant.name, format_number(qdrant.cpu_ms), f"recall@10 {qdrant.recall:.3f}")

    prefix = f"search among {data.count:,}"
    loaded = results[candidate][MANY_CLIENTS]
    cost = loaded.cpu_ms / (openvino.cpu_ms + qdrant.cpu_ms)
    gain = loaded.per_second / results[one_core][MANY_CLIENTS].per_second
    findings.ratios.append(Ratio(f"{prefix}: CPU time, Omma / OpenVINO plus Qdrant", cost, "lower"))
    findings.ratios.append(Ratio(f"{prefix}: throughput, {len(settings.cores)} cores / 1 core", gain, "higher"))
    for baseline in baselines:
        comparisons = compare_with_baseline(results[candidate], results[baseline])
        comparisons["memory"] = memory[candidate.name].resident_mib / memory[baseline.name].resident_mib
        findings.comparisons |= {f"{prefix}: {name}, Omma / baseline": value for name, value in comparisons.items()}
