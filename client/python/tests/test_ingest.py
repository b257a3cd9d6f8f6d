"""Tests ingests from all sources, and with a server that is killed."""

import asyncio
import itertools
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import grpc
import numpy as np
import pandas
import pytest

import omma
from omma import _folders, _ingest, _outage, _server, errors
from omma._ingest_batch import Batch, Entry
from omma._program import find_binary
from omma._proto import api_pb2 as pb
from omma._session import Session
from omma._settings import Settings
from omma._window import Window
from tests.drawing import draw, jpeg


def test_repeated_folder_ingest_is_incremental(photos: omma.Collection, folder: Path) -> None:
    report = photos.ingest(folder)
    assert (report.created, report.skipped) == (12, 2)
    assert {failure.id: failure.reason for failure in report.failed} == {
        "broken.png": "INVALID_IMAGE",
        "new.psd": "UNSUPPORTED_IMAGE",
        "pipe.jpg": "FILE_NOT_READABLE",
    }
    assert "PSD is not supported: convert it to JPEG" in str(report) and "2 other files skipped" in str(report)

    photos.upsert("1.jpg", (folder / "1.jpg").read_bytes(), {"price": 5})
    assert photos.ingest(folder).unchanged == 12
    assert photos.get("1.jpg")["price"] == 5, "attributes stay"

    second_report = photos.ingest(folder, attributes=lambda id: {"year": int(id[:4])} if "/" in id else {})
    assert (second_report.updated, second_report.unchanged) == (1, 11)
    assert photos.ingest(folder, prefix="other/", replace_attributes=True).created == 12


