"""Runs other vector indexes as in-process libraries, with binary quantization and rescoring where supported."""

import resource
import shutil

import numpy

from .cluster import WORK

K = 10
# The HNSW parameters of Omma's unquantized index. Its quantized index uses half this efConstruction.
HNSW_M = 16
EF_CONSTRUCTION = 128
FILTER_PERCENTAGES = {"1 % filter": 1, "30 % filter": 30}


def process_cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


def read_fvecs(path):
    numbers = numpy.fromfile(path, dtype=numpy.float32)
    dimension = int(numbers[:1].view(numpy.int32)[0])
    return numpy.ascontiguousarray(numbers.reshape(-1, dimension + 1)[:, 1:])


def write_fvecs(path, rows):
    """Writes an array in the format that `omma-bench` reads, and returns the path."""
    numpy.hstack([numpy.full((len(rows), 1), rows.shape[1], numpy.int32).view(numpy.float32), rows.astype(numpy.float32)]).tofile(path)
    return path


def as_fvecs(path, copy):
    """Returns the path of an .fvecs file, converting a .npy file to `copy` if necessary."""
    return write_fvecs(copy, numpy.load(path)) if path.suffix == ".npy" else path


class Library:
    """An in-process engine. `searches` maps each setting to a function that returns the hit rows for a query."""

    def __init__(self, base, queries, quantize):
        self.base = base
        self.queries = queries
        self.quantize = quantize

        # Hash each row into one of 100 buckets for the filters, in the same way as `omma-bench`.
        self.buckets = (numpy.arange(len(base), dtype=numpy.uint32) * numpy.uint32(2_654_435_761)).astype(numpy.uint64) * 100 >> 32
        # The ground truth: each query's K-th best score, without a filter and with each filter.
        kth_scores = lambda rows: numpy.hstack([numpy.partition(batch @ rows.T, -K)[:, -K] for batch in numpy.array_split(queries, 10)])
        self.kth_scores = {name: kth_scores(base[self.buckets < percent]) for name, percent in {None: 100, **FILTER_PERCENTAGES}.items()}

        started_at = process_cpu_seconds()
        self.searches = self.build()
        self.build_seconds = process_cpu_seconds() - started_at

    def measure(self, setting):
        started_at = process_cpu_seconds()
        results = [self.searches[setting](query) for query in self.queries]
        milliseconds = (process_cpu_seconds() - started_at) / len(results) * 1e3

        thresholds = self.kth_scores.get(setting, self.kth_scores[None]) - 1e-5
        correct_counts = [(self.base[list(ids)] @ query >= threshold).sum() for ids, query, threshold in zip(results, self.queries, thresholds)]
        return sum(correct_counts) / (K * len(correct_counts)), milliseconds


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

        return {f"ef {ef}": search(ef) for ef in (32, 48, 64, 96, 128, 256)}


class Qdrant(Library):
    name = "Qdrant's engine"

    def build(self):
        import qdrant_edge as q

        path = WORK / "qdrant"
        shutil.rmtree(path, ignore_errors=True)
        path.mkdir(parents=True)
        config = q.EdgeConfig(
            vectors=q.EdgeVectorParams(size=self.base.shape[1], distance=q.Distance.Dot),
            quantization_config=q.BinaryQuantizationConfig(query_encoding=q.BinaryQuantizationQueryEncoding.Scalar8Bits) if self.quantize else None,
            hnsw_config=q.HnswIndexConfig(m=HNSW_M, ef_construct=EF_CONSTRUCTION, full_scan_threshold=10_000),
            optimizers=q.EdgeOptimizersConfig(default_segment_number=1, indexing_threshold=1_000),
        )

        shard = q.EdgeShard.create(str(path), config)
        for first in range(0, len(self.base), 5_000):
            rows = range(first, min(first + 5_000, len(self.base)))
            points = [q.Point(i, self.base[i].tolist(), {"bucket": int(self.buckets[i])}) for i in rows]
            shard.update(q.UpdateOperation.upsert_points(points))
        shard.update(q.UpdateOperation.create_field_index("bucket", q.PayloadSchemaType.Integer))
        shard.optimize()

        def search(ef, where=None):
            # Rescore all candidates.
            params = q.SearchParams(hnsw_ef=ef, quantization=q.QuantizationSearchParams(rescore=True, oversampling=ef / K) if self.quantize else None)
            make_request = lambda query: q.SearchRequest(q.Query.Nearest(query.tolist()), K, filter=where, params=params)
            return lambda query: [hit.id for hit in shard.search(make_request(query))]

        where = lambda percent: q.Filter(must=[q.FieldCondition("bucket", range=q.RangeFloat(lt=percent))])
        filtered = {name: search(128, where(percent)) for name, percent in FILTER_PERCENTAGES.items()}
        return {f"ef {ef}": search(ef) for ef in (32, 48, 64, 96, 128, 192, 256, 512)} | filtered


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
        table.create_index("vector", config=lancedb.index.IvfRq(distance_type="cosine", num_partitions=lists, sample_rate=64))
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
