"""The part `operations`: each operation through each interface, with one client and with many.

The server runs the built-in model, because a larger one would hide the differences between the interfaces.
"""

import contextlib
import itertools
import statistics
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

import numpy
import omma

from ...ratios import Ratio
from ..inputs.photos import LARGE_JPEG, large_photos, shuffled_photos
from ..interfaces.base import ATTRIBUTE, Call, Interface, Kind
from ..interfaces.catalog import INTERFACES, build_clients
from ..node import Node, serve
from ..peers.decoders import decode_with_pillow
from ..report import Findings, print_summaries
from ..samples import Sample, Summary, alternate, summarize
from ..settings import MANY_CLIENTS, Settings
from ..workloads import COLLECTION, SETTLE_SECONDS, create_small_collection, image_queries, upserts

DIMENSION = 768
# A collection with precomputed embeddings. Below 2,000 of them, no index is built in the background.
EMBEDDINGS = "embeddings"
EMBEDDING_COUNT = 1500
BATCH_SIZE = 100
# Starting a process costs more than most requests, so the CLI sends fewer.
MAX_CLI_REQUESTS = 16
# The number of small photos that Pillow decodes for the yardstick.
YARDSTICK_PHOTOS = 20
# Short requests consist largely of system calls and thread switches, whose cost varies more than Pillow's.
TOLERANCE = 1.5
RANDOM = numpy.random.default_rng(1)


class Operation(NamedTuple):
    name: str
    kind: Kind
    requests: int
    build_calls: Callable[[Node, int], list[Call]]


class Route(NamedTuple):
    """An interface that is connected to a server."""

    name: str
    node: Node
    interface: Interface


def random_embeddings(count: int) -> list[list[float]]:
    # Eight decimals are about as long in JSON as a float32.
    rows: list[list[float]] = (RANDOM.standard_normal((count, DIMENSION)) / DIMENSION**0.5).round(8).tolist()
    return rows


def new_ids(count: int) -> list[str]:
    return [uuid.uuid4().hex for _ in range(count)]


def embedding_upsert(ids: list[str]) -> Call:
    return Call(Kind.UPSERT_EMBEDDINGS, ids=ids, embeddings=random_embeddings(len(ids)))


def embedding_query(limit: int) -> Call:
    return Call(Kind.SEARCH_EMBEDDING, embeddings=random_embeddings(1), limit=limit)


def object_queries(node: Node, count: int) -> list[Call]:
    """Returns uncached texts that name an object. The built-in model finds nothing for any other text."""
    return [Call(Kind.SEARCH_TEXT, text=f"a banana, {next(node.texts)}") for _ in range(count)]


def repeat(name: str, requests: int, build_call: Callable[[], Call]) -> Operation:
    return Operation(name, build_call().kind, requests, lambda _, count: [build_call() for _ in range(count)])


def list_operations(large_file: str) -> list[Operation]:
    return [
        Operation("upsert a small photo", Kind.UPSERT_FILE, 8, upserts),
        repeat("upsert a 12-megapixel JPEG", 4, lambda: Call(Kind.UPSERT_FILE, ids=new_ids(1), file=large_file)),
        repeat("upsert an embedding", 48, lambda: embedding_upsert(new_ids(1))),
        repeat(f"upsert {BATCH_SIZE} embeddings", 4, lambda: embedding_upsert(new_ids(BATCH_SIZE))),
        Operation("search by a text", Kind.SEARCH_TEXT, 48, object_queries),
        Operation("search by a small photo", Kind.SEARCH_FILE, 8, image_queries),
        repeat("search by a 12-megapixel JPEG", 4, lambda: Call(Kind.SEARCH_FILE, file=large_file)),
        repeat("search by an embedding", 48, lambda: embedding_query(10)),
        repeat("search for 1,000 hits", 8, lambda: embedding_query(1000)),
        repeat("get an image", 96, lambda: Call(Kind.GET, ids=[str(RANDOM.integers(EMBEDDING_COUNT))])),
        repeat("list 10 images", 48, lambda: Call(Kind.LIST, limit=10)),
        repeat("list 1,000 images", 8, lambda: Call(Kind.LIST, limit=1000)),
        repeat("count with a filter", 96, lambda: Call(Kind.COUNT)),
        repeat("update an attribute", 48, lambda: Call(Kind.UPDATE, ids=new_ids(1))),
        repeat("delete an image", 48, lambda: Call(Kind.DELETE, ids=new_ids(1))),
    ]


def prepare(settings: Settings) -> None:
    large_photos(settings)
    build_clients(settings)


def create_collections(node: Node) -> None:
    create_small_collection(node)
    node.api.run(COLLECTION, upserts(node, 20), MANY_CLIENTS)

    node.api.create_collection(EMBEDDINGS, DIMENSION)
    with omma.connect(node.address) as client:
        matrix = numpy.array(random_embeddings(EMBEDDING_COUNT), numpy.float32)
        client.collection(EMBEDDINGS).ingest(matrix, attributes=lambda row: {ATTRIBUTE: int(row) % 100})
    node.wait_until_idle(SETTLE_SECONDS)


