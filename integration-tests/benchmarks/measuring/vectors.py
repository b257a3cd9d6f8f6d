"""Reads and writes vector files, and assigns rows to the buckets that filters select."""

import numpy

KNUTH_MULTIPLIER = 2_654_435_761


def read_vectors(path):
    """Returns the float32 matrix in a .npy or .fvecs file."""
    if path.suffix == ".npy":
        return numpy.load(path).astype(numpy.float32, copy=False)

    # Each row of an .fvecs file starts with its dimension, as an int32.
    values = numpy.memmap(path, dtype=numpy.float32, mode="r")
    dimension = int(values.view(numpy.int32)[0])
    return numpy.array(values.reshape(-1, dimension + 1)[:, 1:])


def write_fvecs(path, rows):
    """Writes a matrix in the format that `omma-bench` reads."""
    header = numpy.int32(rows.shape[1]).tobytes()
    with open(path, "wb") as file:
        for row in rows:
            file.write(header + row.astype(numpy.float32).tobytes())


def row_buckets(count):
    """Hashes each of `count` row numbers to a bucket from 0 to 99, as `omma-bench` does.

    The condition `bucket < n` therefore selects a scattered n percent of the rows.
    """
    hashes = numpy.arange(count, dtype=numpy.uint32) * numpy.uint32(KNUTH_MULTIPLIER)
    return hashes.astype(numpy.uint64) * 100 // 2**32
