"""Compares the recall that Omma reports with the true one, on several kinds of data, while a collection grows and changes."""

import numpy

from .alone import CHECKED, search, shown, store
from .cluster import WORK, Cluster
from .engines import write_fvecs
from .table import head, row

CLUSTERS = 300


def overlapping(random, dimension):
    """As `omma-bench` makes them: clusters of equal size, which share half of the directions in which they vary."""
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    centers, own, shared = normal(CLUSTERS, dimension), normal(CLUSTERS, 16, dimension), normal(16, dimension)
    of = lambda c, n: centers[c] + 0.2 * normal(n, dimension) + 0.35 * (normal(n, 16) @ own[c] + normal(n, 16) @ shared)
    return lambda count: by_cluster(random.integers(CLUSTERS, size=count), dimension, of)


def low_rank(random, dimension):
    """Overlapping clusters of unequal size, each of which varies in two dozen directions, so that near neighbors differ little."""
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    centers = 0.7 * normal(dimension) + 0.1 * normal(CLUSTERS, 48) @ normal(48, dimension) + 0.5 * normal(CLUSTERS, dimension)
    own, sizes = normal(CLUSTERS, 24, dimension), random.lognormal(size=CLUSTERS)
    of = lambda c, n: centers[c] + 0.12 * normal(n, 24) @ own[c] + 0.1 * normal(n, dimension)
    return lambda count: by_cluster(random.choice(CLUSTERS, count, p=sizes / sizes.sum()), dimension, of)


def by_cluster(clusters, dimension, of):
    rows = numpy.empty((len(clusters), dimension), numpy.float32)
    for cluster in range(CLUSTERS):
        rows[clusters == cluster] = of(cluster, (clusters == cluster).sum())
    return rows


def mixtures(random, pictures):
    """As many embeddings as needed from a few real ones: each is moved towards four of its neighbors, and three other pictures."""
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    near, mean = numpy.argsort(-pictures @ pictures.T)[:, 1:30], pictures.mean(0)

    def of(count):
        first = random.integers(len(pictures), size=count)
        rows = pictures[first] + 0.004 * normal(count, pictures.shape[1])
        for _ in range(4):
            rows += 0.35 * normal(count, 1) * (pictures[near[first, random.integers(near.shape[1], size=count)]] - pictures[first])
        for _ in range(3):
            rows += 0.15 * normal(count, 1) * (pictures[random.integers(len(pictures), size=count)] - mean)
        return rows

    return of


def measure(name, make, count, texts, shard_flags):
    """`make` returns a source of embeddings, and another one at each call. A third of them is replaced at the end."""
    first, second = make(), make()
    base, files = first(count), [WORK / file for file in ("base.fvecs", "queries.fvecs", "texts.fvecs")]
    write_fvecs(files[0], base)
    write_fvecs(files[1], first(2_000))
    with Cluster(shard_flags=shard_flags) as cluster:

        def stage(when, size, *more):
            data = lambda queries: ["--vectors", files[0], "--count", size, "--query-vectors", queries]
            store(cluster, data(files[1]), *more)
            for kind, queries in [(name, files[1]), *([(f"{name}, texts", write_fvecs(files[2], texts))] if texts is not None else [])]:
                searched = search(cluster, data(queries))
                cluster.wait_idle()
                collection = cluster.omma("collection", "show", "bench")
                reported = "".join(f"{recall:.3f}" for recall in collection.get("recalls", {}).values())
                row(kind, when, f"{int(collection['memory_bytes']) / size:,.0f}", reported, *shown(searched)[:2])

        stage(f"{count // 2:,}", count // 2)
        stage(f"{count:,}", count, "--skip", count // 2)
        replaced = (numpy.arange(count, dtype=numpy.uint32) * numpy.uint32(2_654_435_761)).astype(numpy.uint64) * 100 >> 32 < 34
        base[replaced] = second(replaced.sum())
        write_fvecs(files[0], base)
        write_fvecs(files[1], random_order(numpy.vstack([first(4 * CHECKED - 680), second(680)])))
        stage("a third replaced", count, "--replaced", 34)


def random_order(rows):
    return numpy.random.default_rng(0).permutation(rows)


def kinds(count, dimension, files, shard_flags, seed):
    """With `files` of real pictures and texts, also mixtures of these."""
    random = numpy.random.default_rng(seed)
    head("data", "images", "bytes each", "reported recall", "recall@10", "CPU ms")
    for name, kind in (("overlapping clusters", overlapping), ("clusters of low rank", low_rank)):
        measure(name, lambda: kind(random, dimension), count, None, shard_flags)
    if files:
        pictures, texts = map(numpy.load, files)
        halves = iter(numpy.array_split(pictures, 2))
        measure("mixtures of photos", lambda: mixtures(random, next(halves)), count, texts, shard_flags)
