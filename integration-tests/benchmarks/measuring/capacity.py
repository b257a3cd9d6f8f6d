"""Measures the CPU time of a search at the default consistency, and how the nodes of a cluster share it."""

from collections.abc import Sequence

from .cluster import INDEXING_TIMEOUT, Cluster, Server, cpu_seconds, run
from .table import print_header, print_row

NODES = 3
READ_REPLICAS = 2
CLIENTS = (1, 16)
SEARCHES = 10_000


def add_read_replica(cluster: Cluster) -> None:
    name = f"read-replica-{len(cluster.shards)}"
    server = Server(cluster.binary, name, "shard", cluster.folder / f"{name}.log", [])
    server.flags = ["--read-replica", "--data", cluster.folder / name, "--advertise", server.address]
    server.flags += ["--peers", cluster.shards[0].address]
    server.flags += ["--onnxruntime", run(cluster.binary, "runtime-library").strip(), "--device", "cpu"]
    cluster.shards.append(server)
    server.start()

    def serves_all_groups() -> bool:
        replicas = cluster.omma("status", check=False)["read_replicas"]
        return any(each["address"] == server.address and each["replica_count"] == NODES for each in replicas)

    cluster.wait("served by the read replica", INDEXING_TIMEOUT, serves_all_groups)


def print_costs(cluster: Cluster, data: list[object]) -> None:
    def cpu_ms() -> list[float]:
        return [1e3 * cpu_seconds(server.process.pid) for server in cluster.servers()]

    cluster.wait_idle()
    search = ["search", *data, "--no-recall", "--queries", SEARCHES, "--requests", SEARCHES, "--warm-up", "0s"]
    cluster.bench(*search, "--clients", max(CLIENTS))
    for clients in CLIENTS:
        before = cpu_ms()
        report = cluster.bench(*search, "--clients", clients)
        *nodes, coordinator = ((new - old) / SEARCHES for old, new in zip(before, cpu_ms(), strict=True))
        costs = (f"{ms:.2f}" for ms in (coordinator, sum(nodes), max(nodes), report["latency"]["p50"] * 1e3))
        print_row(len(nodes) - NODES, clients, *costs)


def measure_capacity(count: int, dimension: int, _memory: int | None, shard_flags: Sequence[str]) -> None:
    """Searches three nodes with three shard groups, without and with read replicas."""
    print_header("read replicas", "clients", "coordinator, CPU ms", "all nodes", "the busiest node", "median ms")
    data: list[object] = ["--count", count, "--dimension", dimension]
    with Cluster(nodes=NODES, shard_flags=shard_flags) as cluster:
        cluster.bench("ingest", *data, "--batch", 256, "--timeout", "10m", "--settle", f"{INDEXING_TIMEOUT}s")
        print_costs(cluster, data)
        for _ in range(READ_REPLICAS):
            add_read_replica(cluster)
        print_costs(cluster, data)
