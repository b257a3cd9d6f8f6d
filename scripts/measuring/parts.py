"""The parts of the measurement. Each is a generator, which yields its results again whenever there are more."""

import json
import os
import socket
import subprocess
import threading
import time

from .cluster import OMMA, RELEASE, ROOT, SETTLE, WORK, Cluster, run

# Default number of candidates that a search keeps (efSearch).
DEFAULT_EF = 192
CLIENTS = 4
SETTLED = ["--settle", f"{SETTLE}s"]
FSYNCS = ["omma_log_fsync_seconds_count", "omma_log_fsync_entries_sum"]
BENCHES = ["encoder", "store", "proposals", "images", "index", "merge"]


def ingest(cluster, dataset):
    report = cluster.bench("ingest", *dataset.flags(), "--clients", CLIENTS, *SETTLED)
    cluster.wait_idle()
    return report


def search(cluster, dataset, seconds):
    words = [*dataset.flags(), "--clients", CLIENTS, "--lasts", f"{seconds}s"]
    report = cluster.bench("search", *words)
    return {
        "recall": report["recall"]["mean"],
        "cpu_ms": report["server_cpu_milliseconds_each"],
        "per_second": report["images_per_second"],
    }


def of_each(datasets, measure, settings):
    """Runs a measurement on every dataset. The results have the datasets' names."""
    found = {}
    for dataset in datasets:
        found[dataset.name] = measure(dataset, settings)
        yield found


def cluster_of_three(dataset, settings):
    """Ingest and search with three nodes and replication 3, with one node, and with the library."""
    with Cluster() as cluster:
        one = {"ingest": costs(ingest(cluster, dataset)), "search": search(cluster, dataset, settings.seconds)}
    with Cluster(nodes=3) as cluster:
        three = {"ingest": costs(ingest(cluster, dataset)), "search": search(cluster, dataset, settings.seconds)}
    flags = ["--threads", CLIENTS, "--seconds", settings.seconds, "--ef", DEFAULT_EF]
    whole, eights, third = dataset.bare(*flags), dataset.bare(*flags, "--kind", "i8"), settings.third(dataset)
    cost = lambda found: found["searches"][0]["cpu_milliseconds_each"]
    return {
        "one": one,
        "three": three,
        "bare_insert_cpu_seconds": whole["insert_cpu_seconds"],
        "bare_insert_i8_cpu_seconds": eights["insert_cpu_seconds"],
        "three_graphs_ratio": 3 * cost(third.bare(*flags)) / cost(whole) if third else None,
    }


def costs(report):
    return {
        "images": report["images"],
        "seconds": report["seconds"],
        "settled_seconds": report["settled_seconds"],
        "cpu_seconds": sum(server["cpu_seconds"] for server in report["servers"]),
    }


def proposals(settings):
    """Writes of single images to three nodes, by many writers and by one. Also times an fsync and a round trip."""
    words = ["ingest", "--dimension", 512, "--batch", 1, "--metric", ",".join(FSYNCS)]
    with Cluster(nodes=3) as cluster:
        many = cluster.bench(*words, "--clients", 128, "--count", settings.writes, "--collection", "many")
        cluster.wait_idle()
        # Measured before and after, while the servers are idle, because the speed of a disk varies.
        before = fsync_seconds(WORK / "fsync")
        one = cluster.bench(*words, "--clients", 1, "--count", settings.lone_writes, "--collection", "lone")
        fsync = (before + fsync_seconds(WORK / "fsync")) / 2
    grew = lambda report, name: sum(server["metrics"][name] for server in report["servers"])
    yield {
        "writers": 128,
        "per_second": many["images_per_second"],
        "p50_ms": many["latency"]["p50"] * 1e3,
        "per_fsync": grew(many, FSYNCS[1]) / max(grew(many, FSYNCS[0]), 1),
        "lone_p50_ms": one["latency"]["p50"] * 1e3,
        "fsync_ms": fsync * 1e3,
        "round_trip_ms": round_trip_seconds() * 1e3,
    }


def median(values):
    return sorted(values)[len(values) // 2]


def fsync_seconds(path, writes=200, size=2_500):
    """The median time to append as many bytes as a log entry has, with fdatasync."""
    took = []
    with open(path, "wb", buffering=0) as file:
        for _ in range(writes):
            begin = time.perf_counter()
            file.write(os.urandom(size))
            os.fdatasync(file.fileno())
            took.append(time.perf_counter() - begin)
    path.unlink()
    return median(took)


def round_trip_seconds(times=500):
    """The median round trip of one byte over TCP on loopback, between two threads."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = socket.create_connection(server.getsockname())
        peer, _ = server.accept()
    for end in (client, peer):
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def echo():
        while byte := peer.recv(1):
            peer.send(byte)

    threading.Thread(target=echo, daemon=True).start()
    took = []
    for _ in range(times):
        begin = time.perf_counter()
        client.send(b"x")
        client.recv(1)
        took.append(time.perf_counter() - begin)
    client.close()
    return median(took)


def pictures(settings):
    """The rate of the encoder alone, for each batch size, and that of `omma index` with the same pictures."""
    folder, runtime = WORK / "pictures", run(OMMA, "runtime-library").strip()
    encode = lambda *flags, check=True: run(RELEASE / "examples/encoder_rate", folder, "--count", settings.pictures, *flags, check=check)
    found = {"cpu": encode("--onnxruntime", runtime)["batches"], "omma": []}
    # Only an ONNX Runtime for CUDA can use a GPU.
    cuda = encode("--device", "cuda:0", "--onnxruntime", os.environ.get("OMMA_ONNXRUNTIME", runtime), "--batches", "1,8,32,128", check=False)
    found["cuda"] = cuda and cuda["batches"]
    yield found
    with Cluster() as cluster:
        for i in range(5):
            bare = encode("--onnxruntime", runtime, "--batches", "1")["batches"][0]["pictures_per_second"]
            indexed = cluster.omma("index", folder, "--collection", f"pictures-{i}")["images_per_second"]
            found["omma"].append({"bare_per_second": bare, "indexed_per_second": indexed})
            yield found


def benches(_):
    """Criterion's benchmarks of single components: median time in nanoseconds, and number of elements."""
    begin = time.time()
    for name in BENCHES:
        words = ["cargo", "bench", "--workspace", "--bench", name, "--", "--warm-up-time", "1", "--measurement-time", "3"]
        subprocess.run(words, cwd=ROOT, check=True)
    found = {}
    for path in sorted((ROOT / "target/criterion").rglob("new/estimates.json")):
        if path.stat().st_mtime >= begin:
            about = json.loads((path.parent / "benchmark.json").read_text())
            per = about["throughput"] or {}
            nanoseconds = json.loads(path.read_text())["median"]["point_estimate"]
            found[about["full_id"]] = {"nanoseconds": nanoseconds, "elements": per.get("Elements", 1)}
    yield found
