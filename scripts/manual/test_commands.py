"""Runs the commands on each page of the manual against a server with an indexed folder.

A directive is a comment before a code block, such as `<!-- test: prints TEXT -->`. It names the shell function in
directives.sh that runs and checks the block.
"""

import contextlib
import os
import random
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import home
from pages import DOCS, ROOT, blocks, chapters
from program import ENVIRONMENT, OMMA, PYTHON_ENVIRONMENT, server

REAL_MODELS = bool(os.environ.get("CHECK_REAL_MODELS"))
# Set by scripts/check-stubs, which installs the tools for the pages on gRPC stubs and Java.
STUBS = bool(os.environ.get("CHECK_STUBS"))


class Network:
    """Loopback addresses for one page, so that the manual's ports are free. On Linux, 127.0.0.0/8 is loopback."""

    def __init__(self) -> None:
        self.prefix = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}."
        self.host = f"{self.prefix}100"
        self.grpc, self.http = (f"{self.host}:{port}" for port in (7700, 8080))

    def adapt(self, script: str) -> str:
        """Rewrites a script to use this page's loopback addresses instead of the addresses in the manual."""
        serve = f"omma serve --listen {self.grpc} --http {self.http} "
        script = script.replace("127.0.0.1", self.host).replace("10.0.0.", self.prefix).replace("omma serve ", serve)
        return f"export OMMA_ENDPOINT=http://{self.grpc}\n{script}"


def is_runnable(page: Path) -> bool:
    """Returns whether a page has commands to test. deploy/kind/try covers the Docker and Kubernetes pages instead."""
    if page in (DOCS / "clients/grpc.md", DOCS / "clients/java.md"):
        return STUBS
    is_local = page.is_relative_to(DOCS) and not page.name.startswith(("kubernetes", "containers"))
    return is_local and any(block.language == "sh" and not block.directive.startswith("skip") for block in blocks(page))


def page_script(page: Path) -> str:
    test_blocks = [block for block in blocks(page) if block.directive or block.language == "sh"]
    return "\n".join(f"{block.directive or 'eval'} {shlex.quote(block.code)}" for block in test_blocks)


def run(script: str, folder: Path) -> None:
    """Runs a script with `folder` as its home, and then kills all processes that it started."""
    environment = ENVIRONMENT | {
        "HOME": str(folder),
        "XDG_DATA_HOME": str(folder / ".local/share"),
        "PATH": f"{Path(OMMA).parent}:{PYTHON_ENVIRONMENT['PATH']}:{os.environ['PATH']}",
        "PYTHONPATH": PYTHON_ENVIRONMENT["PYTHONPATH"],
        "OMMA_CACHE": str(folder.parent / "cache"),
    }
    command = ["bash", "-c", f'source "$0"\n{script}', str(Path(__file__).with_name("directives.sh"))]
    with subprocess.Popen(
        command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, start_new_session=True
    ) as shell:
        try:
            assert shell.wait(timeout=1800 if REAL_MODELS or STUBS else 300) == 0, (
                "a command has failed: see the output"
            )
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)


@pytest.fixture(scope="session")
def homes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Provides the parent of all home folders, with a shared cache for ONNX Runtime and models."""
    parent = tmp_path_factory.mktemp("manual")
    runtime = Path(subprocess.check_output([OMMA, "runtime-library"], text=True).strip()).parent
    (parent / "cache").mkdir()
    (parent / "cache" / runtime.name).symlink_to(runtime)
    yield parent
    shutil.rmtree(parent)


@pytest.mark.parametrize("page", [page for page in chapters() if is_runnable(page)], ids=lambda page: page.stem)
def test_the_commands_succeed(page: Path, homes: Path) -> None:
    folder = homes / page.stem
    network = Network()
    home.create(folder, network.http)
    if not REAL_MODELS:
        home.add_tiny_models(folder)
    if page.stem == "learning-and-recommendations":
        # Learning needs 40 images, which would slow the other pages down.
        home.add_products(folder, range(10, 26))
    if page.stem in ("go-and-typescript", "grpc", "java", "product-search"):
        home.add_clone(folder)
    if page.stem == "quickstart":
        home.backdate_files(folder / "Pictures")
        if not REAL_MODELS:
            # `omma serve FOLDER` downloads SigLIP 2 unless it is in the cache.
            shutil.copytree(folder / "siglip2", homes / "cache/models/google/siglip2-base-patch16-224")
        run(network.adapt(page_script(page)), folder)
        return

    setup = "omma index ~/Pictures --attributes labels.csv\n"
    if page.stem == "cluster" and REAL_MODELS:
        # The page assumes that the reader added this model in the quickstart.
        setup += "omma collection add-model siglip2\n"
    extra_checks = (ROOT / "integration-tests/stubs/calls.sh").read_text() if page.stem == "grpc" else ""
    with server(folder / "omma-data", network.grpc, network.http):
        run(network.adapt(f"{setup}{page_script(page)}\n{extra_checks}"), folder)
