"""Compares Omma's reported recall with the true recall on several distributions, as a collection grows and changes."""

import numpy

from .cluster import WORK, Cluster
from .scalability import TIMED_QUERIES, search, store
from .table import print_header, print_row
from .vectors import read_vectors, row_buckets, write_fvecs

CLUSTERS = 300
REPLACED_PERCENT = 34


def normal_sampler(random):
    """Returns a function that draws a float32 array of a given shape from the standard normal distribution."""
    return lambda *shape: random.standard_normal(shape, dtype=numpy.float32)


def overlapping(random, dimension):
    """Returns a sampler of equally sized clusters that share half of their directions of variance, as in `omma-bench`."""
    normal = normal_sampler(random)
    centers = normal(CLUSTERS, dimension)
    directions = normal(CLUSTERS, 16, dimension)
    shared = normal(16, dimension)

    def sample(cluster, count):
        noise = normal(count, dimension)
        variation = normal(count, 16) @ directions[cluster] + normal(count, 16) @ shared
        return centers[cluster] + 0.2 * noise + 0.35 * variation

    return lambda count: sample_clusters(random.integers(CLUSTERS, size=count), dimension, sample)


def low_rank(random, dimension):
    """Returns a sampler of unequal, overlapping clusters of rank 24, in which near neighbors are hard to tell apart."""
    normal = normal_sampler(random)
    centers = (
        0.7 * normal(dimension) + 0.1 * normal(CLUSTERS, 48) @ normal(48, dimension) + 0.5 * normal(CLUSTERS, dimension)
    )
    directions = normal(CLUSTERS, 24, dimension)
    sizes = random.lognormal(size=CLUSTERS)

    def sample(cluster, count):
        return centers[cluster] + 0.12 * normal(count, 24) @ directions[cluster] + 0.1 * normal(count, dimension)

    return lambda count: sample_clusters(random.choice(CLUSTERS, count, p=sizes / sizes.sum()), dimension, sample)


def sample_clusters(clusters, dimension, sample):
    """Returns one vector for each cluster number in `clusters`, drawn with `sample(cluster, count)`."""
    rows = numpy.empty((len(clusters), dimension), numpy.float32)
    for cluster in range(CLUSTERS):
        rows[clusters == cluster] = sample(cluster, (clusters == cluster).sum())
    return rows


def mixtures(random, images):
    """Returns a sampler that perturbs real embeddings toward four neighbors and three random images."""
    normal = normal_sampler(random)
    neighbors = numpy.argsort(-images @ images.T)[:, 1:30]
    mean = images.mean(0)

    def sample(count):
        source_rows = random.integers(len(images), size=count)
        rows = images[source_rows] + 0.004 * normal(count, images.shape[1])
        for _ in range(4):
            weights = 0.35 * normal(count, 1)
            neighbor_rows = neighbors[source_rows, random.integers(neighbors.shape[1], size=count)]
            rows += weights * (images[neighbor_rows] - images[source_rows])
        for _ in range(3):
            rows += 0.15 * normal(count, 1) * (images[random.integers(len(images), size=count)] - mean)
        return rows

    return sample


def measure_distribution(name, sample_original, sample_replacement, count, shard_flags, texts=None):
    """Loads `count` vectors in two halves, and then replaces a third. Prints the recall after each stage."""
    base_file = WORK / "base.fvecs"
    query_file = WORK / "queries.fvecs"
    base = sample_original(count)
    write_fvecs(base_file, base)
    write_fvecs(query_file, sample_original(TIMED_QUERIES))

    query_files = {name: query_file}
    if texts is not None:
        text_file = WORK / "texts.fvecs"
        write_fvecs(text_file, texts)
        query_files[f"{name}, texts"] = text_file

    with Cluster(shard_flags=shard_flags) as cluster:

        def measure_stage(stage, size, *ingest_flags):
            data = ["--vectors", base_file, "--count", size]
            store(cluster, [*data, "--query-vectors", query_file], *ingest_flags)
            for label, file in query_files.items():
                metrics = search(cluster, [*data, "--query-vectors", file])
                collection = cluster.omma("collection", "show", "-c", "bench")
                bytes_per_vector = int(collection["memory_bytes"]) / size
                reported_recall = next(iter(collection.get("recalls", {}).values()), "")
                print_row(label, stage, f"{bytes_per_vector:,.0f}", reported_recall, metrics.recall, f"{metrics.cpu_ms:.1f}")

        half = count // 2
        measure_stage(f"{half:,}", half)
        measure_stage(f"{count:,}", count, "--skip", half)

        is_replaced = row_buckets(count) < REPLACED_PERCENT
        base[is_replaced] = sample_replacement(is_replaced.sum())
        write_fvecs(base_file, base)

        # The queries come from the two distributions in the same proportion as the stored vectors.
        new_query_count = TIMED_QUERIES * REPLACED_PERCENT // 100
        queries = numpy.vstack([sample_original(TIMED_QUERIES - new_query_count), sample_replacement(new_query_count)])
        write_fvecs(query_file, numpy.random.default_rng(0).permutation(queries))
        measure_stage("a third replaced", count, "--replaced", REPLACED_PERCENT)


def measure_distributions(count, dimension, files, shard_flags, seed):
    """Measures synthetic distributions, and mixtures of real embeddings if `files` of images and texts are given."""
    random = numpy.random.default_rng(seed)
    print_header("data", "images", "bytes each", "reported recall", "recall@10", "CPU ms")
    for name, new_sampler in (("overlapping clusters", overlapping), ("clusters of low rank", low_rank)):
        sample_original = new_sampler(random, dimension)
        sample_replacement = new_sampler(random, dimension)
        measure_distribution(name, sample_original, sample_replacement, count, shard_flags)

    if files:
        images, texts = map(read_vectors, files)
        original_images, replacement_images = numpy.array_split(images, 2)
        sample_original = mixtures(random, original_images)
        sample_replacement = mixtures(random, replacement_images)
        measure_distribution("mixtures of photos", sample_original, sample_replacement, count, shard_flags, texts)
