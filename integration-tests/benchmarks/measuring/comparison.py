"""The `engines` benchmark: loads one data set into each engine, and compares recall and CPU time per query."""

import itertools
import json
import statistics
from concurrent.futures import ThreadPoolExecutor

from . import plot
from .cluster import BENCH, WORK, Cluster, run
from .engines import FILTER_PERCENTAGES, LIBRARIES, K, Measurement, QuerySet
from .scalability import BULK_LOAD_FLAGS, disk_bytes, restart_seconds, single_pass_flags, store
from .table import print_header, print_row
from .vectors import read_vectors, write_fvecs

TARGET_RECALL = 0.97
# Once an engine reaches this recall, its more expensive settings are skipped.
SUFFICIENT_RECALL = 0.995
MIN_PLOTTED_RECALL = 0.8
DEFAULT_SETTING = "accuracy 1"
EMPTY_REQUEST = "empty request"
# The default name of the collection and vector space in `omma-bench`, which reuses an existing collection.
COLLECTION = "bench"
SINGLE_VECTOR_COLLECTION = "one"


class Omma:
    """Benchmarks a complete Omma server. `searches` maps each setting to flags of `omma-bench search`."""

    name = "Omma, whole server"

    def __init__(self, cluster, base_file):
        self.cluster = cluster
        self.base_file = base_file
        self.recalls = {}

        self.searches = {f"accuracy {accuracy}": ["--accuracy", accuracy] for accuracy in (0.25, 0.5, 0.7, 1, 2, 4)}
        for setting, percent in FILTER_PERCENTAGES.items():
            self.searches[setting] = ["--selectivity", percent / 100]
        self.searches[EMPTY_REQUEST] = ["-c", SINGLE_VECTOR_COLLECTION]

    def create_collection(self, dimension, sample_file):
        """Creates the collection, with the query sample in `sample_file` unless that is None."""
        flags = ["--vector-space", COLLECTION, "--dimension", dimension]
        if sample_file:
            json_file = WORK / "query-sample.jsonl"
            json_file.write_text("\n".join(json.dumps(row) for row in read_vectors(sample_file).tolist()))
            flags += ["--query-sample", json_file]
        self.cluster.omma("collection", "create", "-c", COLLECTION, *flags)

    def load(self):
        """Stores the vectors, and records the CPU time and the bytes written until the server is idle."""
        # `ingest` requires a query file, but does not use it.
        data = self.data_flags(self.base_file)
        self.cluster.bench("ingest", *data, "-c", SINGLE_VECTOR_COLLECTION, "--count", 1)

        written_before = self.cluster.written_bytes()
        self.build_seconds = store(self.cluster, data)
        self.written_bytes = self.cluster.written_bytes() - written_before

    def data_flags(self, query_file):
        return ["--vectors", self.base_file, "--query-vectors", query_file]

    def find_hits(self, setting, queries):
        """Returns the hit rows of each query."""
        hits_file = self.cluster.folder / "hits.json"
        self.search(setting, queries, *single_pass_flags(len(queries.vectors)), "--save-hits", hits_file)
        return [[int(hit.removeprefix("v")) for hit in hits] for hits in json.loads(hits_file.read_text())]

    def measure_recall(self, setting, queries):
        if setting == EMPTY_REQUEST:
            return 1.0
        return queries.recall(self.find_hits(setting, queries), FILTER_PERCENTAGES.get(setting, 100))

    def search(self, setting, queries, *schedule_flags):
        """Returns the report of `omma-bench search`."""
        # Without ground truth, `omma-bench` does not need to read more than one vector of the data set.
        flags = [*self.data_flags(queries.file), *self.searches[setting], "--no-recall", "--count", 1]
        return self.cluster.bench("search", *flags, *schedule_flags)

    def measure_cpu_ms(self, setting, queries, *schedule_flags):
        report = self.search(setting, queries, "--queries", len(queries.vectors), *schedule_flags)
        return report["server_cpu_ms_per_item"]

    def measure(self, setting, queries):
        # Measure recall only once, because a query always returns the same hits.
        key = (setting, queries.file)
        if key not in self.recalls:
            self.recalls[key] = self.measure_recall(setting, queries)
        return Measurement(self.recalls[key], self.measure_cpu_ms(setting, queries, "--duration", "2s"))

    def print_restart(self, queries):
        """Kills and restarts the server. Prints its downtime, and the recall and cost of its first queries."""
        seconds = restart_seconds(self.cluster, [*self.data_flags(queries.file), "--count", 1])
        report = self.search(DEFAULT_SETTING, queries, *single_pass_flags(len(queries.vectors)))
        recall = self.measure_recall(DEFAULT_SETTING, queries)
        print_row(queries.name, f"{seconds:.1f}", recall, f"{report['server_cpu_ms_per_item']:.2f}")


