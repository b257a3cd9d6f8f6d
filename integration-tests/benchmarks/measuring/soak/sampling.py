"""Appends resource usage and latency to a CSV file, one value in each row. Needs Linux."""

import collections
import contextlib
import csv
import os
import pathlib

from ..cluster import read_proc_value
from .trend import quantile

SAMPLE_SECONDS = 10
TIMED_TASKS = ["search", "write"]
PROC = pathlib.Path("/proc")


def stat_fields(pid):
    """Returns the fields of /proc/PID/stat that follow the program's name."""
    return (PROC / str(pid) / "stat").read_text().rsplit(")", 1)[1].split()


def children_by_parent():
    children = collections.defaultdict(list)
    for pid in filter(str.isdigit, os.listdir(PROC)):
        with contextlib.suppress(OSError):
            parent = int(stat_fields(pid)[1])
            children[parent].append(int(pid))
    return children


def tree_usage(pid, children):
    """Returns the total usage of a process and its descendants. A process may exit while it is being read."""
    usage = collections.Counter()
    with contextlib.suppress(OSError, KeyError):
        # User and system time, of the process and of its children that have exited.
        usage["cpu_seconds"] = sum(map(int, stat_fields(pid)[11:15])) / os.sysconf("SC_CLK_TCK")
        usage["threads"] = read_proc_value(pid, "status", "Threads")
        memory_kib = sum(read_proc_value(pid, "status", key) for key in ("RssAnon", "RssShmem", "VmSwap"))
        usage["memory_mb"] = memory_kib * 1024 / 1e6
        usage["file_descriptors"] = len(os.listdir(PROC / str(pid) / "fd"))
    for child in children[pid]:
        usage.update(tree_usage(child, children))
    return usage


def disk_mb(folder):
    blocks = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += pathlib.Path(parent, name).stat().st_blocks
    return blocks * 512 / 1e6


class Sampler:
    def __init__(self, cluster, schedule, backups, path):
        self.cluster = cluster
        self.schedule = schedule
        self.folders = [backups, *(cluster.folder / server.name for server in cluster.shards)]
        self.path = path
        # The time and the CPU seconds of each process ID at its previous sample.
        self.previous_cpu = {}
        path.write_text("seconds,metric,source,value\n")

    def sample(self, _number):
        seconds = round(self.schedule.elapsed())
        with self.path.open("a", newline="") as file:
            for metric, source, value in self.measure():
                csv.writer(file, lineterminator="\n").writerow([seconds, metric, source, round(value, 2)])

    def measure(self):
        children = children_by_parent()
        for server in self.cluster.servers():
            yield from self.measure_server(server, children)
        for folder in self.folders:
            yield "disk_mb", folder.name, disk_mb(folder)

        latencies = self.schedule.take_latencies()
        for name in TIMED_TASKS:
            if latencies[name]:
                yield f"{name}_ms", "median", quantile(latencies[name], 0.5) * 1e3
                yield f"{name}_ms", "p90", quantile(latencies[name], 0.9) * 1e3
        yield "load_average", "machine", os.getloadavg()[0]

    def measure_server(self, server, children):
        process = server.process
        if process is None:
            return
        if process.poll() is not None and server.process is process:
            self.schedule.stopped.set()
            raise RuntimeError(f"{server.name} exited with status {process.returncode}")

        usage = tree_usage(process.pid, children)
        for metric, value in usage.items():
            yield metric, server.name, value

        now = self.schedule.elapsed()
        if process.pid in self.previous_cpu:
            then, cpu_seconds = self.previous_cpu[process.pid]
            yield "cpu_percent", server.name, 100 * max(usage["cpu_seconds"] - cpu_seconds, 0) / (now - then)
        self.previous_cpu[process.pid] = (now, usage["cpu_seconds"])
