"""Vectors for the measurements, in files that both `omma-bench` and the bare library read."""

import array
import gzip
import pathlib
import struct

from .cluster import BENCH, RELEASE, WORK, run

FASHION = pathlib.Path("/usr/share/datasets/fashion-mnist")


class Dataset:
    """Vectors to store and to search for."""

    def __init__(self, name, base, queries, count, dimension):
        self.name, self.base, self.queries, self.count, self.dimension = name, base, queries, count, dimension

    def flags(self):
        # All queries of the file; omma-bench reads 500 otherwise.
        return ["--vectors", self.base, "--query-vectors", self.queries, "--queries", 10**9]

    def bare(self, *flags):
        """Runs the library alone on the same vectors."""
        return run(RELEASE / "examples/bare_usearch", self.base, self.queries, *flags)


def written(name, flags):
    base, queries = WORK / f"{name}.base.fvecs", WORK / f"{name}.queries.fvecs"
    made = run(BENCH, "write", *flags, base, queries)
    return Dataset(name, base, queries, made["vectors"], made["dimension"])


def clustered(count, dimension, queries):
    """Unit vectors around 300 centres. The seed is fixed, so a smaller set is the beginning of a larger one."""
    flags = ["--count", count, "--dimension", dimension, "--queries", queries]
    return written(f"clustered {count} x {dimension}", flags)


def fashion(queries):
    """Fashion-MNIST from Debian's package; None if it is not installed."""
    found = {path.name.split(".")[0]: path for path in FASHION.rglob("*-images-idx3-ubyte*")} if FASHION.exists() else {}
    if len(found) < 2:
        return None
    files = []
    for part in ("train-images-idx3-ubyte", "t10k-images-idx3-ubyte"):
        path = WORK / f"{part}.fvecs"
        path.write_bytes(fvecs(found[part]))
        files.append(path)
    return written("Fashion-MNIST", ["--vectors", files[0], "--query-vectors", files[1], "--queries", queries])


def fvecs(path):
    """Converts an IDX file of bytes, which may be compressed, to the format fvecs."""
    raw = path.read_bytes()
    raw = gzip.decompress(raw) if raw[:2] == b"\x1f\x8b" else raw
    _, count, height, width = struct.unpack(">4I", raw[:16])
    size = height * width
    rows = (raw[at : at + size] for at in range(16, 16 + count * size, size))
    return b"".join(struct.pack("<I", size) + array.array("f", list(row)).tobytes() for row in rows)
