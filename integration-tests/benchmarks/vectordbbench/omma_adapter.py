"""Implements VectorDBBench's database interface with Omma's Python client."""

import contextlib
import time
import urllib.request

import numpy
import omma
from pydantic import BaseModel
from vectordb_bench.backend.clients.api import DBCaseConfig, DBConfig, MetricType, VectorDB
from vectordb_bench.backend.filter import FilterOp

# Segment merges start 3 seconds after the last write, so a shorter pause does not mean that indexing has finished.
IDLE_SECONDS = 6
# An idle node uses less than this fraction of a core.
IDLE_CPU_SHARE = 0.1


class OmmaConfig(DBConfig):
    """The addresses of the coordinator, and of each shard node's Prometheus metrics."""

    endpoint: str
    metrics_urls: list[str]

    def to_dict(self):
        return {"endpoint": self.endpoint, "metrics_urls": self.metrics_urls}


class OmmaCaseConfig(BaseModel, DBCaseConfig):
    """Index and search settings. VectorDBBench sets `metric_type` to the metric of the data set."""

    metric_type: MetricType = MetricType.COSINE
    target_recall: float | None = None
    accuracy: float | None = None

    def index_param(self):
        return {"target_recall": self.target_recall}

    def search_param(self):
        return {"accuracy": self.accuracy}


class Omma(VectorDB):
    """One collection. VectorDBBench pickles this object for its workers, so it has a connection only within `init`."""

    name = "Omma"
    supported_filter_types = [FilterOp.NonFilter, FilterOp.NumGE, FilterOp.StrEqual]

    def __init__(self, dim, db_config, db_case_config, collection_name="vectordbbench", drop_old=False, **_options):
        if db_case_config.metric_type != MetricType.COSINE:
            raise ValueError(f"Omma supports only cosine similarity, but this case uses {db_case_config.metric_type}")

        self.endpoint = db_config["endpoint"]
        self.metrics_urls = db_config["metrics_urls"]
        self.search_options = db_case_config.search_param()
        self.collection_name = collection_name
        self.collection = None
        self.filter = None

        with omma.connect(self.endpoint) as client:
            if drop_old:
                with contextlib.suppress(omma.errors.NotFoundError):
                    client.delete_collection(collection_name, purge=True)
            client.collection(collection_name, create=True, dimension=dim, **db_case_config.index_param())

    @contextlib.contextmanager
    def init(self):
        with omma.connect(self.endpoint) as client:
            self.collection = client.collection(self.collection_name)
            try:
                yield
            finally:
                self.collection = None

    def insert_embeddings(self, embeddings, metadata, labels_data=None, **_options):
        """Upserts a batch, whose integer IDs are in `metadata`. Returns the number of rows stored, and an error or None."""
        rows = []
        for position, embedding in enumerate(numpy.asarray(embeddings, dtype=numpy.float32)):
            # Omma's IDs are strings, so range filters need the ID as a numeric attribute too.
            attributes = {"row": int(metadata[position])}
            if labels_data is not None:
                attributes["label"] = labels_data[position]
            rows.append((str(metadata[position]), embedding, attributes))

        # After an error, a count of 0 makes VectorDBBench retry the whole batch, which is safe for upserts.
        try:
            report = self.collection.ingest(rows, progress=False)
        except omma.errors.OmmaError as error:
            return 0, error
        if report.failed:
            return 0, RuntimeError(str(report))
        return len(rows), None

    def optimize(self, data_size=None):
        """Waits until all vectors are indexed, and the nodes are idle. This takes at least IDLE_SECONDS.

        The API does not report pending merges or calibration, so this watches the nodes' CPU usage.
        """
        while True:
            cpu_before = self.sum_metric("omma_process_cpu_seconds_total")
            time.sleep(IDLE_SECONDS)
            cores_used = (self.sum_metric("omma_process_cpu_seconds_total") - cpu_before) / IDLE_SECONDS
            is_idle = cores_used < IDLE_CPU_SHARE * len(self.metrics_urls)
            if is_idle and self.sum_metric("omma_index_unindexed_images") == 0:
                return

    def sum_metric(self, name):
        """Returns the sum of a Prometheus metric over all nodes and labels."""
        total = 0
        for url in self.metrics_urls:
            with urllib.request.urlopen(url, timeout=30) as response:
                lines = response.read().decode().splitlines()
            values = [float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{"))]
            if not values:
                raise RuntimeError(f"{url} has no metric {name}: use the admin port of a shard node")
            total += sum(values)
        return total

    def prepare_filter(self, filters):
        if filters.type == FilterOp.NonFilter:
            self.filter = None
        elif filters.type == FilterOp.NumGE:
            self.filter = f"row >= {filters.int_value}"
        elif filters.type == FilterOp.StrEqual:
            self.filter = {"label": filters.label_value}
        else:
            raise ValueError(f"unsupported filter: {filters.type}")

    def search_embedding(self, query, k=100, **_options):
        hits = self.collection.search(embedding=query, k=k, filter=self.filter, attributes=False, **self.search_options)
        return [int(hit.id) for hit in hits]
