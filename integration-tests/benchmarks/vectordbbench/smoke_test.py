"""Runs VectorDBBench on a small generated data set, against a temporary `$OMMA_BINARY serve`."""

import contextlib
import json
import multiprocessing
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time

import numpy
import omma
import polars
from omma._server import onnxruntime_env

RUNNER = pathlib.Path(__file__).resolve().with_name("run.py")
COUNT = 2_000
DIMENSION = 32
QUERY_COUNT = 20
K = 10
MIN_RECALL = 0.9


class Dataset:
    """Random unit vectors and queries. Every tenth vector has the label that VectorDBBench's 10 % filter selects."""

    def __init__(self):
        random = numpy.random.default_rng(0)
        self.ids = numpy.arange(COUNT)
        self.labels = numpy.where(self.ids % 10 == 0, "label_10p", "other")
        self.vectors = random.standard_normal((COUNT, DIMENSION))
        self.vectors /= numpy.linalg.norm(self.vectors, axis=1, keepdims=True)
        self.queries = random.standard_normal((QUERY_COUNT, DIMENSION))

    def ground_truth(self, allowed_ids):
        scores = self.queries @ self.vectors[allowed_ids].T
        return allowed_ids[numpy.argsort(-scores)[:, :K]].tolist()

    def write(self, folder):
        """Writes the Parquet files of a custom data set in VectorDBBench's format."""
        tables = {
            "train": {"id": self.ids, "emb": self.vectors.tolist()},
            "scalar_labels": {"id": self.ids, "labels": self.labels},
            "test": {"id": range(QUERY_COUNT), "emb": self.queries.tolist()},
            "neighbors": {"id": range(QUERY_COUNT), "neighbors_id": self.ground_truth(self.ids)},
        }
        for name, columns in tables.items():
            polars.DataFrame(columns).write_parquet(folder / f"{name}.parquet")


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def wait_until_ready(server, endpoint):
    deadline = time.monotonic() + 120
    while server.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(omma.errors.OmmaError), omma.connect(endpoint, timeout=2) as client:
            client.collections()
            return
        time.sleep(0.5)
    raise SystemExit("the server did not start")


@contextlib.contextmanager
def start_server(folder):
    """Yields the endpoint and the metrics URL of a new server."""
    endpoint = free_address()
    admin = free_address()
    command = [os.environ["OMMA_BINARY"], "serve", "--data", folder, "--log", "warn", "--exit-on-stdin-eof"]
    command += ["--listen", endpoint, "--admin-listen", admin, "--http", free_address()]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=os.environ | onnxruntime_env()) as server:
        try:
            wait_until_ready(server, endpoint)
            yield endpoint, f"http://{admin}/metrics"
        finally:
            server.kill()


def check_complete_case(folder, endpoint, metrics_url):
    """Runs the load, optimize, concurrent search and serial search stages through the command line."""
    options = {
        "endpoint": endpoint,
        "metrics-url": metrics_url,
        "case-type": "PerformanceCustomDataset",
        "custom-case-name": "smoke",
        "custom-dataset-name": "smoke",
        "custom-dataset-dir": folder,
        "custom-dataset-size": COUNT,
        "custom-dataset-dim": DIMENSION,
        "custom-dataset-metric-type": "COSINE",
        "custom-dataset-file-count": 1,
        "k": K,
        "num-concurrency": 2,
        "concurrency-duration": 1,
    }
    flags = [f"--{name}={value}" for name, value in options.items()]
    subprocess.run([sys.executable, "-B", RUNNER, *flags], check=True, timeout=600)

    # VectorDBBench exits successfully even if a case fails, so check its results.
    [result_file] = (folder / "results").rglob("*.json")
    metrics = json.loads(result_file.read_text())["results"][0]["metrics"]
    assert metrics["recall"] >= MIN_RECALL and metrics["qps"] > 0, metrics


def check_filters(dataset, endpoint, metrics_url):
    """Calls the search runner directly, because the command line has no filters for custom data sets."""
    # VectorDBBench reads its environment variables when it is imported.
    from omma_adapter import Omma, OmmaCaseConfig
    from vectordb_bench.backend.filter import IntFilter, LabelFilter
    from vectordb_bench.backend.runner.serial_runner import SerialSearchRunner

    database = Omma(DIMENSION, {"endpoint": endpoint, "metrics_urls": [metrics_url]}, OmmaCaseConfig(), drop_old=True)
    with database.init():
        result = database.insert_embeddings(dataset.vectors, dataset.ids, dataset.labels.tolist())
    assert result == (COUNT, None), result

    first_id = COUNT * 99 // 100
    cases = [
        (IntFilter(filter_rate=0.99, int_value=first_id), dataset.ids[first_id:]),
        (LabelFilter(label_percentage=0.1), dataset.ids[dataset.labels == "label_10p"]),
    ]
    for case_filter, allowed_ids in cases:
        runner = SerialSearchRunner(database, dataset.queries.tolist(), dataset.ground_truth(allowed_ids), K, case_filter)
        (recall, *_), _seconds = runner.run()
        assert recall >= MIN_RECALL, (case_filter, recall)


def main():
    multiprocessing.set_start_method("spawn")
    with tempfile.TemporaryDirectory() as temporary:
        folder = pathlib.Path(temporary)
        os.environ["RESULTS_LOCAL_DIR"] = str(folder / "results")
        os.environ["LOG_FILE"] = str(folder / "vectordbbench.log")
        dataset = Dataset()
        dataset.write(folder)

        with start_server(folder / "server") as (endpoint, metrics_url):
            check_complete_case(folder, endpoint, metrics_url)
            check_filters(dataset, endpoint, metrics_url)
    print("VectorDBBench smoke test passed")


if __name__ == "__main__":
    main()
