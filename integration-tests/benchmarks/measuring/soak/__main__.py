"""Runs three nodes and a coordinator under constant load and periodic faults.

Fails if a request fails, a write is lost, replicas differ, or resource usage or latency keeps growing.
"""

import argparse
import pathlib
import random
import shutil
import signal
import sys

import omma

from ..cluster import RELEASE, WORK, Cluster
from . import faults, replicas, report
from .sampling import SAMPLE_SECONDS, Sampler
from .schedule import Schedule, Task
from .workload import REQUEST_TIMEOUT, Workload

# docs/internals/testing.md explains why these settings differ from the defaults.
GROUP_COUNT = 2
SHARD_FLAGS = [
    "election-timeout=3000",
    "ivf-threshold=2000",
    "cache-mib=4",
    "snapshot-every=100",
    "keep-logs=50",
    "max-connection-age-seconds=600",
]
COORDINATOR_FLAGS = ["deleted-collection-retention=5m", "max-connection-age-seconds=600"]


def parse_arguments():
    parser = argparse.ArgumentParser(prog="integration-tests/benchmarks/soak", description=__doc__)
    parser.add_argument("--binaries", type=pathlib.Path, default=RELEASE, help="folder of omma (default: target/release)")
    parser.add_argument("--minutes", type=float, default=120, help="duration of the load (default: 120)")
    parser.add_argument("--output", type=pathlib.Path, default=WORK / "soak", help="default: target/measure/soak")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="seed of the data (default: random)")
    parser.add_argument("--report-only", action="store_true", help="only evaluate and plot the samples in --output")
    arguments = parser.parse_args()
    if arguments.minutes < 3:
        parser.error("--minutes must be at least 3, so that every operation runs")
    return arguments


def soak(cluster, arguments):
    """Runs the load and the final checks, and returns the number of failures."""
    client = omma.connect(f"http://{cluster.coordinator.address}", timeout=REQUEST_TIMEOUT)
    workload = Workload(cluster, client, arguments.seed)
    workload.fill()

    schedule = Schedule(arguments.minutes * 60)
    sampler = Sampler(cluster, schedule, workload.backups, arguments.output / report.SAMPLES_FILE)
    schedule.run([*workload.tasks(), faults.task(cluster, schedule), Task("sample", SAMPLE_SECONDS, sampler.sample)])

    schedule.attempt("final check of the vectors", workload.vectors.check_all)
    schedule.attempt("final check of the photos", workload.photos.check_all)
    schedule.attempt("final check of the backups", workload.verify_backups)
    schedule.attempt("final check of the replicas", lambda: replicas.check_agreement(cluster))
    schedule.print_summary()
    return schedule.failures.total()


def run_cluster(arguments):
    """Soaks a new cluster, keeps its logs, and returns the number of failures."""
    print(f"Seed: {arguments.seed}", flush=True)
    with Cluster(
        nodes=3,
        groups=GROUP_COUNT,
        shard_flags=SHARD_FLAGS,
        coordinator_flags=COORDINATOR_FLAGS,
        binary=arguments.binaries.resolve() / "omma",
        work=arguments.output,
    ) as cluster:
        try:
            return soak(cluster, arguments)
        finally:
            for server in cluster.servers():
                shutil.copy(server.log, arguments.output)


def main():
    arguments = parse_arguments()
    # Stop the servers on SIGTERM, as on Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failure_count = 0 if arguments.report_only else run_cluster(arguments)
    growing = report.evaluate(arguments.output)
    if failure_count or growing:
        sys.exit(f"FAILED: {failure_count} operations failed, and {len(growing)} series did not level off")


main()
