"""Benchmarks Omma with millions of vectors, churn, many shard groups, text, and single writes."""

import collections
import contextlib
import itertools
import json
import os
import random
import statistics
import string
import subprocess
import threading
import time
import urllib.request
from typing import NamedTuple

from . import plot
from .capacity import measure_capacity
from .cluster import IDLE_TIMEOUT, INDEXING_TIMEOUT, WORK, Cluster, cpu_seconds
from .table import print_header, print_row

# The number of queries for measuring recall and cost. Each timed query runs only once, to avoid cache hits.
RECALL_QUERIES = 500
TIMED_QUERIES = 2_000
BULK_LOAD_FLAGS = ["--batch", 256, "--timeout", "10m"]
SIZES = (100_000, 300_000, 1_000_000, 2_000_000, 3_000_000, 5_000_000, 10_000_000)
VOCABULARY_SIZE = 10_000
OTHER_SEARCHES = {
    "accuracy 0.7": ["--accuracy", 0.7],
    "filter of 30 %": ["--selectivity", 0.3],
    "filter of 1 %": ["--selectivity", 0.01],
}


class SearchMetrics(NamedTuple):
    recall: float
    cpu_ms: float
    median_ms: float
    p99_ms: float


def store(cluster, data, *extra_flags):
    """Stores vectors, and returns the CPU seconds until the servers are idle again."""
    before = cluster.cpu_seconds()
    cluster.bench("ingest", *data, *extra_flags, *BULK_LOAD_FLAGS, "--settle", f"{INDEXING_TIMEOUT}s")
    cluster.wait_idle()
    return cluster.cpu_seconds() - before


def single_pass_flags(query_count):
    """Returns the flags that make `omma-bench` send each query once, from one client."""
    return ["--queries", query_count, "--requests", query_count, "--warm-up", "0s", "--clients", 1]


def search(cluster, data, *extra_flags):
    """Returns recall@10, and the CPU time, median latency and p99 latency in milliseconds with one client."""
    recall = cluster.bench("search", *data, *extra_flags, *single_pass_flags(RECALL_QUERIES))["recall"]["mean"]
    report = cluster.bench("search", *data, *extra_flags, *single_pass_flags(TIMED_QUERIES), "--no-recall")
    latency = report["latency"]
    return SearchMetrics(recall, report["server_cpu_ms_per_item"], latency["p50"] * 1e3, latency["p99"] * 1e3)


def format_metrics(metrics):
    return [f"{metrics.recall:.3f}", f"{metrics.cpu_ms:.1f}", f"{metrics.median_ms:.1f}", f"{metrics.p99_ms:.1f}"]


def disk_bytes(cluster):
    return sum(file.stat().st_blocks * 512 for file in cluster.folder.rglob("*") if file.is_file())


class PeakMemory:
    """Tracks the servers' peak anonymous memory in the background, until a server is killed."""

    def __init__(self, cluster):
        self.bytes = 0
        threading.Thread(target=self.watch, args=[cluster], daemon=True).start()

    def watch(self, cluster):
        with contextlib.suppress(AttributeError, KeyError, OSError):
            while True:
                self.bytes = max(self.bytes, cluster.resident_bytes())
                time.sleep(0.1)


def restart_seconds(cluster, data):
    """Kills and restarts a single server, and returns the seconds until its first successful search."""
    cluster.coordinator.kill()
    started_at = time.monotonic()
    cluster.coordinator.start()
    single_search = ["bench", "search", *data, "--no-recall", "--queries", 1, "--requests", 1, "--warm-up", "0s"]
    cluster.wait("available", 600, lambda: (cluster.omma(*single_search, check=False) or {}).get("images"))
    return time.monotonic() - started_at


