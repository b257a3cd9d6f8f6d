"""Checks that the replicas of each Raft group hold the same data."""

import re
import urllib.request

from ..table import print_header, print_row

CONVERGENCE_TIMEOUT = 300
COMPARISONS = "omma_digests_compared_total"
MISMATCHES = "omma_digest_mismatches_total"
COUNTERS = [COMPARISONS, MISMATCHES, "omma_snapshots_installed_total", "omma_index_rebuilds_total"]


def have_converged(replicas, node_count):
    """Returns whether every node has a reachable replica, and all have the same log position and content."""
    reachable = [replica for replica in replicas if replica["reachable"]]
    states = {(replica["applied_index"], replica["image_count"], replica["digest"]) for replica in reachable}
    return len(reachable) == node_count and len(states) == 1


def read_counter(server, name):
    """Returns the sum of a metric over all its labels."""
    with urllib.request.urlopen(f"http://{server.admin}/metrics", timeout=60) as response:
        text = response.read().decode()
    values = re.findall(rf"^{name}\b.* (\S+)$", text, re.MULTILINE)
    return round(sum(map(float, values)))


def check_agreement(cluster):
    """Fails unless the replicas converge, and the leaders' own digest comparisons under load found no mismatch."""

    def all_converged():
        status = cluster.omma("status", check=False)
        return status and all(have_converged(group["replicas"], cluster.nodes) for group in status["groups"])

    cluster.wait("converged", CONVERGENCE_TIMEOUT, all_converged)

    counters = {name: [read_counter(server, name) for server in cluster.shards] for name in COUNTERS}
    print_header("counter since the last start", *(server.name for server in cluster.shards))
    for name, values in counters.items():
        print_row(name, *values)
    assert any(counters[COMPARISONS]), "the leaders compared no digests"
    assert not any(counters[MISMATCHES]), "replicas diverged under load"