def test_unchanged_files_are_only_uploaded_for_reencoding(
    photos: omma.Collection, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[bool] = []
    send = Window.send

    def record(window: Window, batch: Batch) -> None:
        sent.extend(entry.image.reencode for entry in batch.entries)
        send(window, batch)

    assert photos.ingest(folder).created == 12
    monkeypatch.setattr(Window, "send", record)
    assert (photos.ingest(folder).unchanged, sent) == (12, [False]), "only the broken image is sent again"
    assert photos.ingest(folder, reencode=True).unchanged == 12, "the embeddings are unchanged"
    assert sent[1:] == [True] * 13


def test_ingest_preserves_concurrent_writes(
    photos: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_images(tmp_path, {"a.jpg": 1, "b.jpg": 2})
    photos.upsert("a.jpg", tmp_path / "a.jpg", {"price": 5, "sold": False})
    look_up = _ingest.Ingest._look_up
    concurrent_writes = {"a.jpg": (jpeg(draw(1)), {"price": 7}), "b.jpg": (jpeg(draw(3)), {})}

    def look_up_and_write(ingest: _ingest.Ingest, entries: list[Entry]) -> Any:
        stored = look_up(ingest, entries)
        for id in concurrent_writes.keys() & {entry.image.id for entry in entries}:
            photos.upsert(id, *concurrent_writes.pop(id))
        return stored

    monkeypatch.setattr(_ingest.Ingest, "_look_up", look_up_and_write)
    report = photos.ingest(tmp_path, attributes=lambda id: {"year": 2024}, reencode=True)
    assert [(failure.id, failure.reason) for failure in report.failed] == [("b.jpg", "ID_CONFLICT")]
    assert (photos.get("a.jpg").attributes, photos.get("b.jpg").attributes) == ({"price": 7, "year": 2024}, {})

    original = photos.get("a.jpg")
    assert photos.upsert_if(original, "a.jpg", tmp_path / "a.jpg", {"price": 8}) == "updated"
    for stored in (original, None):
        with pytest.raises(errors.PreconditionError, match="IMAGE_CHANGED"):
            photos.upsert_if(stored, "a.jpg", tmp_path / "a.jpg", {"price": 9})
    assert (photos.delete_if(original), photos.delete_if(photos.get("a.jpg"))) == (False, True)


def test_folder_with_two_symlinks_is_read_through_the_first(tmp_path: Path) -> None:
    write_images(tmp_path, {"disk/1.jpg": 1})
    for name in ("a", "b"):
        (tmp_path / "f" / name).mkdir(parents=True)
        (tmp_path / "f" / name / "link").symlink_to(tmp_path / "disk")
    assert _folders.list_folder(tmp_path / "f").images == ["a/link/1.jpg"], "as `omma index` does"


def write_images(root: Path, images: dict[str, int]) -> None:
    for name, number in images.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(jpeg(draw(number)))


def test_conflicting_files_require_replace(photos: omma.Collection, tmp_path: Path) -> None:
    write_images(tmp_path, {"a/logo.jpg": 0, "a/1.jpg": 1, "b/logo.jpg": 0, "b/1.jpg": 2})
    photos.ingest(tmp_path / "a")
    for source, unchanged in (("b", 1), ("b/1.jpg", 0)):
        report = photos.ingest(tmp_path / source)
        assert (report.updated, report.unchanged, [f.reason for f in report.failed]) == (0, unchanged, ["ID_CONFLICT"])
    assert photos.ingest(tmp_path / "b", replace=True).updated == 1


@pytest.mark.parametrize("kind", ["bytes", "embedded files", "DataFrame", "versions", "embeddings", "matrix"])
def test_invented_ids_overwrite_no_other_table(db: omma.Client, kind: str) -> None:
    photos = db.collection(f"invented-{kind.lower().replace(' ', '-')}", create=True)
    dimension = len(photos.embed(jpeg(draw(0))))

    def table(first: int) -> Any:
        files = [jpeg(draw(first + n)) for n in range(2)]
        matrix = np.random.default_rng(first).normal(size=(2, dimension))
        return {
            "bytes": [{"image": file} for file in files],
            "embedded files": [{"image": {"bytes": file, "path": f"{n}.jpg"}} for n, file in enumerate(files)],
            "DataFrame": pandas.DataFrame({"image": files, "price": [1, 2]}),
            "versions": [{"image": file, "external_version": first} for file in files],
            "embeddings": [{"embedding": row} for row in matrix],
            "matrix": matrix,
        }[kind]

    assert photos.ingest(table(1)).created == 2
    assert [failure.reason for failure in photos.ingest(table(3)).failed] == ["ID_CONFLICT"] * 2
    repeated = photos.ingest(table(1))
    assert (repeated.created, repeated.updated, repeated.failed) == (0, 0, [])
    assert photos.ingest(table(3), prefix="second/").created == 2
    assert photos.ingest(table(3), replace=True).updated == 2


def test_a_folder_ingest_does_not_store_expired_images_again(db: omma.Client, tmp_path: Path) -> None:
    write_images(tmp_path, {"a.jpg": 1, "b.jpg": 2})
    offers = db.collection("expiring-folder", create=True, expiry_attribute="until")
    offers.ingest(tmp_path)
    offers.update_attributes("a.jpg", {"until": datetime(2001, 1, 1, tzinfo=UTC)})

    report = offers.ingest(tmp_path)
    assert (report.created, report.unchanged, report.skipped, offers.count()) == (0, 1, 1, 1)
    assert offers.ingest(tmp_path, replace=True).created == 1


def test_links_and_unreadable_folders(photos: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    names = ["f/z/a.jpg", "f/locked/b.jpg", "f/x.lrdata/c.jpg", "private/d.jpg", "disk/e.jpg"]
    write_images(tmp_path, dict.fromkeys(names, 0))
    for link, target in {"up": "..", "root": "/", "a": "z", "disk": "../disk", "loop": "loop"}.items():
        (tmp_path / "f" / link).symlink_to(target)

    scandir = os.scandir

    # Simulate the error, because file permissions do not apply to root.
    def reject(folder: Path) -> Any:
        if folder.name == "locked":
            raise PermissionError(13, "Permission denied")
        return scandir(folder)

    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", reject)
        report = photos.ingest(tmp_path / "f")
    assert [(failure.id, failure.reason) for failure in report.failed] == [("locked/", "FILE_NOT_READABLE")]
    assert [image.id for image in photos.list()] == ["disk/e.jpg", "z/a.jpg"]


def test_ingest_ignores_alias_switch(db: omma.Client) -> None:
    old, new = (db.collection(name, create=True, dimension=1) for name in ("stays-old", "stays-new"))
    db.set_alias("stays", old.name)

    def source() -> Iterator[tuple[str, list[float]]]:
        db.set_alias("stays", new.name)
        yield "a", [1.0]

    db.collection("stays").ingest(source())
    db.delete_alias("stays")
    assert (old.count(), new.count()) == (1, 0)


def test_numpy_datetimes_become_timestamps(photos: omma.Collection) -> None:
    units = ("D", "h", "s", "ms", "us", "ns")
    times: dict[str, Any] = {unit: np.datetime64("2020-01-01").astype(f"datetime64[{unit}]") for unit in units}
    photos.upsert("a", draw(1), {**times, "never": np.datetime64("NaT", "ns"), "nothing": np.float32("nan")})
    assert photos.get("a").attributes == dict.fromkeys(units, datetime(2020, 1, 1, tzinfo=UTC))
    for value in (np.timedelta64(5, "ns"), np.datetime64("20000-01-01")):
        with pytest.raises(errors.InvalidArgumentError):
            photos.upsert("b", draw(1), {"until": value})


def test_tables_and_iterables(photos: omma.Collection, folder: Path) -> None:
    table = pandas.DataFrame({"path": [folder / "1.jpg", folder / "2.jpg"], "id": ["a", "b"], "price": [1.5, None]})
    assert photos.ingest(table).created == 2
    assert photos.get("a").attributes == {"price": 1.5} and photos.get("b").attributes == {}
    assert photos.ingest([folder / "3.jpg", str(folder / "4.jpg")]).created == 2

    entries: list[Any] = [("c", draw(5)), ("d", draw(6), {"color": "red"}), {"id": "e", "image": draw(7), "color": "blue"}]
    report = photos.ingest([*entries, ("gone", folder / "gone.jpg"), ("\ud800", draw(1)), ("n", draw(1), {"n": object()})])
    assert (report.created, len(report.failed)) == (3, 3)
    assert sorted(photos.facet("color")) == [("blue", 1), ("red", 1)]

    for invalid_source in (5, "no such folder", b"bytes", pandas.DataFrame({"x": [1]})):
        with pytest.raises(errors.InvalidArgumentError):
            photos.ingest(invalid_source)  # type: ignore[arg-type]


def test_report_has_one_line_per_failure(photos: omma.Collection) -> None:
    source = [(str(number), draw(number)) for number in range(20)]
    bad: list[Any] = [("line\nbreak", draw(1)), ("x" * 300, draw(1)), ("no picture", b"no"), ("attribute", draw(1), {"": 1})]
    report = photos.ingest([*source[:9], *bad[:2], *source[9:], *bad[2:]])
    assert (report.created, {failure.id for failure in report.failed}) == (20, {entry[0] for entry in bad})
    assert len(str(report).splitlines()) == 5
    assert {failure.index for failure in report.failed} == {9, 10, 22, 23}


def test_slow_source_does_not_delay_earlier_images(photos: omma.Collection) -> None:
    def camera() -> Iterator[tuple[str, Any]]:
        yield "first", draw(1)
        deadline = time.monotonic() + 60
        while not photos.count():
            assert time.monotonic() < deadline, "the first image waits for the second"
        yield "second", draw(2)

    assert photos.ingest(camera()).created == 2


def test_missing_collection_aborts_ingest(db: omma.Client, folder: Path) -> None:
    with pytest.raises(errors.NotFoundError):
        db.collection("nowhere").ingest(folder)


def test_source_exception_aborts_ingest(photos: omma.Collection) -> None:
    def source() -> Iterator[tuple[str, np.ndarray[Any, Any]]]:
        yield "a", draw(1)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        photos.ingest(source())


def test_cancelled_ingest_stops_reading(db: omma.Client) -> None:
    db.collection("endless", create=True, dimension=1)
    counter = itertools.count()

    async def ingest() -> None:
        async with omma.aio.connect(db.address) as client:
            images = await client.collection("endless")
            await asyncio.wait_for(images.ingest((str(number), [1.0]) for number in counter), 0.5)

    # This waits until the threads have ended.
    with pytest.raises(TimeoutError):
        asyncio.run(ingest())

    before = next(counter)
    time.sleep(0.1)
    assert next(counter) == before + 1


@pytest.fixture
def start_server(tmp_path: Path) -> Iterator[Callable[[], tuple[str, subprocess.Popen[bytes]]]]:
    """Returns a function that starts a server, always with the same address and data."""
    [client] = _server.free_ports(1)
    command = [find_binary(), "serve", "--data", str(tmp_path), "--listen", f"127.0.0.1:{client}", "--http", "off"]
    command += ["--log", "error", "--exit-on-stdin-eof"]
    processes: list[subprocess.Popen[bytes]] = []

    def start() -> tuple[str, subprocess.Popen[bytes]]:
        processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert processes[-1].stdout and processes[-1].stdout.readline()
        return f"127.0.0.1:{client}", processes[-1]

    yield start
    for server in processes:
        server.communicate()


def test_ingest_survives_server_restart(start_server: Callable[[], tuple[str, subprocess.Popen[bytes]]]) -> None:
    address, server = start_server()
    # The first half is larger than the window, so the server is killed with batches in flight.
    total = 2400

    def kill_and_restart() -> None:
        server.kill()
        server.wait()
        time.sleep(0.5)
        start_server()

    def source() -> Iterator[tuple[str, list[float], dict[str, Any]]]:
        for entry in numbered_entries(total):
            if entry[0] == str(total // 2):
                threading.Thread(target=kill_and_restart).start()
            yield entry

    with omma.connect(address) as db:
        images = db.collection("images", create=True, dimension=2)
        report = images.ingest(source())
        assert (report.created, report.failed, report.updated) == (total, [], 0)
        assert images.facet("hundred") == [(hundred, 100) for hundred in range(total // 100)]


PROGRAM = """
import itertools, omma, sys, time
from tests.test_ingest import numbered_entries

def source():
    yield from itertools.islice(numbered_entries(), int(sys.argv[2]))
    time.sleep(60)

omma.connect(sys.argv[1]).collection("images").ingest(source())
"""


def numbered_entries(total: int = 800) -> Iterator[tuple[str, list[float], dict[str, Any]]]:
    for number in range(total):
        yield str(number), [1.0, number / total], {"hundred": number // 100}


def test_ingest_resumes_after_client_crash(start_server: Callable[[], tuple[str, subprocess.Popen[bytes]]]) -> None:
    address, server = start_server()
    with omma.connect(address) as db:
        images = db.collection("images", create=True, dimension=2)
        for max_images, server_dies in ((300, False), (600, True)):
            program = [sys.executable, "-c", PROGRAM, address, str(max_images)]
            client = subprocess.Popen(program, cwd=Path(__file__).parents[1])
            target_count = images.count() + 50
            while images.count() < target_count:
                assert client.poll() is None, "the client has failed"
            if server_dies:
                server.kill()
                server.wait()
                start_server()

            client.kill()
            client.wait()

        report = images.ingest(numbered_entries())
        assert (report.processed, report.failed, report.updated) == (800, [], 0) and report.unchanged >= 100
        assert images.facet("hundred") == [(hundred, 100) for hundred in range(8)]


def test_last_write_to_an_id_wins(photos: omma.Collection) -> None:
    photos.upsert("a", draw(2))
    report = photos.ingest([("a", draw(1)), ("a", draw(2))])
    assert (report.updated, report.failed) == (2, [])
    assert photos.ingest([("a", draw(2))]).unchanged == 1


class FlakyServer:
    """A fake connection that stores each batch in three attempts, and ends each stream after five responses."""

    def __init__(self) -> None:
        self.attempts: dict[str, list[list[str]]] = {}

    def call(self, _method: str, _request: Any, response_type: Any, **_: Any) -> Any:
        return response_type()

    def stream(self, _method: str, requests: Iterator[pb.IngestImagesRequest], _type: Any) -> Iterator[Any]:
        for request in itertools.islice(requests, 5):
            attempts = self.attempts.setdefault(request.request_id, [])
            attempts.append([image.id for image in request.images])
            status = grpc.StatusCode.UNAVAILABLE if len(attempts) == 1 else grpc.StatusCode.DEADLINE_EXCEEDED
            created = pb.WriteResult(effect=pb.WRITE_EFFECT_CREATED)
            rejected = pb.WriteResult(error=pb.Status(code=status.value[0]))
            results = [created if int(id) % 3 == len(attempts) % 3 else rejected for id in attempts[-1]]
            yield pb.IngestImagesResponse(sequence=request.sequence, results=results)

    def pause(self, delay: float) -> None:
        time.sleep(delay)

    def close(self) -> None:
        pass


def test_retries_keep_their_request_id() -> None:
    settings = Settings.create("127.0.0.1:1", None, None, 1, "any")
    source = [(str(number), [1.0]) for number in range(600)]
    ingest = _ingest.Ingest(
        settings, Session(), "c", source, prefix="", attributes=None, replace_attributes=False, progress=False
    )
    server = FlakyServer()
    ingest._connection = server  # type: ignore[assignment]
    report = ingest.run()
    assert (report.created, report.failed) == (600, [])
    assert all(ids == attempts[0] for attempts in server.attempts.values() for ids in attempts)
    assert sum(len(attempts[0]) for attempts in server.attempts.values()) == 600


def test_rejection_backoff_grows_and_expires() -> None:
    error = errors.OverloadedError("full", code="RESOURCE_EXHAUSTED", reason="OVERLOADED", retry_after=0.1)
    assert [_outage.resend_delay(error, n, 0) for n in (0, 2, 40)] == [0.1, 0.4, 2.0]
    assert _outage.resend_delay(error, 0, 60) is None
    assert _outage.resend_delay(errors.invalid_argument("no picture"), 0, 0) is None
    timeout_error = errors.DeadlineError(
        "not encoded before the deadline", code="DEADLINE_EXCEEDED", reason="DEADLINE_EXCEEDED"
    )
    assert (_outage.resend_delay(timeout_error, 0, 0), _outage.resend_delay(timeout_error, 0, 60)) == (0.01, None)