def measure_growth(count, dimension, memory, shard_flags):
    """Measures one server, limited to `memory` bytes, while it grows to `count` vectors. Writes a plot."""
    print_header(
        "images",
        "memory, MB",
        "at the peak",
        "disk, MB",
        "CPU min per million",
        "recall@10",
        "CPU ms",
        "median ms",
        "p99 ms",
    )
    with Cluster(memory=memory, shard_flags=shard_flags) as cluster:
        peak = PeakMemory(cluster)
        stored = 0
        plots = collections.defaultdict(list)
        for size in [*(size for size in SIZES if size < count), count]:
            data = ["--count", size, "--dimension", dimension]
            minutes = store(cluster, data, "--skip", stored) / 60 / (size - stored) * 1e6
            metrics = search(cluster, data)
            resident = cluster.resident_bytes() / 1e6
            disk = disk_bytes(cluster) / 1e6
            print_row(
                f"{size:,}",
                f"{resident:,.0f}",
                f"{peak.bytes / 1e6:,.0f}",
                f"{disk:,.0f}",
                f"{minutes:.1f}",
                *format_metrics(metrics),
            )
            stored = size
            plots["memory, GB"].append((size, resident / 1e3))
            plots["disk, GB"].append((size, disk / 1e3))
            plots["CPU ms per query"].append((size, metrics.cpu_ms))

        (WORK / "large-growth.svg").write_text(plot.panels(plots.items()))

        print_header("search", "recall@10", "CPU ms", "median ms", "p99 ms")
        for name, flags in OTHER_SEARCHES.items():
            print_row(name, *format_metrics(search(cluster, data, *flags)))
        seconds = [f"{restart_seconds(cluster, data):.1f}" for _ in range(3)]
        print(f"\nFirst response after kill -9: {', '.join(seconds)} s")


def measure_churn(count, dimension, memory, shard_flags):
    """Replaces a scattered third of the vectors with vectors from new clusters."""
    print_header("", "CPU min for the writes", "memory at the peak, MB", "recall@10", "CPU ms", "median ms", "p99 ms")
    with Cluster(memory=memory, shard_flags=shard_flags) as cluster:
        peak = PeakMemory(cluster)
        for name, replaced in (("before", 0), ("after", 34)):
            data = ["--count", count, "--dimension", dimension, "--replaced", replaced]
            minutes = store(cluster, data) / 60
            print_row(name, f"{minutes:.1f}", f"{peak.bytes / 1e6:,.0f}", *format_metrics(search(cluster, data)))


def measure_memory_limit(count, dimension, memory, shard_flags):
    """Exceeds the memory limit, and checks that the server rejects writes, stays available and can restart."""
    print_header("images", "memory, MB", "at the peak")
    with Cluster(groups=4, memory=memory, shard_flags=shard_flags) as cluster:
        peak = PeakMemory(cluster)
        step = 50_000
        vectors = ["--dimension", dimension]
        for stored in range(0, count, step):
            errors = cluster.bench("ingest", *vectors, "--count", stored + step, "--skip", stored)["errors"]
            print_row(f"{stored + step:,}", f"{cluster.resident_bytes() / 1e6:,.0f}", f"{peak.bytes / 1e6:,.0f}")
            if errors:
                break

        if set(errors) != {"ResourceExhausted MEMORY_FULL"}:
            raise SystemExit(f"expected MEMORY_FULL, but got {errors}")
        cluster.wait_idle()
        print(f"\nFirst response after kill -9: {restart_seconds(cluster, [*vectors, '--count', stored]):.1f} s")
        cluster.wait_idle()


