"""Tests servers that `omma.local` starts."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import omma
from omma import _server, errors

# A program whose forked worker outlives it, as happens when a program with a process pool is killed.
PROGRAM = """
import omma, os, sys, time
db = omma.local(sys.argv[1])
db.collection("photos", create=True)
worker = os.fork()
if not worker:
    os.close(1)
    time.sleep(60)
    os._exit(0)
print(db.address, worker, flush=True)
time.sleep(60)
"""

WORKERS = """
import omma, os, signal, sys, time
db = omma.local(sys.argv[1])
# Another thread may start a server at the time of a fork.
with omma._server.Server._servers_lock:
    first = os.fork()
    if not first:
        db.close()
        sys.exit()
os.waitpid(first, 0)
server = db._server._process
print("after a worker's end:", server.poll())
second = os.fork()
if not second:
    time.sleep(60)
    os._exit(0)
db.close()
os.kill(second, signal.SIGKILL)
print("closed beside a worker:", server.returncode)
"""


def is_serving(address: str) -> bool:
    try:
        with omma.connect(address, timeout=5) as db:
            return [info.name for info in db.collections()] == ["photos"]
    except errors.OmmaError:
        return False


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGINT])
def test_server_exits_with_its_program(tmp_path: Path, end: signal.Signals, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = str(tmp_path / "data")
    program = subprocess.Popen(
        [sys.executable, "-c", PROGRAM, folder], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    )
    assert program.stdout

    address, worker = program.stdout.readline().split()
    assert is_serving(address)
    if end == signal.SIGINT:
        monkeypatch.setattr(_server, "_LOCK_TIMEOUT", 0.1)
        with pytest.raises(errors.ServerStartError, match=rf"is in use by another program.*omma.connect\('{address}'\)"):
            omma.local(folder)
        monkeypatch.undo()

    os.kill(program.pid, end)
    program.communicate()
    deadline = time.monotonic() + 60
    while is_serving(address):
        assert time.monotonic() < deadline, "the server is still there"
        time.sleep(0.05)

    os.kill(int(worker), signal.SIGKILL)
    # The data is still there, and the lock of the previous server does not matter.
    with omma.local(folder) as db, omma.local(folder) as second_client:
        assert second_client.address == db.address, "the same program has the same server"
        assert [info.name for info in db.collections()] == ["photos"]


def test_forked_workers_do_not_affect_server_lifetime(tmp_path: Path) -> None:
    program = subprocess.run([sys.executable, "-c", WORKERS, tmp_path], capture_output=True, text=True, timeout=90)
    assert program.stdout.splitlines() == ["after a worker's end: None", "closed beside a worker: 0"], program.stderr


def test_startup_errors_give_the_cause(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(errors.ServerStartError, match="did not start"):
        omma.local(tmp_path, model=tmp_path / "nowhere")
    (tmp_path / "file").write_text("")
    with pytest.raises(errors.ServerStartError, match="cannot create the folder"):
        omma.local(tmp_path / "file" / "data")
    monkeypatch.setenv("OMMA_BINARY", "/no/such/file")
    with pytest.raises(errors.ServerStartError, match="OMMA_BINARY is /no/such/file"):
        omma.local(tmp_path / "other")


def kill(db: omma.Client) -> None:
    assert db._server
    db._server._process.kill()
    db._server._process.wait()


def test_crashed_server_is_restarted(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with omma.local(tmp_path) as db:
        images = db.collection("images", create=True, dimension=2)
        address = db.address

        def source() -> Iterator[tuple[str, list[float], dict[str, int]]]:
            for number in range(6000):
                # The kills are more than an ingest window apart, so the server must restart between them.
                if number in (2000, 5000):
                    kill(db)
                yield str(number), [1.0, number / 6000], {"thousand": number // 1000}

        report = images.ingest(source())
        assert (report.created, report.updated, report.failed) == (6000, 0, [])
        assert images.facet("thousand") == [(thousand, 1000) for thousand in range(6)]

        kill(db)
        assert images.count() == 6000 and db.address == address
        assert caplog.text.count("the server exited and is being restarted: it was killed") == 3
    with pytest.raises(errors.UnavailableError, match=r"was stopped.*SERVER_STOPPED.*call omma.local again"):
        images.count()


@pytest.mark.parametrize("restarts", [0, 5])
def test_failed_restart_fails_requests(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, restarts: int) -> None:
    with omma.local(tmp_path / "data") as db:
        images = db.collection("images", create=True, dimension=1)
        program = tmp_path / "omma"
        program.write_text("#!/bin/sh\necho 'omma: the disk is broken' >&2\necho 'omma: stopping' >&2\nexit 1")
        program.chmod(0o755)
        monkeypatch.setenv("OMMA_BINARY", str(program))
        monkeypatch.setattr(_server, "_MAX_RESTARTS", restarts)
        message = "did not start: omma: the disk is broken" if restarts else "has exited 1 times: it was killed"

        def source() -> Iterator[tuple[str, list[float]]]:
            yield "a", [1.0]
            kill(db)
            # This source is infinite, so only the error can end the ingest.
            yield from ((str(number), [1.0]) for number in iter(int, 1))

        with pytest.raises(errors.ServerStartError, match=rf"{message}.*: see .*data/omma.log"):
            images.ingest(source())
        with pytest.raises(errors.ServerStartError, match="see /"):
            images.count()

        monkeypatch.undo()
        with omma.local(tmp_path / "data"):
            assert images.count() <= 1, "another call of `local` starts it again"


def test_running_server_rejects_different_arguments(tmp_path: Path) -> None:
    with omma.local(tmp_path), pytest.raises(errors.ServerStartError, match="already runs with other arguments"):
        omma.local(tmp_path, arguments=["--log", "error"])


def test_async_clients_support_await_and_async_with(tmp_path: Path) -> None:
    async def start() -> None:
        async with omma.aio.local(tmp_path) as db:
            second_client = await omma.aio.local(tmp_path)
            remote_client = await omma.aio.connect(db.address)
            assert db.address == second_client.address == remote_client.address
            await second_client.close()
            await remote_client.close()
            assert await db.collections() == []

    asyncio.run(start())


def test_full_disk_is_reported_immediately(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "omma"
    program.write_text(
        '#!/bin/sh\necho "2024-05-01T12:00:00Z ERROR omma::node: $MESSAGE why=69 MiB are free" >&2\nexec sleep 60'
    )
    program.chmod(0o755)
    monkeypatch.setenv("OMMA_BINARY", str(program))

    # The fake server logs this message, and then hangs.
    monkeypatch.setenv("MESSAGE", _server._DISK_FULL_MESSAGE)
    assert _server._DISK_FULL_MESSAGE in (Path(__file__).parents[3] / "shard/src/node/stores.rs").read_text()
    with pytest.raises(errors.ServerStartError, match=r"did not start: the node starts when .*why=69 MiB are free \["):
        omma.local(tmp_path / "data")

    monkeypatch.setattr("shutil.disk_usage", lambda _: shutil._ntuple_diskusage(1, 1, 0))
    with pytest.raises(errors.ServerStartError, match=r"the disk of .*data is full .*: free some space"):
        omma.local(tmp_path / "data")
