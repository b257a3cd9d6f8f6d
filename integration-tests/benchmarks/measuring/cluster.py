"""Starts Omma's processes on loopback, and runs `omma-bench` on them."""

import contextlib
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
# Another build, such as that of an earlier commit, can be measured instead.
RELEASE = pathlib.Path(os.environ.get("OMMA_RELEASE", ROOT / "target/release"))
WORK = ROOT / "target/measure"
OMMA = RELEASE / "omma"
BENCH = RELEASE / "omma-bench"
# Numbers the data folders of successive clusters.
CLUSTER_COUNTER = itertools.count()
# These ports are below Linux's ephemeral range, so an outgoing connection cannot take one while its server is down.
UNUSED_PORTS = iter(random.SystemRandom().sample(range(20_000, 32_768), 2_000))
# Timeouts in seconds for startup, for indexing all images, and for the servers to become idle.
START_TIMEOUT = 120
INDEXING_TIMEOUT = 4 * 3600
IDLE_TIMEOUT = 1800
# Segment merges start 3 seconds after the last write, so a shorter pause does not mean that indexing has finished.
IDLE_SECONDS = 6
# An idle server uses less than this fraction of a core.
IDLE_CPU_SHARE = 0.05


def free_port():
    """Returns a port that nothing listens on, and that this process has not returned before."""
    for port in UNUSED_PORTS:
        with socket.socket() as listener, contextlib.suppress(OSError):
            listener.bind(("127.0.0.1", port))
            return port
    sys.exit("no free port is left")


