"""Runs other vector indexes as in-process libraries, with quantization and rescoring where supported."""

import resource
import shutil
import time
from typing import NamedTuple

import numpy

from .cluster import WORK
from .vectors import row_buckets

K = 10
# The HNSW parameters of hnswlib and Qdrant's engine.
HNSW_M = 16
EF_CONSTRUCTION = 128
# Text queries are out of distribution, and need a much higher `ef` than image queries.
EF_VALUES = (16, 32, 48, 64, 96, 128, 256, 512, 1024, 2048, 4096, 8192)
SCORE_TOLERANCE = 1e-5
FILTER_PERCENTAGES = {"1 % filter": 1, "30 % filter": 30}


def process_cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


class Measurement(NamedTuple):
    recall: float
    cpu_ms: float


class QuerySet:
    """The query `vectors` in one .fvecs `file`, with their ground truth in the data set `base`."""

    def __init__(self, name, file, vectors, base):
        self.name = name
        self.file = file
        self.vectors = vectors
        self.base = base
        self.kth_scores = {}

    def compute_kth_scores(self, percent):
        """Returns each query's K-th best score among the rows that match a filter for `percent` of the rows."""
        matches = row_buckets(len(self.base)) < percent
        batch_size = 50
        kth_scores = []
        for start in range(0, len(self.vectors), batch_size):
            for scores in self.vectors[start : start + batch_size] @ self.base.T:
                kth_scores.append(numpy.partition(scores[matches], -K)[-K])

        # BLAS threads spin briefly after a multiplication, which would count toward the next measurement.
        time.sleep(0.5)
        return kth_scores

    def recall(self, results, percent):
        """Returns the recall of `results`, which lists each query's hit rows. Ties with the K-th score are correct."""
        if percent not in self.kth_scores:
            self.kth_scores[percent] = self.compute_kth_scores(percent)

        correct_count = 0
        for rows, query, kth_score in zip(results, self.vectors, self.kth_scores[percent]):
            scores = self.base[list(rows)] @ query
            correct_count += int((scores >= kth_score - SCORE_TOLERANCE).sum())
        return correct_count / (K * len(results))


class Library:
    """An in-process engine. `searches` maps each setting to a function that returns the hit rows for a query."""

    def __init__(self, base, args):
        self.base = base
        self.quantization = args.quantization
        self.has_payload_index = not args.no_payload_index
        self.buckets = row_buckets(len(base))

        started_at = process_cpu_seconds()
        self.searches = self.build()
        self.build_seconds = process_cpu_seconds() - started_at

    def measure(self, setting, queries):
        started_at = process_cpu_seconds()
        results = [self.searches[setting](query) for query in queries.vectors]
        cpu_ms = (process_cpu_seconds() - started_at) / len(results) * 1e3
        return Measurement(queries.recall(results, FILTER_PERCENTAGES.get(setting, 100)), cpu_ms)


class Hnswlib(Library):
    name = "hnswlib"

    def build(self):
        import hnswlib

        index = hnswlib.Index("ip", self.base.shape[1])
        index.init_index(len(self.base), M=HNSW_M, ef_construction=EF_CONSTRUCTION)
        index.add_items(self.base)
        index.set_num_threads(1)

        def search(ef):
            def run_query(query):
                index.set_ef(ef)
                return index.knn_query(query, k=K)[0][0]

            return run_query

        return {f"ef {ef}": search(ef) for ef in EF_VALUES}