def measure_latency_during_load(omma, queries, stored_count):
    """Prints the search latency while the data set grows by 15%: at a steady rate, and then as fast as possible."""

    def print_latency(label):
        schedule = ["--queries", len(queries.vectors), "--rate", 25, "--duration", "20s"]
        latency = omma.search(DEFAULT_SETTING, queries, *schedule)["latency"]
        print_row(label, f"{latency['p50'] * 1e3:.1f}", f"{latency['p99'] * 1e3:.1f}")

    print_header("writes", "median ms", "p99 ms")
    print_latency("none")
    ingest = ["ingest", *omma.data_flags(queries.file), *BULK_LOAD_FLAGS, "--first-id", stored_count]
    steady_count = stored_count // 40
    loads = {
        "1,000 per second": ["--count", steady_count, "--rate", 4],
        "unlimited": ["--skip", steady_count, "--count", stored_count * 15 // 100],
    }
    with ThreadPoolExecutor() as executor:
        for label, flags in loads.items():
            load = executor.submit(omma.cluster.bench, *ingest, *flags)
            print_latency(label)
            load.result()


def is_on_curve(setting):
    """Returns whether a setting is an unfiltered search of the data set."""
    return setting != EMPTY_REQUEST and setting not in FILTER_PERCENTAGES


def measure_settings(engine, queries):
    """Yields each setting of an engine with one measurement, from the cheapest setting up to SUFFICIENT_RECALL."""
    is_curve_complete = False
    for setting in engine.searches:
        if is_curve_complete and is_on_curve(setting) and setting != DEFAULT_SETTING:
            continue
        measurement = engine.measure(setting, queries)
        if is_on_curve(setting) and measurement.recall >= SUFFICIENT_RECALL:
            is_curve_complete = True
        yield setting, measurement


def cpu_at_recall(curve, recall):
    """Returns the CPU time at a recall, interpolated between the nearest settings, or None if it is not reached."""
    if curve[0].recall >= recall:
        return curve[0].cpu_ms
    for low, high in itertools.pairwise(curve):
        if high.recall >= recall:
            fraction = (recall - low.recall) / (high.recall - low.recall)
            return low.cpu_ms + fraction * (high.cpu_ms - low.cpu_ms)
    return None


def compare(engines, queries, rounds):
    """Prints the results for one query set, and returns each engine's unfiltered measurements by engine name."""
    # Alternate between the engines, so that changes in the machine's speed affect all of them.
    samples = {}
    for _ in range(rounds):
        for engine in engines:
            for setting, measurement in measure_settings(engine, queries):
                samples.setdefault((engine.name, setting), []).append(measurement)

    print(f"\n## {queries.name}: {len(queries.vectors)} queries")
    print_header("engine", "setting", f"recall@{K}", "CPU ms per query")
    curves = {}
    for (engine_name, setting), measurements in samples.items():
        recall = measurements[0].recall
        cpu_ms = statistics.median(measurement.cpu_ms for measurement in measurements)
        print_row(engine_name, setting, recall, f"{cpu_ms:.2f}")
        if is_on_curve(setting):
            curves.setdefault(engine_name, []).append(Measurement(recall, cpu_ms))

    print_header("engine", f"CPU ms at a recall of at least {TARGET_RECALL}")
    for engine_name, curve in curves.items():
        cpu_ms = cpu_at_recall(curve, TARGET_RECALL)
        print_row(engine_name, "not reached" if cpu_ms is None else f"{cpu_ms:.2f}")

    return curves


def write_plot(title, curves):
    """Plots the high-recall part of each named curve, or its last point if it has no such part."""
    visible = {}
    for name, curve in curves.items():
        visible[name] = [point for point in curve if point.recall >= MIN_PLOTTED_RECALL] or curve[-1:]

    plot_file = WORK / "benchmarks.svg"
    plot.write_recall_curves(plot_file, title, visible)
    print(f"\nPlot: {plot_file}", flush=True)


def as_fvecs(path, vectors, copy_name):
    """Returns `path` if it is an .fvecs file. Otherwise writes its `vectors` to one, and returns that file's path."""
    if path.suffix == ".fvecs":
        return path
    copy = WORK / f"{copy_name}.fvecs"
    write_fvecs(copy, vectors)
    return copy


def generate_files(args):
    """Generates clustered vectors and queries, and returns the paths of the two files."""
    files = [WORK / "base.fvecs", WORK / "queries.fvecs"]
    run(BENCH, "write", "--count", args.count, "--dimension", args.dimension, "--queries", args.queries, *files)
    return files


def compare_engines(args):
    """Runs the benchmark with the command-line arguments of integration-tests/benchmarks/compare-engines."""
    base_file, *query_files = args.files or generate_files(args)
    base = read_vectors(base_file)
    count, dimension = base.shape
    print(f"{count:,} × {dimension}", flush=True)

    query_sets = []
    for path in query_files:
        vectors = read_vectors(path)[: args.queries]
        query_sets.append(QuerySet(path.stem, as_fvecs(path, vectors, f"queries-{path.stem}"), vectors, base))

    with Cluster(shard_flags=args.shard_flag) as cluster:
        omma = Omma(cluster, as_fvecs(base_file, base, "base"))
        omma.create_collection(dimension, args.query_sample)
        omma.load()
        collection = cluster.omma("collection", "show", "-c", COLLECTION)
        print(
            f"Omma wrote {omma.written_bytes / 1e6:,.0f} MB, {omma.written_bytes / base.nbytes:.1f} times the vectors' size"
        )
        print(f"Omma's indexes: {int(collection['memory_bytes']) / count:.0f} bytes of memory per vector")
        print(f"Omma's reported recall: {collection.get('recalls')}", flush=True)

        libraries = [LIBRARIES[name](base, args) for name in args.only]
        engines = [omma, *libraries]
        print_header("engine", "CPU s to load and index")
        for engine in engines:
            print_row(engine.name, f"{engine.build_seconds:.0f}")

        curves = {}
        for queries in query_sets:
            for engine_name, curve in compare(engines, queries, args.rounds).items():
                curves[f"{engine_name}: {queries.name}"] = curve
        write_plot(f"{count:,} × {dimension}", curves)
        print(f"Omma's memory: {cluster.resident_bytes() / 1e6:,.0f} MB, disk: {disk_bytes(cluster) / 1e6:,.0f} MB")

        print("\n## Omma's default setting, right after a restart")
        print_header("queries", "seconds until it responds", f"recall@{K}", "CPU ms per query")
        for queries in query_sets:
            omma.print_restart(queries)

        # With a smaller data set, the writes would end before the searches, and the latency would look too good.
        if count >= 1_000_000:
            print(f"\n## Omma's latency during a load: {query_sets[-1].name}")
            measure_latency_during_load(omma, query_sets[-1], count)
