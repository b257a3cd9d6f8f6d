"""Measures Omma alone: millions of vectors, their replacement, many shard groups or collections, and single writes."""

import contextlib
import json
import os
import statistics
import subprocess
import threading
import time

from . import plot
from .cluster import IDLE, SETTLE, WORK, Cluster, cpu_seconds
from .table import head, row

# Recall is that of so many queries. Costs are those of so many others, each asked once: no cache has their candidates.
CHECKED, TIMED = 500, 2_000
SIZES = (100_000, 300_000, 1_000_000, 2_000_000, 3_000_000, 5_000_000)
OTHER_SEARCHES = {"accuracy 0.7": ["--accuracy", 0.7], "filter of 30 %": ["--share", 0.3], "filter of 1 %": ["--share", 0.01]}


def store(cluster, data, *more):
    """Stores vectors, and returns the CPU seconds until the servers are idle again."""
    taken = lambda: sum(cpu_seconds(server.process.pid) for server in cluster.servers())
    before = taken()
    cluster.bench("ingest", *data, *more, "--settle", f"{SETTLE}s")
    cluster.wait_idle()
    return taken() - before


def search(cluster, data, *more):
    """Recall@10, CPU time, and the median and the 99th percentile of one client's waits, in milliseconds."""
    once = lambda count: ["--queries", count, "--requests", count, "--warm-up", "0s", "--clients", 1]
    recall = cluster.bench("search", *data, *more, *once(CHECKED))["recall"]["mean"]
    # In a pause an index tries the queries that it has got.
    time.sleep(3)
    if cluster.nodes == 1:
        cluster.wait_idle()
    report = cluster.bench("search", *data, *more, *once(TIMED), "--no-recall")
    return recall, report["server_cpu_milliseconds_each"], report["latency"]["p50"] * 1e3, report["latency"]["p99"] * 1e3


def shown(searched):
    return [f"{searched[0]:.3f}", *(f"{milliseconds:.1f}" for milliseconds in searched[1:])]


def disk_bytes(cluster):
    return sum(file.stat().st_blocks * 512 for file in cluster.folder.rglob("*") if file.is_file())


def watch_peak(cluster):
    """A list whose only item is the most memory that the servers have taken, without files."""
    peak = [0]

    def watch():
        # It ends with the first kill.
        with contextlib.suppress(AttributeError, IndexError, OSError):
            while True:
                peak[0] = max(peak[0], cluster.resident_bytes())
                time.sleep(0.1)

    threading.Thread(target=watch, daemon=True).start()
    return peak


def first_answer_after_kill(cluster, data):
    cluster.coordinator.kill()
    begun = time.monotonic()
    cluster.coordinator.start()
    one = ["bench", "search", *data, "--no-recall", "--queries", 1, "--requests", 1, "--warm-up", "0s"]
    cluster.wait("it answers", 600, lambda: (cluster.omma(*one, check=False) or {}).get("images"))
    return time.monotonic() - begun


def growth(count, dimension, memory, shard_flags):
    """One server within `memory` bytes, while it grows to `count` vectors. Writes a plot."""
    head("images", "memory, MB", "at the peak", "disk, MB", "CPU min per million", "recall@10", "CPU ms", "median ms", "p99 ms")
    with Cluster(memory=memory, shard_flags=shard_flags) as cluster:
        peak, stored, points = watch_peak(cluster), 0, []
        for size in [*(size for size in SIZES if size < count), count]:
            data = ["--count", size, "--dimension", dimension]
            minutes = store(cluster, data, "--skip", stored) / 60 / (size - stored) * 1e6
            searched = search(cluster, data)
            resident, disk = cluster.resident_bytes() / 1e6, disk_bytes(cluster) / 1e6
            row(f"{size:,}", f"{resident:,.0f}", f"{peak[0] / 1e6:,.0f}", f"{disk:,.0f}", f"{minutes:.1f}", *shown(searched))
            stored = size
            points.append((size, resident / 1e3, disk / 1e3, searched[1]))
        titles = ["memory, GB", "disk, GB", "CPU ms for a search"]
        plots = [(title, [(point[0], point[i]) for point in points]) for i, title in enumerate(titles, 1)]
        (WORK / "large-growth.svg").write_text(plot.panels(plots))
        head("search", "recall@10", "CPU ms", "median ms", "p99 ms")
        for name, flags in OTHER_SEARCHES.items():
            row(name, *shown(search(cluster, data, *flags)))
        seconds = [f"{first_answer_after_kill(cluster, data):.1f}" for _ in range(3)]
        print(f"\nFirst answer after kill -9: {', '.join(seconds)} s")


