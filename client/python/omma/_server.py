"""Starts a local server that runs as long as the program."""

from __future__ import annotations

import atexit
import contextlib
import logging
import os
import re
import selectors
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from omma._process import start_process
from omma._program import find_binary, onnxruntime_env
from omma.errors import ServerStartError, UnavailableError, server_start_error

_LOG = logging.getLogger("omma")
# Timeouts in seconds. A large collection takes a while to load.
_START_TIMEOUT = 600.0
_STOP_TIMEOUT = 30.0
# Seconds to wait for the data folder's lock: the server of a program that has just ended may still hold it.
_LOCK_TIMEOUT = 5.0
# Fragments of the server's log messages.
_LOCKED_MESSAGE = "in use by another process"
# The server logs that it will "not become ready" if its model differs from the one that its data was created with.
_WRONG_MODEL_MESSAGE = "not become ready"
_DISK_FULL_MESSAGE = "the node starts when there is room on the disk"
_MAX_LOG_BYTES = 1 << 20
# Give up after this many restarts within the period (in seconds), because a crash loop does not fix itself.
_MAX_RESTARTS = 5
_RESTART_PERIOD = 600.0
# Matches the timestamp, level and module at the start of a log line.
_LOG_PREFIX = re.compile(r"\d{4}-\S+ +[A-Z]+ \S+: ")
# Prefixes of log lines that do not explain why the server exited.
_IGNORED_LOG_PREFIXES = ("omma: stopping", "note: run with `RUST_BACKTRACE", "stack backtrace:")


