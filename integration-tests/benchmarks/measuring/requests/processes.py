"""Reads the CPU time and the memory of Linux processes, and confines them to cores."""

import contextlib
import ctypes
import os
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from ..cluster import IDLE_CPU_SHARE, IDLE_TIMEOUT, read_proc_value

LIBC = ctypes.CDLL(None)
MIB = 1 << 20
IDLE_CHECKS = 10


class Memory(NamedTuple):
    resident_mib: float
    # The part of the resident memory that no file backs.
    anonymous_mib: float


def list_children(pid: int) -> list[int]:
    children: list[int] = []
    for file in Path(f"/proc/{pid}/task").glob("*/children"):
        # A thread may end meanwhile.
        with contextlib.suppress(OSError):
            children.extend(map(int, file.read_text().split()))
    return children


def list_runnable_threads(pid: int) -> set[str]:
    threads = set()
    for file in Path(f"/proc/{pid}/task").glob("*/stat"):
        with contextlib.suppress(OSError):
            if file.read_text().rsplit(")", 1)[1].split()[0] == "R":
                threads.add(file.parent.name)
    return threads


def own_cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process. Its clock counts nanoseconds, whereas /proc counts ticks of 10 ms."""
    clock = ctypes.c_int()
    if error := LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def children_cpu_seconds(pid: int) -> float:
    """Returns the CPU time of the descendants of a process, whether they are running or have ended."""
    ticks_of_ended = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[13:15]
    seconds = sum(map(int, ticks_of_ended)) / os.sysconf("SC_CLK_TCK")
    for child in list_children(pid):
        with contextlib.suppress(OSError):
            seconds += cpu_seconds(child)
    return seconds


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its descendants."""
    return own_cpu_seconds(pid) + children_cpu_seconds(pid)


def wait_until_idle(pid: int, seconds: float) -> None:
    """Waits until a process has used almost no CPU time for `seconds`."""
    deadline = time.monotonic() + IDLE_TIMEOUT
    while time.monotonic() < deadline:
        before = cpu_seconds(pid)
        # On a busy machine, a thread with a low priority gets little CPU time, but it stays runnable.
        starved_threads = list_runnable_threads(pid)
        for _ in range(IDLE_CHECKS):
            time.sleep(seconds / IDLE_CHECKS)
            starved_threads &= list_runnable_threads(pid)
        if not starved_threads and cpu_seconds(pid) - before < IDLE_CPU_SHARE * seconds:
            return
    sys.exit(f"the process {pid} is still busy after {IDLE_TIMEOUT} s")


def read_memory(pid: int) -> Memory:
    """Returns the memory of a process and its children. Their mapped files, which are the parent's, count once."""
    anonymous_kib = 0
    for process in (pid, *list_children(pid)):
        with contextlib.suppress(OSError, KeyError):
            anonymous_kib += read_proc_value(process, "status", "RssAnon")
    mapped_kib = sum(read_proc_value(pid, "status", key) for key in ("RssFile", "RssShmem"))
    return Memory((anonymous_kib + mapped_kib) * 1024 / MIB, anonymous_kib * 1024 / MIB)


@contextlib.contextmanager
def pinned(cores: Iterable[int]) -> Iterator[None]:
    """Confines the calling thread to `cores`. Threads and processes that it starts meanwhile stay confined."""
    previous = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, previous)
