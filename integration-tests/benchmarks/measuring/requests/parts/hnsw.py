"""The part `hnsw`: searches by embedding with `index = hnsw` and with the default index, beside Qdrant's engine."""

import contextlib
import itertools
from collections import defaultdict
from collections.abc import Mapping

import numpy

from ...ratios import Ratio
from ...table import print_header, print_row
from ..inputs.embeddings import DataSet, Matrix, measure_recall
from ..interfaces.base import Call, Kind
from ..interfaces.grpc_api import IndexType
from ..node import Node
from ..peers.qdrant_engine import CachedQdrant, QdrantAtRecall
from ..report import Findings, format_number, print_memory, print_summaries
from ..samples import Sample, alternate, summarize
from ..settings import MANY_CLIENTS, Settings
from ..workloads import COLLECTION

INDEXES: tuple[IndexType, ...] = ("hnsw", "auto")
QUERY_COUNT = 100


def prepare(settings: Settings) -> None:
    data = DataSet(settings, settings.hnsw_images)
    for index in INDEXES:
        data.loaded_folder(index)
    CachedQdrant(data).close()


def measure_queries(
    engine: CachedQdrant, indexes: Mapping[Node, IndexType], modality: str, vectors: Matrix, findings: Findings
) -> None:
    """Searches each server, and Qdrant at the recall of each of the candidate's indexes."""
    settings = engine.data.settings
    queries = engine.data.query_set(vectors)
    calls = [Call(Kind.SEARCH_EMBEDDING, embeddings=[vector.tolist()]) for vector in vectors]
    recalls = {node: measure_recall(node, calls, queries) for node in indexes}
    candidates = [node for node in indexes if node.release == settings.candidate]
    peers = {node: QdrantAtRecall(engine, queries, recalls[node]) for node in candidates}

    samples: defaultdict[tuple[Node, int], list[Sample]] = defaultdict(list)
    for node in alternate(list(indexes), settings.rounds):
        for clients in (1, MANY_CLIENTS):
            samples[node, clients].append(node.measure(COLLECTION, calls, clients))
        if node in peers:
            peers[node].measure()

    results = {key: summarize(rounds) for key, rounds in samples.items()}
    print(f"\n## Searches by {modality} embeddings among {engine.data.count:,} images")
    rows = [((node.name, indexes[node], n, recalls[node]), summary) for (node, n), summary in results.items()]
    print_summaries(["Server", "Index", "Clients", "Recall@10"], rows)
    print_header("Peer", "Compared with the index", "Recall@10", "CPU ms")
    for node, peer in peers.items():
        print_row(peer.name, indexes[node], peer.recall, format_number(peer.cpu_ms))

    for node, peer in peers.items():
        name = f"index {indexes[node]} among {engine.data.count:,}: CPU time for {modality} embeddings"
        findings.ratios.append(Ratio(f"{name}, Omma / Qdrant", results[node, 1].cpu_ms / peer.cpu_ms, "lower"))


def measure(settings: Settings, findings: Findings) -> None:
    data = DataSet(settings, settings.hnsw_images)
    count = settings.count(QUERY_COUNT, at_least=MANY_CLIENTS)
    with contextlib.ExitStack() as stack:
        indexes = {
            stack.enter_context(data.serve(release, settings.cores, index)): index
            for release in settings.releases
            for index in INDEXES
        }
        engine = stack.enter_context(contextlib.closing(CachedQdrant(data)))
        first = next(iter(indexes))
        texts = numpy.stack([first.api.embed(COLLECTION, text) for text in itertools.islice(first.texts, count)])

        measure_queries(engine, indexes, "image", data.sample_images(count), findings)
        measure_queries(engine, indexes, "text", texts, findings)
        print_memory({f"{node.name}, index {index}": node.memory() for node, index in indexes.items()})
