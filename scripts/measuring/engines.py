"""Other vector indexes, as libraries in this process. Where they can, they keep codes of one bit and score the best again."""

import resource
import shutil

import numpy

from .cluster import WORK

K = 10
# HNSW's M and efConstruction, as in Omma without codes. With codes, its efConstruction is half of that.
LINKS, CANDIDATES = 16, 128
SHARES = {"1 % filter": 1, "30 % filter": 30}


def cpu():
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def fvecs(path):
    numbers = numpy.fromfile(path, dtype=numpy.float32)
    dimension = int(numbers[:1].view(numpy.int32)[0])
    return numpy.ascontiguousarray(numbers.reshape(-1, dimension + 1)[:, 1:])


def write_fvecs(path, rows):
    """Writes an array in the format that `omma-bench` reads, and returns the path."""
    numpy.hstack([numpy.full((len(rows), 1), rows.shape[1], numpy.int32).view(numpy.float32), rows.astype(numpy.float32)]).tofile(path)
    return path


def as_fvecs(path, copy):
    """`path`, or if that is an array of NumPy, its `copy` as `.fvecs`."""
    return write_fvecs(copy, numpy.load(path)) if path.suffix == ".npy" else path


class Library:
    """An engine in this process. `searches` has a function for each setting: from a query to the rows of its hits."""

    def __init__(self, base, queries, codes):
        self.base, self.queries, self.codes = base, queries, codes
        # The hundredth of each row, as in `omma-bench`: those of the first one are scattered over all rows.
        self.hundredths = (numpy.arange(len(base), dtype=numpy.uint32) * numpy.uint32(2_654_435_761)).astype(numpy.uint64) * 100 >> 32
        # The K-th best score of each query: without a filter, and with each.
        worst = lambda rows: numpy.hstack([numpy.partition(some @ rows.T, -K)[:, -K] for some in numpy.array_split(queries, 10)])
        self.worst = {name: worst(base[self.hundredths < below]) for name, below in {None: 100, **SHARES}.items()}
        begun = cpu()
        self.searches = self.build()
        self.built = cpu() - begun

    def measure(self, setting):
        begun = cpu()
        found = [self.searches[setting](query) for query in self.queries]
        milliseconds = (cpu() - begun) / len(found) * 1e3
        least = self.worst.get(setting, self.worst[None]) - 1e-5
        near = [(self.base[list(ids)] @ query >= worst).sum() for ids, query, worst in zip(found, self.queries, least)]
        return sum(near) / (K * len(near)), milliseconds


class Hnswlib(Library):
    name = "hnswlib"

    def build(self):
        import hnswlib

        index = hnswlib.Index("ip", self.base.shape[1])
        index.init_index(len(self.base), M=LINKS, ef_construction=CANDIDATES)
        index.add_items(self.base)
        index.set_num_threads(1)

        def search(ef):
            def of(query):
                index.set_ef(ef)
                return index.knn_query(query, k=K)[0][0]

            return of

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
            quantization_config=q.BinaryQuantizationConfig(query_encoding=q.BinaryQuantizationQueryEncoding.Scalar8Bits) if self.codes else None,
            hnsw_config=q.HnswIndexConfig(m=LINKS, ef_construct=CANDIDATES, full_scan_threshold=10_000),
            optimizers=q.EdgeOptimizersConfig(default_segment_number=1, indexing_threshold=1_000),
        )
        shard = q.EdgeShard.create(str(path), config)
        for first in range(0, len(self.base), 5_000):
            rows = range(first, min(first + 5_000, len(self.base)))
            points = [q.Point(i, self.base[i].tolist(), {"hundredth": int(self.hundredths[i])}) for i in rows]
            shard.update(q.UpdateOperation.upsert_points(points))
        shard.update(q.UpdateOperation.create_field_index("hundredth", q.PayloadSchemaType.Integer))
        shard.optimize()

        def search(ef, where=None):
            # It scores all its candidates again.
            params = q.SearchParams(hnsw_ef=ef, quantization=q.QuantizationSearchParams(rescore=True, oversampling=ef / K) if self.codes else None)
            ask = lambda query: q.SearchRequest(q.Query.Nearest(query.tolist()), K, filter=where, params=params)
            return lambda query: [hit.id for hit in shard.search(ask(query))]

        where = lambda below: q.Filter(must=[q.FieldCondition("hundredth", range=q.RangeFloat(lt=below))])
        filtered = {name: search(128, where(below)) for name, below in SHARES.items()}
        return {f"ef {ef}": search(ef) for ef in (32, 48, 64, 96, 128, 192, 256, 512)} | filtered


class Faiss(Library):
    name = "faiss"

    def build(self):
        import faiss

        lists = 2 ** round(numpy.log2(4 * len(self.base) ** 0.5))
        recipe = f"RR,IVF{lists},RaBitQfs,RFlat"
        index = faiss.index_factory(self.base.shape[1], recipe, faiss.METRIC_INNER_PRODUCT)
        index.train(self.base[:: max(1, len(self.base) // (40 * lists))])
        index.add(self.base)
        index.k_factor = 10
        faiss.omp_set_num_threads(1)
        inverted = faiss.extract_index_ivf(index)

        def search(one_in):
            def of(query):
                inverted.nprobe = max(1, lists // one_in)
                return index.search(query[None], K)[1][0]

            return of

        return {f"1/{one_in} of the lists": search(one_in) for one_in in (64, 16, 8, 4, 2)}


class Lance(Library):
    name = "LanceDB"

    def build(self):
        import lancedb
        import pyarrow

        shutil.rmtree(WORK / "lance", ignore_errors=True)
        vectors = pyarrow.FixedSizeListArray.from_arrays(self.base.ravel(), self.base.shape[1])
        columns = {"row": numpy.arange(len(self.base)), "hundredth": self.hundredths, "vector": vectors}
        table = lancedb.connect(WORK / "lance").create_table("vectors", pyarrow.table(columns))
        lists = round(len(self.base) ** 0.5)
        table.create_index("vector", config=lancedb.index.IvfRq(distance_type="cosine", num_partitions=lists, sample_rate=64))
        table.create_index("hundredth", config=lancedb.index.BTree())

        def search(one_in, below=None):
            def of(query):
                asked = table.search(query).distance_type("cosine").nprobes(max(1, lists // one_in)).refine_factor(10)
                asked = asked.where(f"hundredth < {below}") if below else asked
                return asked.select(["row", "_distance"]).limit(K).to_arrow()["row"].to_pylist()

            return of

        filtered = {name: search(2, below) for name, below in SHARES.items()}
        return {f"1/{one_in} of the lists": search(one_in) for one_in in (16, 8, 4, 2)} | filtered


LIBRARIES = {"hnswlib": Hnswlib, "qdrant": Qdrant, "faiss": Faiss, "lancedb": Lance}
