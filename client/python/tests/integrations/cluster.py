"""Runs three shard nodes and a coordinator."""

import os
import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import omma
from omma._program import find_binary, onnxruntime_env

START_TIMEOUT = 120


@contextmanager
def three_nodes(folder: Path) -> Iterator[omma.Client]:
    # On Linux, all of 127.0.0.0/8 is loopback, so fixed ports are free at a random address.
    host = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}.1"
    nodes = [f"{host}:{port}" for port in (7701, 7702, 7703)]
    peers = ",".join(nodes)
    servers = [["shard", "--listen", node, "--peers", peers, "--data", str(folder / node)] for node in nodes]
    servers.append(["coordinator", "--listen", f"{host}:7700", "--shard-nodes", peers])

    with ExitStack() as cleanup:
        for admin_port, arguments in enumerate(servers, start=7710):
            command = [find_binary(), *arguments, "--admin-listen", f"{host}:{admin_port}", "--log", "warn"]
            process = cleanup.enter_context(subprocess.Popen(command, env=os.environ | onnxruntime_env()))
            cleanup.callback(process.kill)

        client = omma.connect(host)
        cleanup.callback(client.close)
        wait_until_ready(client)
        yield client


def wait_until_ready(client: omma.Client) -> None:
    deadline = time.monotonic() + START_TIMEOUT
    while True:
        try:
            client.collection("probe", create=True, dimension=1).count()
            return
        except (omma.errors.UnavailableError, omma.errors.DeadlineError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)
