"""Starts server processes that exit when this program does.

A server exits when its standard input closes, which happens once no process holds the other end of the pipe. Forks of
this program, such as the workers of a process pool, inherit that end. They must close it, or they would keep the
server running.
"""

from __future__ import annotations

import os
import subprocess
import threading
from typing import Any
from weakref import WeakSet

_processes: WeakSet[subprocess.Popen[bytes]] = WeakSet()
# Prevents a fork between creating a pipe and registering its process.
_lock = threading.Lock()


def start_process(command: list[str], **options: Any) -> subprocess.Popen[bytes]:
    """Starts a process with pipes to its standard input and output. Raises OSError."""
    with _lock:
        # Use unbuffered pipes, because another thread could hold a buffer's lock during a fork.
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, **options)
        _processes.add(process)
    return process


def _close_inherited_pipes() -> None:
    _lock.release()
    for process in _processes:
        if process.stdin:
            process.stdin.close()


os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_close_inherited_pipes)
