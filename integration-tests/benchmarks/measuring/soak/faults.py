"""Kills and freezes one shard node at a time."""

import signal

from .schedule import Task

# A restart hides leaks, so no other server is ever killed.
RESTARTED_NODE = "shard-2"
INTERVAL_SECONDS = 300


def kill(server, seconds, schedule):
    server.kill()
    if not schedule.stopped.wait(seconds):
        server.start()


def freeze(server, seconds, schedule):
    process = server.process
    process.send_signal(signal.SIGSTOP)
    schedule.stopped.wait(seconds)
    process.send_signal(signal.SIGCONT)


# Each fault with its node and its duration in seconds. The long outage outlasts the Raft log, which forces a snapshot.
CYCLE = [(kill, RESTARTED_NODE, 120), (freeze, "shard-0", 10), (kill, RESTARTED_NODE, 5), (freeze, "shard-1", 10)]


def task(cluster, schedule):
    """Returns the task that injects the faults. A short test compresses the cycle, so that each fault occurs."""
    interval = min(INTERVAL_SECONDS, schedule.duration_seconds / (len(CYCLE) + 1))
    nodes = {server.name: server for server in cluster.shards}

    def inject(number):
        fault, name, seconds = CYCLE[(number - 1) % len(CYCLE)]
        seconds = min(seconds, interval / 2)
        schedule.log(f"{fault.__name__} {name} for {seconds:.0f} s")
        fault(nodes[name], seconds, schedule)

    return Task("fault", interval, inject)