class Server:
    """An `omma serve` process on free ports of the loopback interface.

    The server exits when its standard input ends. Only this program holds the other end of that pipe, so the server
    also exits if the program is killed. If the server crashes, the next request restarts it on the same address.
    """

    _servers: ClassVar[dict[Path, Server]] = {}
    """The servers of this program by data folder. Running a notebook cell twice must not start a second server."""
    _servers_lock: ClassVar = threading.Lock()
    _is_stopped = False

    @classmethod
    def get_or_start(cls, folder: str | os.PathLike[str], arguments: Sequence[str]) -> Server:
        """Returns the program's server for a data folder, and starts it if necessary. The caller must call `release`."""
        path = Path(folder).expanduser().resolve()
        with cls._servers_lock:
            server = cls._servers.get(path)
            if server is None or server._is_stopped or server._owner_pid != os.getpid():
                server = cls._servers[path] = cls(path, arguments)
            elif arguments and [*arguments] != server._arguments:
                advice = "close its clients with db.close(), or restart the notebook or program"
                raise server_start_error(f"the server of {path} already runs with other arguments", advice)
            elif server.has_exited:
                # The user may have fixed the cause of the crashes before calling `local` again.
                server._restart_times.clear()
                server.restart()

            server._ref_count += 1
            return server

    def release(self) -> None:
        """Stops the server when its last user releases it."""
        with self._servers_lock:
            self._ref_count -= 1
            self._is_stopped = self._is_stopped or self._ref_count == 0
        if self._is_stopped:
            self.stop()

    def __init__(self, folder: Path, arguments: Sequence[str]) -> None:
        self._folder = folder
        self._arguments = [*arguments]
        self._ref_count = 0
        self._log_file = folder / "omma.log"
        self._address_file = folder / "address"
        self._owner_pid = os.getpid()
        self._restart_times: list[float] = []

        # Held while the process starts or stops.
        self._lock = threading.Lock()
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            advice = "choose another folder"
            raise server_start_error(f"cannot create the folder {folder}: {error.strerror}", advice) from None

        self._start(reuse_address=False)
        atexit.register(self.stop)
        with contextlib.suppress(OSError):
            # Another program that finds the folder locked shows this address in its error message.
            self._address_file.write_text(self.address)

    @property
    def address(self) -> str:
        """`host:port` of the gRPC API."""
        return f"127.0.0.1:{self._ports[0]}"

    @property
    def http_url(self) -> str:
        """URL of the web UI and the REST API."""
        return f"http://127.0.0.1:{self._ports[1]}"

    @property
    def has_exited(self) -> bool:
        """Whether the server needs a `restart`. Always False in a forked child, because the parent manages the server."""
        return os.getpid() == self._owner_pid and (not self._is_ready or self._process.poll() is not None)

    def restart(self) -> None:
        """Restarts an exited server, or waits for another thread to restart it. Raises ServerStartError."""
        with self._lock:
            if self._is_stopped:
                message = f"the server of {self._folder} was stopped, because its clients were closed"
                raise UnavailableError(message, code="UNAVAILABLE", reason="SERVER_STOPPED", advice="call omma.local again")
            if not self.has_exited:
                return
            if self._is_ready:
                # The server was ready before it exited, so it has crashed.
                self._record_restart()

            # Close the pipes of the old process.
            self._process.communicate()
            self._start(reuse_address=True)

    def _record_restart(self) -> None:
        now = time.monotonic()
        cause = self._exit_reason()
        self._restart_times = [restart_time for restart_time in self._restart_times if now - restart_time < _RESTART_PERIOD]
        if len(self._restart_times) >= _MAX_RESTARTS:
            raise self._error(f"the server has exited {len(self._restart_times) + 1} times: {cause}")
        self._restart_times.append(now)
        _LOG.warning("the server exited and is being restarted: %s (its log is %s)", cause, self._log_file)

    def _start(self, reuse_address: bool) -> None:
        """Starts the process, and waits until it is ready. Raises ServerStartError."""
        deadline = time.monotonic() + _LOCK_TIMEOUT
        while True:
            if not reuse_address:
                # One port each for gRPC, HTTP and the shard node.
                self._ports = free_ports(2)
            if self._start_process():
                return

            # Another program may have taken a port in the meantime, or the previous server may still hold the folder.
            log = self._read_log()
            # "listen on" is part of the server's error message for a port that it cannot bind.
            is_temporary = _LOCKED_MESSAGE in log or "listen on" in log
            if time.monotonic() > deadline or not is_temporary:
                break
            time.sleep(0.2)

        if _LOCKED_MESSAGE in log:
            address = self._address_file.read_text() if self._address_file.exists() else "ADDRESS"
            advice = f"stop the program or notebook that uses it, or connect to its server: omma.connect({address!r})"
            raise server_start_error(f"the folder {self._folder} is in use by another program", advice)

        self._check_disk()
        raise self._error(f"the server did not start: {self._exit_reason()}")

    def _start_process(self) -> bool:
        """Starts the process and waits. Returns True once it is ready, or False if it exits first."""
        self._is_ready = False
        grpc, http = (f"127.0.0.1:{port}" for port in self._ports)
        flags = ["--data", str(self._folder), "--listen", grpc, "--http", http]
        binary = find_binary()

        try:
            if self._log_file.exists() and self._log_file.stat().st_size > _MAX_LOG_BYTES:
                self._log_file.unlink()
            with self._log_file.open("ab") as log:
                # The log can contain image IDs. Some file systems have no modes.
                with contextlib.suppress(OSError):
                    self._log_file.chmod(0o600)
                self._log_offset = log.tell()
                self._process = start_process(
                    [binary, "serve", *flags, "--log", "warn", "--exit-on-stdin-eof", *self._arguments],
                    stderr=log,
                    env={**os.environ, **onnxruntime_env()},
                    # Ctrl-C in a terminal or notebook must not reach the server.
                    start_new_session=True,
                )
        except OSError as error:
            raise self._error(f"cannot start {binary}: {error.strerror}: {error.filename}") from None
        try:
            self._is_ready = self._wait_until_ready()
        except BaseException:
            self._process.kill()
            raise
        finally:
            if not self._is_ready:
                self._process.communicate()
        return self._is_ready

    def _wait_until_ready(self) -> bool:
        """Returns False if the server exits. Raises ServerStartError if it waits too long."""
        deadline = time.monotonic() + _START_TIMEOUT
        with selectors.DefaultSelector() as selector:
            assert self._process.stdout
            selector.register(self._process.stdout, selectors.EVENT_READ)
            # The server prints one line when it is ready. If it exits before that, there is nothing to read.
            while not selector.select(timeout=0.5):
                self._check_disk()
                if _DISK_FULL_MESSAGE in self._read_log():
                    raise self._error(f"the server did not start: {self._last_log_line()}")
                if line := next((line for line in self._read_log().splitlines() if _WRONG_MODEL_MESSAGE in line), None):
                    raise self._error(f"the server did not start: {line.partition('problem=')[2]}")
                if time.monotonic() > deadline:
                    raise self._error(f"the server was not ready after {_START_TIMEOUT:.0f} s: {self._last_log_line()}")
            return bool(self._process.stdout.readline())

    def _check_disk(self) -> None:
        """Raises an error if the disk is full. The server cannot log the problem in that case."""
        if shutil.disk_usage(self._folder).free < _MAX_LOG_BYTES:
            raise server_start_error(f"the disk of {self._folder} is full", "free some space")

    def _read_log(self) -> str:
        """Returns the log output of the most recent process."""
        try:
            return self._log_file.read_bytes()[self._log_offset :].decode(errors="replace")
        except OSError:
            return ""

    def _last_log_line(self) -> str:
        """Returns the last informative log line without its prefix, or an empty string."""
        lines = [
            line for line in self._read_log().splitlines() if line.strip() and not line.startswith(_IGNORED_LOG_PREFIXES)
        ]
        return _LOG_PREFIX.sub("", lines[-1]).strip() if lines else ""

    def _exit_reason(self) -> str:
        code = self._process.returncode or 0
        if code == -signal.SIGKILL:
            return "it was killed, perhaps because the memory was full"
        exit_status = str(signal.strsignal(-code)) if code < 0 else f"exit code {code}"
        return self._last_log_line() or exit_status

    def _error(self, message: str) -> ServerStartError:
        return server_start_error(message, f"see {self._log_file}")

    def stop(self) -> None:
        """Stops the server and waits until it has exited."""
        atexit.unregister(self.stop)
        # A forked child process must not stop the server of its parent.
        if os.getpid() != self._owner_pid:
            return

        self._is_stopped = True
        if not self._lock.acquire(timeout=_STOP_TIMEOUT):
            # Another thread holds the lock while waiting for the server to start. Killing the server ends that wait.
            self._process.kill()
            self._lock.acquire()
        try:
            # This closes the server's standard input, so that it exits.
            self._process.communicate(timeout=_STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
        finally:
            self._lock.release()


def _renew_lock() -> None:
    """Replaces the lock after a fork, because the thread that held it does not exist in the child process."""
    Server._servers_lock = threading.Lock()


os.register_at_fork(after_in_child=_renew_lock)


def free_ports(count: int) -> list[int]:
    """Returns different free ports of the loopback interface. Another program may take them before they are used."""
    sockets = [socket.socket() for _ in range(count)]
    for sock in sockets:
        sock.bind(("127.0.0.1", 0))
    ports = [int(sock.getsockname()[1]) for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports
