"""Runs one `omma` process for each request. The CLI is built on the Rust client."""

import json
import os
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

from .base import ATTRIBUTE, FILTER, TIMEOUT_SECONDS, Call, Kind, RequestError, ThreadedInterface


class CommandLine(ThreadedInterface):
    def __init__(self, binary: Path, address: str, scratch: Path):
        self.binary = binary
        self.address = address
        self.scratch = scratch
        # `omma index` keeps a record of its runs in the cache.
        self.environment = {**os.environ, "OMMA_CACHE": str(scratch / "cli-cache")}

    def close(self) -> None:
        pass

    def supports(self, kind: Kind) -> bool:
        return kind != Kind.UPSERT_EMBEDDINGS

    def build_arguments(self, call: Call) -> list[str]:
        match call.kind:
            case Kind.UPSERT_FILE:
                return ["index", call.file, f"--prefix={call.ids[0]}/"]
            case Kind.SEARCH_TEXT:
                return ["search", f"--text={call.text}", f"-k{call.limit}"]
            case Kind.SEARCH_FILE:
                return ["search", call.file, f"-k{call.limit}"]
            case Kind.SEARCH_EMBEDDING:
                file = self.scratch / f"{uuid.uuid4().hex}.json"
                file.write_text(json.dumps(call.embeddings[0]))
                return ["search", f"--embedding={file}", f"-k{call.limit}"]
            case Kind.GET:
                return ["get", *call.ids]
            case Kind.LIST:
                return ["list", f"--limit={call.limit}"]
            case Kind.COUNT:
                return ["count", f"--where={FILTER}"]
            case Kind.UPDATE:
                return ["update", *call.ids, f"--set={ATTRIBUTE}=1"]
            case Kind.DELETE:
                return ["delete", *call.ids]
            case Kind.UPSERT_EMBEDDINGS:
                raise ValueError("the CLI has no command that upserts embeddings")

    def prepare(self, collection: str, call: Call) -> Callable[[], object]:
        options = [f"--collection={collection}", f"--endpoint=http://{self.address}", "--json"]
        command = [str(self.binary), *self.build_arguments(call), *options]

        def send() -> object:
            result = subprocess.run(command, capture_output=True, env=self.environment, timeout=TIMEOUT_SECONDS)
            if result.returncode != 0:
                raise RequestError(f"{' '.join(command)}: {result.stderr.decode()}{result.stdout.decode()}")
            return result.stdout

        return send