def idle_percent(pid):
    """Returns a process's CPU usage in percent of a core, once it has been low and stable for 30 seconds."""
    samples = []
    for _ in range(IDLE_TIMEOUT // 10):
        before = cpu_seconds(pid)
        time.sleep(10)
        samples = [*samples[-2:], (cpu_seconds(pid) - before) * 10]
        if len(samples) == 3 and max(samples) < min(1.25 * min(samples) + 1, 40):
            return statistics.median(samples)
    raise SystemExit(f"not idle after {IDLE_TIMEOUT} s")


def measure_shard_groups(count, dimension, _memory, shard_flags):
    """Compares three-node clusters with 4, 16 and 64 shard groups, three replicas and the same vectors."""
    print_header(
        "groups",
        "idle node, % of a core",
        "its memory, MB",
        "its threads",
        "status, KB",
        "recall@10",
        "CPU ms",
        "median ms",
        "p99 ms",
    )
    data = ["--count", count, "--dimension", dimension]
    for number in (4, 16, 64):
        with Cluster(nodes=3, groups=number, shard_flags=shard_flags) as cluster:
            cluster.bench("ingest", *data, "--settle", f"{INDEXING_TIMEOUT}s")
            node = cluster.shards[0].process.pid
            idle = idle_percent(node)
            memory, threads = subprocess.check_output(["ps", "-o", "rss=,nlwp=", "-p", str(node)]).split()
            status = len(json.dumps(cluster.omma("status"))) / 1e3
            print_row(
                number,
                f"{idle:.1f}",
                int(memory) * 1024 // 10**6,
                int(threads),
                f"{status:.0f}",
                *format_metrics(search(cluster, data)),
            )


def random_texts(count, word_count):
    """Returns `count` texts of made-up words, whose frequencies follow Zipf's law."""
    rng = random.Random(1)
    words = ["".join(rng.choices(string.ascii_lowercase, k=6)) for _ in range(VOCABULARY_SIZE)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, VOCABULARY_SIZE + 1)))
    return [" ".join(rng.choices(words, cum_weights=weights, k=word_count)) for _ in range(count)]


def memory_with_titles(cluster, collection, titles):
    """Creates a collection with an image for each title. Returns the memory of its indexes, in bytes per image."""
    cluster.omma("collection", "create", "-c", collection, "--vector-space", "unused", "--dimension", 2)
    url = f"http://{cluster.http_address}/v1/collections/{collection}/images"
    images = [{"id": str(n), "embedding": [1, n / len(titles)], "attributes": {"title": t}} for n, t in enumerate(titles)]
    batch_size = 256
    for start in range(0, len(images), batch_size):
        urllib.request.urlopen(url, json.dumps({"images": images[start : start + batch_size]}).encode()).close()

    cluster.wait_idle()
    info = cluster.omma("collection", "get", "-c", collection)
    return int(info["memory_bytes"]) / int(info["image_count"])


def measure_text_memory(count, _dimension, _memory, shard_flags):
    """Measures how much index memory a short and a long text add to an image."""
    print_header("words", "bytes per image")
    with Cluster(shard_flags=shard_flags) as cluster:
        baseline = memory_with_titles(cluster, "no-words", [""] * count)
        for word_count in (6, 100):
            memory = memory_with_titles(cluster, f"words-{word_count}", random_texts(count, word_count))
            print_row(word_count, f"{memory - baseline:.0f}")


def sync_seconds(path):
    """Returns the median time to append and fdatasync as many bytes as a typical log entry."""
    durations = []
    with open(path, "wb", buffering=0) as file:
        for _ in range(200):
            started_at = time.perf_counter()
            file.write(os.urandom(2_500))
            os.fdatasync(file.fileno())
            durations.append(time.perf_counter() - started_at)
    return statistics.median(durations)


def measure_single_writes(count, dimension, _memory, shard_flags):
    """Writes one vector per request to three nodes: `count` from 128 clients, and `count` / 20 from one client."""
    print_header("writers", "writes per second", "median ms")
    with Cluster(nodes=3, shard_flags=shard_flags) as cluster:
        syncs = []
        for writers, vector_count in ((128, count), (1, max(count // 20, 1))):
            data = ["-c", f"by-{writers}", "--count", vector_count, "--dimension", dimension]
            report = cluster.bench("ingest", *data, "--batch", 1, "--clients", writers)
            print_row(writers, f"{report['images_per_second']:,.0f}", f"{report['latency']['p50'] * 1e3:.1f}")
            # Disk speed varies, so measure it before and after the single-client run.
            cluster.wait_idle()
            syncs.append(sync_seconds(cluster.folder / "sync"))
        print(f"\nfdatasync latency: {statistics.mean(syncs) * 1e3:.2f} ms")


BENCHMARKS = {
    "growth": measure_growth,
    "churn": measure_churn,
    "full": measure_memory_limit,
    "groups": measure_shard_groups,
    "capacity": measure_capacity,
    "text": measure_text_memory,
    "writes": measure_single_writes,
}
