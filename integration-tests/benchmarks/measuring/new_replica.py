"""Measures the CPU time until a new replica serves at the target recall, for two builds of `omma`.

Each build loads the same synthetic vectors into one node, and finishes its background work. That node is then drained
to a second one. The CPU time is that of both nodes, from the start of the move. The replica is *serving* once it is the
only one and reaches the target recall, and *settled* once all merges, calibrations and checkpoints are done.
"""

import argparse
import contextlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import numpy
import omma
from numpy.typing import NDArray

from .cluster import IDLE_SECONDS, INDEXING_TIMEOUT, Server, cpu_seconds, read_proc_value, run
from .engines import SCORE_TOLERANCE
from .recall import low_rank
from .requests.processes import MIB, wait_until_idle
from .table import print_header, print_row

Matrix = NDArray[numpy.float32]

COLLECTION = "vectors"
TARGET_RECALL = 0.97
K = 10
QUERY_COUNT = 200
CHUNK_ROWS = 20_000
CATEGORY_COUNT = 1_000
# Each poll costs the nodes a little CPU time, of which a slower build would otherwise be charged much more.
POLL_SECONDS = 1
REQUEST_TIMEOUT_SECONDS = 600


class DataSet:
    """Clustered unit vectors. They are generated again for each use, so that they need no memory."""

    def __init__(self, count: int, dimension: int, deleted_count: int):
        self.count = count
        self.dimension = dimension
        self.deleted_rows = numpy.random.default_rng(2).choice(count, deleted_count, replace=False)
        self.queries = self.new_sampler()(QUERY_COUNT)

        best_scores = numpy.full((QUERY_COUNT, K), -numpy.inf)
        for rows, vectors in self.chunks():
            scores = self.queries @ vectors[~numpy.isin(rows, self.deleted_rows)].T
            best_scores = numpy.sort(numpy.hstack([best_scores, scores]))[:, -K:]
        self.kth_scores = best_scores[:, 0]

    def new_sampler(self) -> Callable[[int], Matrix]:
        sample = low_rank(numpy.random.default_rng(1), self.dimension)

        def sample_unit_vectors(count: int) -> Matrix:
            vectors = sample(count)
            unit_vectors: Matrix = vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)
            return unit_vectors

        return sample_unit_vectors

    def chunks(self) -> Iterator[tuple[range, Matrix]]:
        sample = self.new_sampler()
        # The first vectors are the queries.
        sample(QUERY_COUNT)
        for start in range(0, self.count, CHUNK_ROWS):
            rows = range(start, min(start + CHUNK_ROWS, self.count))
            yield rows, sample(len(rows))

    def load(self, collection: omma.Collection) -> None:
        def attributes(image_id: str) -> dict[str, Any]:
            return {"number": int(image_id), "category": f"category {int(image_id) % CATEGORY_COUNT}"}

        for rows, vectors in self.chunks():
            if failed := collection.ingest(vectors, ids=rows, attributes=attributes, progress=False).failed:
                sys.exit(f"{len(failed)} vectors were not stored: {failed[0]}")

    def measure_recall(self, collection: omma.Collection) -> float:
        found_count = 0
        for query, kth_score in zip(self.queries, self.kth_scores, strict=True):
            hits = collection.search(embedding=query, k=K)
            found_count += sum(bool(hit.score >= kth_score - SCORE_TOLERANCE) for hit in hits)
        return found_count / (K * QUERY_COUNT)


class Cluster:
    """A coordinator, and shard nodes that share one replica of one group."""

    def __init__(self, binary: Path, folder: Path, stack: contextlib.ExitStack):
        self.binary = binary
        self.folder = folder
        self.stack = stack
        self.servers: list[Server] = []
        self.nodes: list[Server] = []
        first_node = self.add_node()
        self.coordinator = Server(binary, "coordinator", "coordinator", folder / "coordinator.log", [])
        self.start(self.coordinator, ["--shard-nodes", first_node.address])
        self.wait_until("the cluster has formed", self.has_leaders)

    def add_node(self) -> Server:
        name = f"shard-{len(self.nodes)}"
        node = Server(self.binary, name, "shard", self.folder / f"{name}.log", [])
        self.nodes.append(node)
        flags = ["--data", self.folder / name, "--advertise", node.address, "--peers", self.nodes[0].address]
        flags += ["--onnxruntime", run(self.binary, "runtime-library").strip(), "--device", "cpu"]
        # Without a log, a replica of any size gets a snapshot.
        flags += ["--groups", "1", "--replication", "1", "--snapshot-every", "20", "--keep-logs", "1"]
        self.start(node, flags)
        return node

    def start(self, server: Server, flags: list[Any]) -> None:
        server.flags = flags
        server.start()
        self.servers.append(server)
        self.stack.callback(server.kill)

    def omma(self, *arguments: str, check: bool = True) -> Any:
        endpoint = f"http://{self.coordinator.address}"
        return run(self.binary, *arguments, "--json", "--endpoint", endpoint, check=check)

    def status(self) -> Any:
        return self.omma("status", "--timeout", "5s", check=False) or {"nodes": [], "groups": []}

    def node_state(self, node: Server) -> str | None:
        return next((each["state"] for each in self.status()["nodes"] if each["address"] == node.address), None)

    def has_leaders(self) -> bool:
        # The first group holds the cluster's metadata.
        return [bool(int(group["leader_node_id"] or 0)) for group in self.status()["groups"]] == [True, True]

    def wait_until(self, description: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + INDEXING_TIMEOUT
        while not condition():
            for server in self.servers:
                if server.process and server.process.poll() is not None:
                    sys.exit(f"{server.name} has ended:\n{server.log.read_text()[-3000:]}")
            if time.monotonic() > deadline:
                sys.exit(f"timed out waiting until {description}")
            time.sleep(POLL_SECONDS)

    def pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes if node.process]

    def wait_until_idle(self) -> None:
        for pid in self.pids():
            wait_until_idle(pid, IDLE_SECONDS)

    def cpu_seconds(self) -> NDArray[numpy.float64]:
        """Returns the CPU time of each node that is running."""
        return numpy.array([cpu_seconds(pid) for pid in self.pids()])


