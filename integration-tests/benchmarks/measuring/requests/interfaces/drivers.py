"""Sends requests through the clients for Go and TypeScript, each of which runs in a driver process.

A driver reads a round from a line of JSON, and answers with a line that has the fields of a `Timing`.
"""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

from ...cluster import ROOT
from ..samples import Timing
from .base import ATTRIBUTE, FILTER, Call, Kind, RequestError

FOLDER = Path(__file__).resolve().parent
TYPESCRIPT_DRIVER = FOLDER / "driver.mjs"


def build_go_driver(program: Path) -> None:
    script = 'source .ci/tools && use_go && go build -C client/go -o "$1" "$2"'
    subprocess.run(["bash", "-c", script, "bash", program, FOLDER / "driver.go"], cwd=ROOT, check=True)


def build_typescript_client() -> None:
    subprocess.run([ROOT / "client/typescript/check", "build"], stdout=subprocess.DEVNULL, check=True)


class Driver:
    def __init__(self, *command: str | Path):
        self.command = command
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def supports(self, kind: Kind) -> bool:
        return True

    def run(self, collection: str, calls: Sequence[Call], clients: int) -> Timing:
        assert self.process.stdin and self.process.stdout
        work = {"collection": collection, "clients": clients, "attribute": ATTRIBUTE, "filter": FILTER}
        print(json.dumps({**work, "calls": [vars(call) for call in calls]}), file=self.process.stdin, flush=True)

        line = self.process.stdout.readline()
        if not line:
            raise RequestError(f"{' '.join(map(str, self.command))} has failed")
        return Timing(**json.loads(line))
