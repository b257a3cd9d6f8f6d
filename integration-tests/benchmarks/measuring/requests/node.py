"""Runs `omma serve` on loopback, confined to given cores."""

import contextlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from ..cluster import Server, free_port, run
from . import processes
from .inputs.photos import shuffled_photos
from .inputs.texts import unique_queries
from .interfaces.base import Call, Interface, RequestError
from .interfaces.grpc_api import GrpcApi
from .samples import Sample
from .settings import MODEL, Release, Settings

# Loading a model or a large index takes minutes on a busy machine.
START_SECONDS = 900
STOP_SECONDS = 300


def download_model(settings: Settings) -> Path:
    """Returns the model's folder. Downloads it to Omma's cache if necessary."""
    return Path(run(settings.candidate.binary, "model", "get", MODEL, "--json")["folder"])


class Node:
    """A running server. Each one has its own copy of the same inputs, so that all get equal requests."""

    def __init__(self, settings: Settings, release: Release, cores: Sequence[int], data: Path, model: str | None):
        self.release = release
        self.cores = cores
        self.name = f"{release.name}, {len(cores)} {'core' if len(cores) == 1 else 'cores'}"
        self.texts = unique_queries()
        self.photos = shuffled_photos(settings.photos)
        self.http_address = f"127.0.0.1:{free_port()}"

        # The benchmark compares CPUs, and the server would prefer a GPU.
        flags = ["--data", data, "--http", self.http_address, "--device", "cpu", *release.flags]
        flags += ["--shard-listen", f"127.0.0.1:{free_port()}"]
        if model:
            flags += ["--model", model]
        log_file = settings.scratch / f"{self.http_address}.log"
        self.server = Server(release.binary, self.name, "serve", log_file, flags)
        with processes.pinned(cores):
            self.server.start()
        assert self.server.process
        self.process: subprocess.Popen[bytes] = self.server.process
        self.address: str = self.server.address
        self.api = GrpcApi(self.address)

    def retry(self, send: Callable[[], object]) -> None:
        """Repeats a request until the server has started, elected its leaders and loaded its model."""
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                send()
                return
            except RequestError as error:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"{self.name} did not start: {error}")
                time.sleep(0.2)

    def wait_until_idle(self, seconds: float) -> None:
        """Waits until the server has used almost no CPU time for `seconds`."""
        processes.wait_until_idle(self.process.pid, seconds)

    def cpu_seconds(self) -> float:
        return processes.cpu_seconds(self.process.pid)

    def memory(self) -> processes.Memory:
        return processes.read_memory(self.process.pid)

    def measure(self, collection: str, calls: Sequence[Call], clients: int, through: Interface | None = None) -> Sample:
        """Sends the calls through an interface, by default gRPC."""
        before = self.cpu_seconds()
        timing = (through or self.api).run(collection, calls, clients)
        return Sample(timing, self.cpu_seconds() - before)

    def shut_down(self) -> None:
        """Lets the server write its checkpoints and exit."""
        self.process.terminate()
        self.process.wait(STOP_SECONDS)


@contextlib.contextmanager
def serve(
    settings: Settings, release: Release, cores: Sequence[int], model: str | None, data: Path | None = None
) -> Iterator[Node]:
    """Runs a server with a model, or with the built-in one for None. Without `data`, its data is temporary."""
    folder = data or Path(tempfile.mkdtemp(dir=settings.scratch))
    node = Node(settings, release, cores, folder, model)
    try:
        node.retry(node.api.list_collections)
        yield node
    except (Exception, SystemExit):
        print(f"The log of {node.name}:\n{node.server.log.read_text()[-3000:]}", file=sys.stderr)
        raise
    finally:
        node.api.close()
        node.server.kill()
        if data is None:
            shutil.rmtree(folder)