@contextlib.contextmanager
def collection_for(node: Node, calls: list[Call]) -> Iterator[str]:
    """Yields the collection for calls of one kind. Writes get a new one, so that every round starts alike."""
    kind = calls[0].kind
    if kind in (Kind.SEARCH_TEXT, Kind.SEARCH_FILE):
        yield COLLECTION
    elif kind in (Kind.SEARCH_EMBEDDING, Kind.GET, Kind.LIST, Kind.COUNT):
        yield EMBEDDINGS
    else:
        (name,) = new_ids(1)
        node.api.create_collection(name, None if kind == Kind.UPSERT_FILE else DIMENSION)
        if kind in (Kind.UPDATE, Kind.DELETE):
            batches = [calls[start : start + BATCH_SIZE] for start in range(0, len(calls), BATCH_SIZE)]
            node.api.run(name, [embedding_upsert([call.ids[0] for call in batch]) for batch in batches], 1)
        yield name
        node.api.purge_collection(name)


def measure_round(settings: Settings, operation: Operation, route: Route, clients: int) -> Sample:
    requests = min(operation.requests, MAX_CLI_REQUESTS) if route.name == "cli" else operation.requests
    calls = operation.build_calls(route.node, settings.count(requests, at_least=clients))
    with collection_for(route.node, calls) as collection:
        return route.node.measure(collection, calls, clients, route.interface)


def measure_yardstick(settings: Settings) -> float:
    """Returns the CPU milliseconds in which Pillow decodes a small photo. They show the machine's current speed."""
    contents = [photo.read_bytes() for photo in itertools.islice(shuffled_photos(settings.photos), YARDSTICK_PHOTOS)]
    before = time.process_time()
    for content in contents:
        decode_with_pillow(content)
    return 1000 * (time.process_time() - before) / len(contents)


def relative_cost(results: Mapping[tuple[str, str, int], Summary], interface: str) -> float:
    """Returns the geometric mean of an interface's CPU time relative to gRPC's, in the client and the server."""
    factors = []
    for (operation, route, clients), summary in results.items():
        if route == interface:
            plain = results[operation, "grpc", clients]
            factors.append((summary.cpu_ms + summary.client_cpu_ms) / (plain.cpu_ms + plain.client_cpu_ms))
    return statistics.geometric_mean(factors)


def connect_routes(settings: Settings, stack: contextlib.ExitStack) -> list[Route]:
    """Starts the servers. gRPC is always measured, because the other interfaces are compared with it."""
    routes = []
    for release in settings.releases:
        node = stack.enter_context(serve(settings, release, settings.cores, None))
        create_collections(node)
        if release == settings.baseline:
            routes.append(Route("grpc, baseline", node, node.api))
            continue
        for name in dict.fromkeys(["grpc", *settings.interfaces]):
            routes.append(Route(name, node, stack.enter_context(contextlib.closing(INTERFACES[name](settings, node)))))
    return routes


def measure(settings: Settings, findings: Findings) -> None:
    operations = list_operations(str(large_photos(settings) / LARGE_JPEG))
    samples: defaultdict[tuple[str, str, int], list[Sample]] = defaultdict(list)
    yardsticks: defaultdict[str, list[float]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        all_routes = connect_routes(settings, stack)
        for operation in operations:
            routes = [route for route in all_routes if route.interface.supports(operation.kind)]
            for route in routes:
                calls = operation.build_calls(route.node, 1)
                with collection_for(route.node, calls) as collection:
                    route.interface.run(collection, calls, 1)

            for route in alternate(routes, settings.rounds):
                for clients in (1, MANY_CLIENTS):
                    sample = measure_round(settings, operation, route, clients)
                    samples[operation.name, route.name, clients].append(sample)
                if route.name == "grpc":
                    yardsticks[operation.name].append(measure_yardstick(settings))

    results = {key: summarize(rounds) for key, rounds in samples.items()}
    print("\n## Operations with the built-in model, in small collections")
    print_summaries(["Operation", "Interface", "Clients"], list(results.items()))

    for operation in operations:
        cpu_ms = results[operation.name, "grpc", 1].cpu_ms
        # Other load on the host only adds time, so the best rounds vary least.
        best_cpu_ms = min(summarize([sample]).cpu_ms for sample in samples[operation.name, "grpc", 1])
        cost = best_cpu_ms / min(yardsticks[operation.name])
        name = f"operations: CPU time to {operation.name}"
        findings.ratios.append(Ratio(f"{name}, Omma / Pillow decoding a small photo", cost, "lower", TOLERANCE))
        if settings.baseline:
            baseline_cpu_ms = results[operation.name, "grpc, baseline", 1].cpu_ms
            findings.comparisons[f"{name}, Omma / baseline"] = cpu_ms / baseline_cpu_ms
    for interface in settings.interfaces:
        if interface != "grpc":
            name = f"operations: CPU time of server and client, {interface} / grpc"
            findings.ratios.append(Ratio(name, relative_cost(results, interface), "lower"))
