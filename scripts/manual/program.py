"""Runs the `omma` binary, to read its help or to start a server."""

import contextlib
import functools
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

OMMA = os.environ["OMMA_BINARY"]
# Drop variables such as OMMA_ENDPOINT, so that the manual's commands never reach a real cluster.
ENVIRONMENT = {
    k: v for k, v in os.environ.items() if not k.startswith("OMMA_") or k in ("OMMA_CACHE", "OMMA_ONNXRUNTIME")
}
# Lets commands such as `omma import` find the Python package and its dependencies.
PYTHON_ENVIRONMENT = {
    "PATH": str(Path(sys.executable).parent),
    "PYTHONPATH": str(Path(__file__).resolve().parents[2] / "client/python"),
}


@functools.cache
def help_text(*command: str) -> str:
    # Use a minimal environment, because the help prints the values of environment variables. COLUMNS prevents wrapping.
    return subprocess.check_output([OMMA, *command, "--help"], text=True, env=PYTHON_ENVIRONMENT | {"COLUMNS": "1000"})


def is_python_command(*command: str) -> bool:
    """Returns whether a command's help comes from argparse instead of clap."""
    return help_text(*command).startswith("usage:")


def summary(*command: str) -> str:
    """Returns the line with which the parent command's help describes a command."""
    lines: list[str] = re.findall(rf"^  {command[-1]}\s+(.*)", help_text(*command[:-1]), re.MULTILINE)
    return lines[0]


def subcommands(*command: str) -> list[str]:
    if is_python_command(*command):
        # argparse indents subcommands by four spaces.
        return re.findall(r"^ {4}([a-z]+)\b", help_text(*command), re.MULTILINE)
    # The top-level help has one section for each topic, such as "Image commands".
    section = "".join(re.findall(r"^(?:Commands|\w+ commands):\n((?:  .*\n)+)", help_text(*command), re.MULTILINE))
    return command_names(section)


def command_names(section: str) -> list[str]:
    return [name for name in re.findall(r"^  (\S+)", section, re.MULTILINE) if name != "help"]


def commands(*command: str) -> Iterator[tuple[str, ...]]:
    """Yields this command and all its subcommands, each as a tuple of words."""
    yield command
    for name in subcommands(*command):
        yield from commands(*command, name)


def free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in sockets]


@contextlib.contextmanager
def server(data: Path, grpc: str, http: str) -> Iterator[None]:
    """Runs `omma serve` with the data folder `data`. The other arguments are the addresses that it listens on."""
    flags = ["--data", str(data), "--listen", grpc, "--http", http, "--log", "warn", "--exit-on-stdin-eof"]
    with subprocess.Popen(
        [OMMA, "serve", *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=ENVIRONMENT
    ) as process:
        assert process.stdout
        if not process.stdout.readline():
            raise RuntimeError("omma serve has not started")
        yield
