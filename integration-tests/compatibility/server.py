"""Runs the server that writes a compatibility fixture."""

import contextlib
import json
import os
import socket
import subprocess
import time
import urllib.error
import urllib.request

TIMEOUT_SECONDS = 300
# Tombstones, events and deleted collections expire within a year. Dating them a century ahead preserves them.
FUTURE_CLOCK = ["faketime", "-m", "--exclude-monotonic", "-f", "+100y"]


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


class Server:
    """A client for one run of `omma serve`."""

    def __init__(self, binary, log):
        self.binary = binary
        self.log = log
        self.grpc_address = free_address()
        self.http_address = free_address()

    def request(self, method, path, body=None):
        """Sends a REST request, and returns its JSON response. Fails if the request or any item of a batch fails."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{self.http_address}{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as stream:
                response = json.load(stream)
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{method} {path}: {error.read().decode()}") from None

        for result in response.get("results", []):
            assert "error" not in result, f"{method} {path}: {result}"
        return response

    def run_cli(self, *arguments, stdin=""):
        command = [self.binary, "--endpoint", f"http://{self.grpc_address}", *arguments]
        subprocess.run(command, input=stdin, text=True, check=True, timeout=TIMEOUT_SECONDS)

    def wait_until(self, description, condition):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out waiting for {description}:\n{self.log.read_text()}")
            time.sleep(0.1)

    def wait_for_log(self, message):
        self.wait_until(repr(message), lambda: message in self.log.read_text())

    def wait_for_jobs(self):
        def are_idle():
            jobs = self.request("GET", "/v1/jobs")["jobs"]
            return all(job["state"] in ("done", "waiting", "paused") for job in jobs)

        self.wait_until("jobs", are_idle)


@contextlib.contextmanager
def serve(binary, folder):
    """Runs a server on `folder`/data, and stops it gracefully at the end."""
    server = Server(binary, folder / "serve.log")
    flags = [
        "--data=data",
        f"--listen={server.grpc_address}",
        f"--http={server.http_address}",
        "--shard-flag=ivf-threshold=1000",
        "--shard-flag=exact-search-below=1",
        "--exit-on-stdin-eof",
    ]
    command = [*FUTURE_CLOCK, binary, "serve", *flags]
    env = {**os.environ, "OMMA_LOG": "error,omma=info"}

    with (
        server.log.open("w") as log,
        subprocess.Popen(command, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log) as process,
    ):
        server.wait_for_log("web UI at")
        yield server
    assert process.returncode == 0, server.log.read_text()
