"""Runs tasks at fixed rates, and records their latencies and failures."""

import collections
import math
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

from ..table import print_header, print_row

# A task fails if it is still behind its schedule this many seconds after the end.
MAX_OVERRUN_SECONDS = 120


class Task(NamedTuple):
    name: str
    interval_seconds: float
    # Receives the number of the run, starting at 1.
    action: Callable[[int], object]


class Schedule:
    """An open-loop schedule with one thread for each task.

    A slow run does not shift the due times of later runs. As in wrk2, latency is measured from the due time, which avoids
    coordinated omission.
    """

    def __init__(self, duration_seconds):
        self.duration_seconds = duration_seconds
        self.started_at = time.monotonic()
        self.stopped = threading.Event()
        self.lock = threading.Lock()
        self.latencies = collections.defaultdict(list)
        self.attempts = collections.Counter()
        self.failures = collections.Counter()

    def elapsed(self):
        return time.monotonic() - self.started_at

    def log(self, message):
        print(f"{self.elapsed() / 60:6.1f} min  {message}", flush=True)

    def run(self, tasks):
        threads = [threading.Thread(target=self.repeat, args=[task], daemon=True) for task in tasks]
        try:
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        finally:
            self.stopped.set()

    def repeat(self, task):
        for number in range(1, math.ceil(self.duration_seconds / task.interval_seconds)):
            due = number * task.interval_seconds
            if self.stopped.wait(due - self.elapsed()):
                return
            if self.elapsed() > self.duration_seconds + MAX_OVERRUN_SECONDS:
                self.fail(task.name, "could not sustain its rate")
                return

            self.attempt(task.name, task.action, number)
            with self.lock:
                self.latencies[task.name].append(self.elapsed() - due)

    def attempt(self, name, action, *arguments):
        """Runs an action, and records a failure instead of raising it, so that one error does not end a long test."""
        self.attempts[name] += 1
        try:
            action(*arguments)
        except (Exception, SystemExit) as error:
            self.fail(name, f"{type(error).__name__}: {error}")

    def fail(self, name, reason):
        self.failures[name] += 1
        self.log(f"FAILED {name}: {reason}")

    def take_latencies(self):
        """Returns each task's latencies in seconds since the previous call."""
        with self.lock:
            latencies = self.latencies
            self.latencies = collections.defaultdict(list)
        return latencies

    def print_summary(self):
        print_header("operation", "runs", "failures")
        for name, count in self.attempts.items():
            print_row(name, count, self.failures[name])
