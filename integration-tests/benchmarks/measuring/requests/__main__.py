"""Measures the latency, throughput and CPU time of whole requests, and fails if a ratio is worse than its record.

Parts:
  operations  Each operation through gRPC, REST, the CLI and the clients, with the built-in model.
  decoding    12-megapixel files, beside Pillow and libvips.
  inference   SigLIP 2 on one core, beside OpenVINO, with the cosines to float32.
  scaling     Upserts and queries with SigLIP 2 on one core and on several, and resident memory.
  indexing    The latency of text queries while images are indexed.
  search      Uncached text queries in a large collection, beside OpenVINO plus Qdrant's engine at equal recall.
  hnsw        Collections with `index = hnsw` and with the default index, beside Qdrant's engine.

Requires Linux, two cores, an otherwise idle machine and a release build. The TypeScript client needs npm. The script
installs its Python packages, unless OMMA_PYTHON names an interpreter that has them.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from .. import records
from ..cluster import OMMA, WORK
from ..ratios import format_note
from ..table import print_header, print_row
from .interfaces.catalog import INTERFACES
from .parts import decoding, hnsw, indexing, inference, operations, scaling, search
from .report import Findings, log
from .settings import Release, Settings

PARTS = {
    "operations": (operations.prepare, operations.measure),
    "decoding": (decoding.prepare, decoding.measure),
    "inference": (inference.prepare, inference.measure),
    "scaling": (scaling.prepare, scaling.measure),
    "indexing": (scaling.prepare, indexing.measure),
    "search": (search.prepare, search.measure),
    "hnsw": (hnsw.prepare, hnsw.measure),
}
MIN_PHOTOS = 100
MIN_IMAGES = 1000


def split_names(text: str) -> list[str]:
    return text.split(",")


def build_parser() -> argparse.ArgumentParser:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser("measure-requests", description=__doc__, formatter_class=formatter)
    add = parser.add_argument
    add("photos", type=Path, help=f"a folder with at least {MIN_PHOTOS} small .jpg files, and ideally 500 or more")
    add("--binary", type=Path, default=OMMA, metavar="FILE", help="the `omma` to measure (default: the release build)")
    add("--baseline", type=Path, metavar="FILE", help="the `omma` of an earlier release, to measure beside it")
    add("--server-flag", action="append", default=[], metavar="FLAG", help="as --server-flag=--x; not for --baseline")
    add("--parts", type=split_names, default=list(PARTS), metavar="NAMES", help="separated by commas (default: all)")
    add("--interfaces", type=split_names, default=list(INTERFACES), metavar="NAMES", help=f"of {','.join(INTERFACES)}")
    add("--large-photos", type=Path, metavar="FOLDER", help="files for `decoding`, besides the generated ones")
    add("--images", type=int, default=1_000_000, metavar="N", help="the size for `search` (default: %(default)s)")
    add("--hnsw-images", type=int, default=100_000, metavar="N", help="the size for `hnsw` (default: %(default)s)")
    add("--cores", type=int, default=2, metavar="N", help="the cores of a server (default: %(default)s)")
    add("--rounds", type=int, default=3, metavar="N", help="how often the contenders alternate (default: %(default)s)")
    add("--scale", type=float, default=1.0, metavar="FACTOR", help="multiplies the number of requests in a round")
    add("--cache", type=Path, default=WORK / "requests", metavar="FOLDER", help="keeps indexes and models: 25 GB")
    add("--prepare", action="store_true", help="only fill the cache, which needs no idle machine")
    add("--record", action="store_true", help="record the ratios for this class of CPU, instead of failing")
    return parser


def find_problem(arguments: argparse.Namespace) -> str | None:
    """Returns what is wrong with the arguments, if anything."""
    for names, known in ((arguments.parts, PARTS), (arguments.interfaces, INTERFACES)):
        if unknown := [name for name in names if name not in known]:
            return f"unknown name {unknown[0]!r}: choose from {', '.join(known)}"
    if not arguments.binary.is_file():
        return f"{arguments.binary} is missing: build it with `cargo build --release`"
    if arguments.baseline and not arguments.baseline.is_file():
        return f"{arguments.baseline} is missing: --baseline must name the `omma` of an earlier release"

    if len(list(arguments.photos.rglob("*.jpg"))) < MIN_PHOTOS:
        return f"{arguments.photos} must be a folder with at least {MIN_PHOTOS} .jpg files"
    if arguments.large_photos and not arguments.large_photos.is_dir():
        return f"{arguments.large_photos} is not a folder"
    if not 2 <= arguments.cores <= len(os.sched_getaffinity(0)):
        return f"--cores must be at least 2, and this process may use {len(os.sched_getaffinity(0))}"
    if min(arguments.images, arguments.hnsw_images) < MIN_IMAGES:
        return f"--images and --hnsw-images must be at least {MIN_IMAGES}"
    if arguments.rounds < 1 or arguments.scale <= 0:
        return "--rounds and --scale must be positive"
    if arguments.record and (arguments.server_flag or arguments.cores != 2):
        return "the records are for two cores and default settings: remove --cores and --server-flag"
    return None


def make_settings(arguments: argparse.Namespace, scratch: Path) -> Settings:
    return Settings(
        candidate=Release("Omma", arguments.binary.resolve(), tuple(arguments.server_flag)),
        baseline=arguments.baseline and Release("Baseline", arguments.baseline.resolve()),
        photos=tuple(sorted(arguments.photos.resolve().rglob("*.jpg"))),
        large_photos=arguments.large_photos and arguments.large_photos.resolve(),
        interfaces=tuple(arguments.interfaces),
        images=arguments.images,
        hnsw_images=arguments.hnsw_images,
        cores=tuple(sorted(os.sched_getaffinity(0))[-arguments.cores :]),
        rounds=arguments.rounds,
        scale=arguments.scale,
        cache=arguments.cache.resolve(),
        scratch=scratch,
    )


def measure_parts(settings: Settings, names: list[str]) -> Findings:
    """Runs the parts. Appends their ratios to a new log in the cache, from which `check-ratios` can record them."""
    ratio_log = settings.cache / time.strftime("ratios-%Y%m%d-%H%M%S.log")
    findings = Findings()
    for name in names:
        _, measure = PARTS[name]
        started_at = time.monotonic()
        measure(settings, findings)
        ratio_log.write_text("".join(format_note(ratio) + "\n" for ratio in findings.ratios))
        log(f"{name} took {time.monotonic() - started_at:.0f} s")
    log(f"the ratios are in {ratio_log}")
    return findings


def main() -> None:
    parser = build_parser()
    arguments = parser.parse_args()
    if problem := find_problem(arguments):
        parser.error(problem)

    arguments.cache.mkdir(parents=True, exist_ok=True)
    # The system's temporary folder may be in memory, where writes would be unrealistically fast.
    with tempfile.TemporaryDirectory(prefix="scratch-", dir=arguments.cache.resolve()) as scratch:
        settings = make_settings(arguments, Path(scratch))
        for name in arguments.parts:
            prepare, _ = PARTS[name]
            prepare(settings)
        if arguments.prepare:
            return
        findings = measure_parts(settings, arguments.parts)

    if findings.comparisons:
        print("\n## Ratios that depend on this run's baseline or files")
        print_header("Ratio", "Measured")
        for name, value in findings.comparisons.items():
            print_row(name, f"{value:.3g}")

    has_passed = records.check(findings.ratios)
    if arguments.record:
        records.record(findings.ratios)
    elif not has_passed:
        sys.exit("\nFix the regression, or accept it with --record.")


if __name__ == "__main__":
    main()