class Cost(NamedTuple):
    sender_seconds: float
    receiver_seconds: float
    serving_seconds: float
    settled_seconds: float
    recall: float
    receiver_peak_mib: float


def measure(binary: Path, data: DataSet, scratch: Path | None) -> Cost:
    with contextlib.ExitStack() as stack:
        cluster = Cluster(binary, Path(stack.enter_context(tempfile.TemporaryDirectory(dir=scratch))), stack)
        client = stack.enter_context(omma.connect(cluster.coordinator.address, timeout=REQUEST_TIMEOUT_SECONDS))
        collection = client.collection(COLLECTION, create=True, dimension=data.dimension, vector_space="synthetic")
        data.load(collection)
        cluster.wait_until_idle()
        if len(data.deleted_rows):
            collection.delete(map(str, data.deleted_rows))

        # The start of the second node is not part of the measurement.
        cluster.omma("cluster", "pause")
        sender, receiver = cluster.nodes[0], cluster.add_node()
        cluster.wait_until("the second node has joined", lambda: cluster.node_state(receiver))
        cluster.wait_until_idle()
        cluster.omma("cluster", "drain", "--no-wait", sender.address)

        at_start = cluster.cpu_seconds()
        cluster.omma("cluster", "resume")
        cluster.wait_until("the replica has moved", lambda: cluster.node_state(sender) == "drained")
        sender_seconds, receiver_seconds = cluster.cpu_seconds() - at_start
        sender.kill()
        cluster.wait_until("the second node leads", cluster.has_leaders)

        if (recall := data.measure_recall(collection)) < TARGET_RECALL:
            # Only the calibration can raise the recall.
            cluster.wait_until("the index is calibrated", lambda: collection.info().recalls)
            receiver_seconds = cluster.cpu_seconds()[0] - at_start[1]
            recall = data.measure_recall(collection)

        cluster.wait_until_idle()
        return Cost(
            sender_seconds=sender_seconds,
            receiver_seconds=receiver_seconds,
            serving_seconds=sender_seconds + receiver_seconds,
            settled_seconds=sender_seconds + cluster.cpu_seconds()[0] - at_start[1],
            recall=recall,
            receiver_peak_mib=read_proc_value(cluster.pids()[0], "status", "VmHWM") * 1024 / MIB,
        )


def main() -> None:
    parser = argparse.ArgumentParser(prog="measure-new-replica", description=__doc__)
    parser.add_argument("baseline", type=Path, help="the omma executable to compare with")
    parser.add_argument("candidate", type=Path, help="the omma executable to measure")
    parser.add_argument("--count", type=int, default=1_000_000, help="the number of vectors (default: %(default)s)")
    parser.add_argument("--dimension", type=int, default=512, help="their dimension (default: %(default)s)")
    parser.add_argument("--deleted", type=int, default=0, help="how many of them to delete before the move")
    parser.add_argument("--scratch", type=Path, help="the folder for the nodes' data (default: a temporary one)")
    arguments = parser.parse_args()

    data = DataSet(arguments.count, arguments.dimension, arguments.deleted)
    print(f"## CPU seconds for a new replica of {data.count:,} vectors with {data.dimension} dimensions")
    print_header("Build", "Sender", "Receiver", "Until serving", "Until settled", "Recall@10", "Receiver's peak MiB")
    costs = []
    for name in ("baseline", "candidate"):
        costs.append(measure(getattr(arguments, name).resolve(), data, arguments.scratch))
        print_row(name, *costs[-1])

    baseline, candidate = costs
    print_row("candidate / baseline", *(ours / theirs for ours, theirs in zip(candidate, baseline, strict=True)))
    if min(baseline.recall, candidate.recall) < TARGET_RECALL:
        sys.exit(f"a replica has not reached the target recall of {TARGET_RECALL}")


if __name__ == "__main__":
    main()
