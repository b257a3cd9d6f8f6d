"""Compares Omma's reported recall with the true recall on several distributions, as a collection grows and changes."""

import numpy

from .scalability import RECALL_QUERIES, search, format_metrics, store
from .cluster import WORK, Cluster
from .engines import write_fvecs
from .table import print_header, print_row

CLUSTERS = 300


def overlapping(random, dimension):
    """Returns a sampler of equally sized clusters that share half of their directions of variance, as in `omma-bench`.
    """
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    centers = normal(CLUSTERS, dimension)
    directions = normal(CLUSTERS, 16, dimension)
    shared = normal(16, dimension)
    sample = lambda c, n: centers[c] + 0.2 * normal(n, dimension) + 0.35 * (normal(n, 16) @ directions[c] + normal(n, 16) @ shared)
    return lambda count: by_cluster(random.integers(CLUSTERS, size=count), dimension, sample)


def low_rank(random, dimension):
    """Returns a sampler of unequal, overlapping clusters of rank 24, in which near neighbors are hard to tell apart."""
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    centers = 0.7 * normal(dimension) + 0.1 * normal(CLUSTERS, 48) @ normal(48, dimension) + 0.5 * normal(CLUSTERS, dimension)
    directions = normal(CLUSTERS, 24, dimension)
    sizes = random.lognormal(size=CLUSTERS)
    sample = lambda c, n: centers[c] + 0.12 * normal(n, 24) @ directions[c] + 0.1 * normal(n, dimension)
    return lambda count: by_cluster(random.choice(CLUSTERS, count, p=sizes / sizes.sum()), dimension, sample)


def by_cluster(clusters, dimension, sample):
    rows = numpy.empty((len(clusters), dimension), numpy.float32)
    for cluster in range(CLUSTERS):
        rows[clusters == cluster] = sample(cluster, (clusters == cluster).sum())
    return rows


def mixtures(random, images):
    """Returns a sampler that perturbs real embeddings toward four neighbors and three random images."""
    normal = lambda *shape: random.standard_normal(shape, dtype=numpy.float32)
    neighbors = numpy.argsort(-images @ images.T)[:, 1:30]
    mean = images.mean(0)

    def sample(count):
        first = random.integers(len(images), size=count)
        rows = images[first] + 0.004 * normal(count, images.shape[1])
        for _ in range(4):
            rows += 0.35 * normal(count, 1) * (images[neighbors[first, random.integers(neighbors.shape[1], size=count)]] - images[first])
        for _ in range(3):
            rows += 0.15 * normal(count, 1) * (images[random.integers(len(images), size=count)] - mean)
        return rows

    return sample


def measure(name, new_sampler, count, texts, shard_flags):
    """Measures one distribution. Each call to `new_sampler` returns an independent sampler for it."""
    first = new_sampler()
    second = new_sampler()
    base = first(count)
    files = [WORK / file for file in ("base.fvecs", "queries.fvecs", "texts.fvecs")]
    write_fvecs(files[0], base)
    write_fvecs(files[1], first(2_000))
    with Cluster(shard_flags=shard_flags) as cluster:

        def measure_stage(stage_name, size, *extra_flags):
            data = lambda queries: ["--vectors", files[0], "--count", size, "--query-vectors", queries]
            store(cluster, data(files[1]), *extra_flags)
            for kind, queries in [(name, files[1]), *([(f"{name}, texts", write_fvecs(files[2], texts))] if texts is not None else [])]:
                metrics = search(cluster, data(queries))
                cluster.wait_idle()
                collection = cluster.omma("collection", "show", "bench")
                reported = "".join(f"{recall:.3f}" for recall in collection.get("recalls", {}).values())
                print_row(kind, stage_name, f"{int(collection['memory_bytes']) / size:,.0f}", reported, *format_metrics(metrics)[:2])

        measure_stage(f"{count // 2:,}", count // 2)
        measure_stage(f"{count:,}", count, "--skip", count // 2)
        replaced = (numpy.arange(count, dtype=numpy.uint32) * numpy.uint32(2_654_435_761)).astype(numpy.uint64) * 100 >> 32 < 34
        base[replaced] = second(replaced.sum())
        write_fvecs(files[0], base)
        write_fvecs(files[1], random_order(numpy.vstack([first(4 * RECALL_QUERIES - 680), second(680)])))
        measure_stage("a third replaced", count, "--replaced", 34)


def random_order(rows):
    return numpy.random.default_rng(0).permutation(rows)


def kinds(count, dimension, files, shard_flags, seed):
    """Measures the synthetic distributions, and mixtures of real embeddings if `files` of images and texts are given.
    """
    random = numpy.random.default_rng(seed)
    print_header("data", "images", "bytes each", "reported recall", "recall@10", "CPU ms")
    for name, kind in (("overlapping clusters", overlapping), ("clusters of low rank", low_rank)):
        measure(name, lambda: kind(random, dimension), count, None, shard_flags)
    if files:
        images, texts = map(numpy.load, files)
        halves = iter(numpy.array_split(images, 2))
        measure("mixtures of photos", lambda: mixtures(random, next(halves)), count, texts, shard_flags)