def cpu_seconds(pid):
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    user_ticks = int(fields[11])
    system_ticks = int(fields[12])
    return (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")


def read_proc_value(pid, file, key):
    """Returns the number on the line `key: number` of /proc/PID/FILE."""
    lines = pathlib.Path(f"/proc/{pid}/{file}").read_text().splitlines()
    values = dict(line.split(":", 1) for line in lines)
    return int(values[key].split()[0])


def run(*args, check=True):
    """Runs a command and returns its output, parsed if it is JSON. A report about failed requests is not an error."""
    result = subprocess.run([str(word) for word in args], capture_output=True, text=True)
    try:
        report = json.loads(result.stdout)
    except ValueError:
        report = None
    if check and isinstance(report, dict) and report.get("errors"):
        print(f"{args[1]}: some requests failed: {report['errors']}", file=sys.stderr, flush=True)
    elif check and result.returncode != 0:
        raise SystemExit(f"{' '.join(map(str, args))} failed:\n{result.stderr}{result.stdout}")
    return result.stdout if report is None and result.returncode == 0 else report


class Cgroup:
    """Limits the memory of processes, including page cache. Requires root. With cgroup v1, nests in the current group."""

    def __init__(self, limit):
        root = pathlib.Path("/sys/fs/cgroup")
        v1_groups = [line.split(":memory:/")[1] for line in open("/proc/self/cgroup").read().split() if ":memory:/" in line]
        self.path = (root / "memory" / v1_groups[0] if v1_groups else root) / f"omma-measure-{os.getpid()}"
        self.path.mkdir()
        (self.path / ("memory.limit_in_bytes" if v1_groups else "memory.max")).write_text(str(limit))

    def join(self):
        (self.path / "cgroup.procs").write_text(str(os.getpid()))

    def remove(self):
        while (self.path / "cgroup.procs").read_text():
            time.sleep(0.1)
        self.path.rmdir()


class Server:
    """A shard node, a coordinator, or both in one process."""

    def __init__(self, binary, name, kind, log, flags):
        self.binary = binary
        self.name = name
        self.kind = kind
        self.log = log
        self.address = f"127.0.0.1:{free_port()}"
        self.admin = f"127.0.0.1:{free_port()}"
        self.flags = flags
        self.process = None
        self.cgroup = None

    def start(self):
        args = [self.binary, self.kind, "--listen", self.address, "--admin-listen", self.admin, "--log", "warn", *self.flags]
        with open(self.log, "ab") as log:
            args = list(map(str, args))
            join = self.cgroup and self.cgroup.join
            self.process = subprocess.Popen(args, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=join)

    def kill(self):
        process = self.process
        # Clear the attribute first, so that other threads do not mistake the kill for a crash.
        self.process = None
        if process:
            process.send_signal(signal.SIGKILL)
            process.wait()


class Cluster:
    """An empty cluster of shard nodes and a coordinator. A single node runs in one process with the coordinator, as in
    `omma serve`. Use it in a `with` statement, which stops it at the end."""

    def __init__(self, nodes=1, groups=None, memory=None, shard_flags=(), coordinator_flags=(), binary=OMMA, work=WORK):
        """`memory` is the limit for a single node, in bytes. Each flag has the form `name=value`, and `coordinator_flags`
        apply only with several nodes. The data and the logs are stored under the folder `work`."""
        self.binary = binary
        self.nodes = nodes
        self.groups = groups or nodes
        self.shard_flags = shard_flags
        self.coordinator_flags = coordinator_flags
        self.cgroup = memory and Cgroup(memory)
        self.folder = work / f"data-{os.getpid()}-{next(CLUSTER_COUNTER)}"
        self.shards = []
        self.coordinator = None

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def start(self):
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)

        encoder = ["--onnxruntime", run(self.binary, "runtime-library").strip(), "--device", "cpu"]
        kind = "serve" if self.nodes == 1 else "shard"
        for i in range(self.nodes):
            flags = ["--data", self.folder / f"shard-{i}", "--groups", self.groups, *encoder]
            flags += [f"--shard-flag={flag}" if kind == "serve" else f"--{flag}" for flag in self.shard_flags]
            self.shards.append(Server(self.binary, f"shard-{i}", kind, self.folder / f"shard-{i}.log", flags))

        if self.nodes == 1:
            self.coordinator = self.shards[0]
            self.http_address = f"127.0.0.1:{free_port()}"
            self.coordinator.flags += ["--http", self.http_address]
            self.coordinator.cgroup = self.cgroup
            self.coordinator.start()
        else:
            self.start_separate_processes()
        self.wait_ready()

    def start_separate_processes(self):
        peers = ",".join(shard.address for shard in self.shards)
        for shard in self.shards:
            shard.flags += ["--advertise", shard.address, "--peers", peers, "--replication", self.nodes]
            shard.start()
        flags = ["--shard-nodes", peers, *(f"--{flag}" for flag in self.coordinator_flags)]
        self.coordinator = Server(self.binary, "coordinator", "coordinator", self.folder / "coordinator.log", flags)
        self.coordinator.start()

    def __exit__(self, *_):
        for server in self.servers():
            server.kill()
        shutil.rmtree(self.folder, ignore_errors=True)
        if self.cgroup:
            self.cgroup.remove()

    def servers(self):
        if self.nodes == 1 or self.coordinator is None:
            return self.shards
        return [*self.shards, self.coordinator]

    def omma(self, *args, check=True):
        """Runs a command of `omma`, or `omma-bench` for `bench`, and returns its output."""
        args = [BENCH, *args[1:]] if args[0] == "bench" else [self.binary, *args, "--json"]
        return run(*args, "--endpoint", f"http://{self.coordinator.address}", check=check)

    def bench(self, *args):
        """Returns the report of `omma-bench`, with the CPU time of all servers."""
        return self.omma("bench", *args, "--admin", ",".join(server.admin for server in self.servers()))

    def wait(self, description, timeout, condition):
        started_at = time.monotonic()
        while not condition():
            for server in self.servers():
                if server.process and server.process.poll() is not None:
                    raise SystemExit(
                        f"{server.name} ended while waiting until {description}:\n{server.log.read_text()[-3000:]}"
                    )
            if time.monotonic() - started_at > timeout:
                raise SystemExit(f"not {description} after {timeout} s")
            time.sleep(0.2)

    def wait_ready(self):
        def ready():
            status = self.omma("status", "--timeout", "2s", check=False)
            groups = status["groups"] if status else []
            return len(groups) > self.groups and all(int(g["leader_node_id"] or 0) for g in groups)

        self.wait("ready", START_TIMEOUT, ready)

    def wait_idle(self):
        """Waits until merges, calibration and checkpoints have finished, so that only heartbeats use the CPU."""

        def stays_idle():
            interval = 2
            for _ in range(IDLE_SECONDS // interval):
                before = self.cpu_seconds()
                time.sleep(interval)
                cores_used = (self.cpu_seconds() - before) / interval
                if cores_used >= IDLE_CPU_SHARE * len(self.servers()):
                    return False
            return True

        self.wait("idle", IDLE_TIMEOUT, stays_idle)

    def cpu_seconds(self):
        """Returns the CPU time of all servers since they started."""
        return sum(cpu_seconds(server.process.pid) for server in self.servers())

    def written_bytes(self):
        """Returns the bytes that all servers have written to disk since they started."""
        return sum(read_proc_value(server.process.pid, "io", "write_bytes") for server in self.servers())

    def resident_bytes(self):
        """Returns the anonymous resident memory of all servers."""
        return 1024 * sum(read_proc_value(server.process.pid, "status", "RssAnon") for server in self.servers())