def churn(count, dimension, memory, shard_flags):
    """Replaces a third of the vectors, scattered over all, by others from new clusters."""
    head("", "CPU min for the writes", "memory at the peak, MB", "recall@10", "CPU ms", "median ms", "p99 ms")
    with Cluster(memory=memory, shard_flags=shard_flags) as cluster:
        peak = watch_peak(cluster)
        for name, replaced in (("before", 0), ("after", 34)):
            data = ["--count", count, "--dimension", dimension, "--replaced", replaced]
            minutes = store(cluster, data) / 60
            row(name, f"{minutes:.1f}", f"{peak[0] / 1e6:,.0f}", *shown(search(cluster, data)))


def full(count, dimension, memory, shard_flags):
    """Sends four groups more than `memory` holds. Fails unless the server refuses, goes on answering, and can start again."""
    head("images", "memory, MB", "at the peak")
    with Cluster(groups=4, memory=memory, shard_flags=shard_flags) as cluster:
        peak, step, vectors = watch_peak(cluster), 50_000, ["--dimension", dimension]
        for stored in range(0, count, step):
            errors = cluster.bench("ingest", *vectors, "--count", stored + step, "--skip", stored)["errors"]
            row(f"{stored + step:,}", f"{cluster.resident_bytes() / 1e6:,.0f}", f"{peak[0] / 1e6:,.0f}")
            if errors:
                break
        if set(errors) != {"ResourceExhausted MEMORY_FULL"}:
            raise SystemExit(f"the server should have said that its memory is full, not {errors}")
        cluster.wait_idle()
        print(f"\nFirst answer after kill -9: {first_answer_after_kill(cluster, [*vectors, '--count', stored]):.1f} s")
        cluster.wait_idle()


def idle_percent(pid):
    """What a process takes of a core once that has stayed the same for half a minute, and is not a whole builder's share."""
    taken = []
    for _ in range(IDLE // 10):
        before = cpu_seconds(pid)
        time.sleep(10)
        taken = [*taken[-2:], (cpu_seconds(pid) - before) * 10]
        if len(taken) == 3 and max(taken) < min(1.25 * min(taken) + 1, 40):
            return statistics.median(taken)
    raise SystemExit(f"not idle after {IDLE} s")


def groups(count, dimension, _memory, shard_flags):
    """Three nodes with three replicas of 4, 16 and 64 groups, and the same vectors in each cluster."""
    head("groups", "idle node, % of a core", "its memory, MB", "its threads", "status, KB", "recall@10", "CPU ms", "median ms", "p99 ms")
    data = ["--count", count, "--dimension", dimension]
    for number in (4, 16, 64):
        with Cluster(nodes=3, groups=number, shard_flags=shard_flags) as cluster:
            cluster.bench("ingest", *data, "--settle", f"{SETTLE}s")
            node = cluster.shards[0].process.pid
            idle = idle_percent(node)
            memory, threads = subprocess.check_output(["ps", "-o", "rss=,nlwp=", "-p", str(node)]).split()
            status = len(json.dumps(cluster.omma("status"))) / 1e3
            row(number, f"{idle:.1f}", int(memory) * 1024 // 10**6, int(threads), f"{status:.0f}", *shown(search(cluster, data)))


def tiny(_count, dimension, _memory, shard_flags):
    """What each of many collections with one image adds to a server."""
    head("collections", "memory, KB each", "disk, KB each")
    with Cluster(shard_flags=shard_flags) as cluster:

        def after(numbers):
            for number in numbers:
                cluster.bench("ingest", "-c", f"tiny-{number}", "--count", 1, "--dimension", dimension, "--clusters", 1)
            cluster.wait_idle()
            return cluster.resident_bytes(), disk_bytes(cluster)

        # The first ones also start threads and fill caches.
        before, then = after(range(100)), after(range(100, 900))
        row(800, *(f"{(more - less) / 800 / 1e3:.0f}" for less, more in zip(before, then)))


def sync_seconds(path):
    """The median time to append as many bytes as a log entry has, with fdatasync."""
    took = []
    with open(path, "wb", buffering=0) as file:
        for _ in range(200):
            begun = time.perf_counter()
            file.write(os.urandom(2_500))
            os.fdatasync(file.fileno())
            took.append(time.perf_counter() - begun)
    return statistics.median(took)


def writes(count, dimension, _memory, shard_flags):
    """Three nodes store one vector for each request: `count` from 128 writers, and a twentieth of that from one."""
    head("writers", "stored in a second", "median ms")
    with Cluster(nodes=3, shard_flags=shard_flags) as cluster:
        syncs = []
        for writers, share in ((128, count), (1, max(count // 20, 1))):
            data = ["-c", f"by-{writers}", "--count", share, "--dimension", dimension]
            report = cluster.bench("ingest", *data, "--batch", 1, "--clients", writers)
            row(writers, f"{report['images_per_second']:,.0f}", f"{report['latency']['p50'] * 1e3:.1f}")
            # The speed of a disk varies, so it is taken before and after the lone writer.
            cluster.wait_idle()
            syncs.append(sync_seconds(cluster.folder / "sync"))
        print(f"\nA sync of the disk: {statistics.mean(syncs) * 1e3:.2f} ms")
