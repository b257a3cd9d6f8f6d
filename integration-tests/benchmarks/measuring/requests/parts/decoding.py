"""The part `decoding`: large files in Omma, Pillow and libvips.

A query decodes a file to the model's input, as the peers do. An upsert also makes a thumbnail, and reads metadata.
"""

import contextlib
import uuid
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from ...ratios import Ratio
from ...table import print_header, print_row
from ..inputs.photos import LARGE_FILES, large_photos
from ..interfaces.base import Call, Kind, RequestError
from ..node import Node, serve
from ..peers.decoders import DECODERS, describe_versions, measure_cpu_ms
from ..processes import children_cpu_seconds
from ..report import Findings, format_number, log
from ..samples import alternate
from ..settings import Settings
from ..workloads import COLLECTION, create_small_collection

SAMPLES_PER_ROUND = 3


def prepare(settings: Settings) -> None:
    large_photos(settings)


def measure_server(node: Node, file: Path) -> dict[str, float | None]:
    """Returns the milliseconds that a query reports for decoding, and the CPU time of an upsert's decoder process."""
    try:
        timings = node.api.search(COLLECTION, Call(Kind.SEARCH_FILE, file=str(file))).timings
    except RequestError as error:
        # The machine may lack an optional codec, and an earlier release a format.
        log(f"{node.name} cannot decode {file.name}: {error}")
        return {}

    before = children_cpu_seconds(node.process.pid)
    node.api.run(COLLECTION, [Call(Kind.UPSERT_FILE, ids=[uuid.uuid4().hex], file=str(file))], 1)
    return {
        f"{node.release.name}, query": timings.decode.ToNanoseconds() / 1e6,
        f"{node.release.name}, upsert": 1000 * (children_cpu_seconds(node.process.pid) - before),
    }


def measure_file(settings: Settings, nodes: Sequence[Node], file: Path) -> dict[str, float]:
    """Returns the milliseconds for each column of the table, except those of contenders without the codec.

    Every sample does the same work, and other load on the host only adds to it. So the best one varies least.
    """
    content = file.read_bytes()
    samples: defaultdict[str, list[float]] = defaultdict(list)
    contenders: list[Node | str] = [*nodes, *DECODERS]
    for contender in alternate(contenders, settings.rounds * settings.count(SAMPLES_PER_ROUND)):
        if isinstance(contender, Node):
            times = measure_server(contender, file)
        else:
            times = {contender: measure_cpu_ms(DECODERS[contender], content)}
        for column, milliseconds in times.items():
            if milliseconds is not None:
                samples[column].append(milliseconds)
    return {column: min(times) for column, times in samples.items()}


def measure(settings: Settings, findings: Findings) -> None:
    generated = [large_photos(settings) / name for name in LARGE_FILES]
    supplied = sorted(filter(Path.is_file, settings.large_photos.iterdir())) if settings.large_photos else []
    columns = [*(f"{each.name}, {request}" for each in settings.releases for request in ("query", "upsert")), *DECODERS]

    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(serve(settings, each, settings.one_core, None)) for each in settings.releases]
        for node in nodes:
            create_small_collection(node)

        print(f"\n## Decoding large files, best times in milliseconds on one core\n\n{describe_versions()}")
        print_header("File", "MB", *columns)
        for file in generated + supplied:
            times = measure_file(settings, nodes, file)
            megabytes = format_number(file.stat().st_size / 1e6)
            print_row(file.name, megabytes, *(format_number(times.get(column)) for column in columns))

            own_time = times.get(f"{settings.candidate.name}, query")
            peer_times = [times[peer] for peer in DECODERS if peer in times]
            if own_time is None or not peer_times:
                continue

            name = f"decoding: time for {file.name}, Omma / the faster of Pillow and libvips"
            if file in generated:
                findings.ratios.append(Ratio(name, own_time / min(peer_times), "lower"))
            else:
                findings.comparisons[name] = own_time / min(peer_times)