class Qdrant(Library):
    @property
    def name(self):
        precision = "float32" if self.quantization == "none" else self.quantization
        return f"Qdrant's engine, {precision}"

    def open_shard(self):
        return self.create_shard(WORK / "qdrant")

    def create_shard(self, path):
        import qdrant_edge as q

        shutil.rmtree(path, ignore_errors=True)
        path.mkdir(parents=True)
        quantization_configs = {
            "none": None,
            "int8": q.ScalarQuantizationConfig(type=q.ScalarType.Int8),
            "binary": q.BinaryQuantizationConfig(query_encoding=q.BinaryQuantizationQueryEncoding.Scalar8Bits),
        }
        config = q.EdgeConfig(
            vectors=q.EdgeVectorParams(size=self.base.shape[1], distance=q.Distance.Dot),
            quantization_config=quantization_configs[self.quantization],
            hnsw_config=q.HnswIndexConfig(m=HNSW_M, ef_construct=EF_CONSTRUCTION, full_scan_threshold=10_000),
            optimizers=q.EdgeOptimizersConfig(default_segment_number=1, indexing_threshold=1_000),
        )

        shard = q.EdgeShard.create(str(path), config)
        for first in range(0, len(self.base), 5_000):
            rows = range(first, min(first + 5_000, len(self.base)))
            points = [q.Point(i, self.base[i].tolist(), {"bucket": int(self.buckets[i])}) for i in rows]
            shard.update(q.UpdateOperation.upsert_points(points))
        if self.has_payload_index:
            shard.update(q.UpdateOperation.create_field_index("bucket", q.PayloadSchemaType.Integer))
        shard.optimize()
        return shard

    def build(self):
        import qdrant_edge as q

        shard = self.open_shard()

        def search(ef, where=None):
            # Binary scores are coarse, so all candidates are rescored. With int8, the best 4 × K are rescored.
            oversampling = ef / K if self.quantization == "binary" else min(ef / K, 4)
            rescoring = q.QuantizationSearchParams(rescore=True, oversampling=oversampling)
            params = q.SearchParams(hnsw_ef=ef, quantization=None if self.quantization == "none" else rescoring)

            def run_query(query):
                request = q.SearchRequest(q.Query.Nearest(query.tolist()), K, filter=where, params=params)
                return [hit.id for hit in shard.search(request)]

            return run_query

        def bucket_filter(percent):
            return q.Filter(must=[q.FieldCondition("bucket", range=q.RangeFloat(lt=percent))])

        searches = {f"ef {ef}": search(ef) for ef in EF_VALUES}
        if self.has_payload_index:
            searches |= {name: search(128, bucket_filter(percent)) for name, percent in FILTER_PERCENTAGES.items()}
        return searches


class Faiss(Library):
    name = "faiss"

    def build(self):
        import faiss

        lists = 2 ** round(numpy.log2(4 * len(self.base) ** 0.5))
        factory_string = f"RR,IVF{lists},RaBitQfs,RFlat"
        index = faiss.index_factory(self.base.shape[1], factory_string, faiss.METRIC_INNER_PRODUCT)
        index.train(self.base[:: max(1, len(self.base) // (40 * lists))])
        index.add(self.base)
        index.k_factor = 10
        faiss.omp_set_num_threads(1)
        inverted = faiss.extract_index_ivf(index)

        def search(divisor):
            def run_query(query):
                inverted.nprobe = max(1, lists // divisor)
                return index.search(query[None], K)[1][0]

            return run_query

        return {f"1/{divisor} of the lists": search(divisor) for divisor in (64, 16, 8, 4, 2)}


class Lance(Library):
    name = "LanceDB"

    def build(self):
        import lancedb
        import pyarrow

        shutil.rmtree(WORK / "lance", ignore_errors=True)
        vectors = pyarrow.FixedSizeListArray.from_arrays(self.base.ravel(), self.base.shape[1])
        columns = {"row": numpy.arange(len(self.base)), "bucket": self.buckets, "vector": vectors}
        table = lancedb.connect(WORK / "lance").create_table("vectors", pyarrow.table(columns))
        lists = round(len(self.base) ** 0.5)
        table.create_index(
            "vector", config=lancedb.index.IvfRq(distance_type="cosine", num_partitions=lists, sample_rate=64)
        )
        table.create_index("bucket", config=lancedb.index.BTree())

        def search(divisor, percent=None):
            def run_query(query):
                request = table.search(query).distance_type("cosine").nprobes(max(1, lists // divisor)).refine_factor(10)
                request = request.where(f"bucket < {percent}") if percent else request
                return request.select(["row", "_distance"]).limit(K).to_arrow()["row"].to_pylist()

            return run_query

        filtered = {name: search(2, percent) for name, percent in FILTER_PERCENTAGES.items()}
        return {f"1/{divisor} of the lists": search(divisor) for divisor in (16, 8, 4, 2)} | filtered


LIBRARIES = {"hnswlib": Hnswlib, "qdrant": Qdrant, "faiss": Faiss, "lancedb": Lance}
