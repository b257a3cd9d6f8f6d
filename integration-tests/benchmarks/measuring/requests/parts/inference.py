"""The part `inference`: the model on one core, in Omma and in OpenVINO, and the accuracy of both."""

import contextlib
import statistics
from collections.abc import Sequence

import numpy

from ...ratios import Ratio
from ...table import print_header, print_row
from ..node import Node, serve
from ..peers.openvino_runtime import (
    Cosines,
    Modality,
    OpenVino,
    Reference,
    fastest_accurate,
    load_configurations,
    reference_folder,
)
from ..report import Findings, format_number
from ..samples import alternate
from ..settings import MODEL, Settings
from ..workloads import COLLECTION, create_small_collection, image_queries

REQUESTS_PER_ROUND = 8
MODALITIES: tuple[Modality, ...] = ("image", "text")


class ServedModel:
    """One half of the model in a server. The server reports the inference time of images, but not of texts."""

    def __init__(self, node: Node, reference: Reference):
        self.name = node.name
        self.node = node
        self.reference = reference
        self.request_seconds: list[float] = []
        self.inference_seconds: list[float] = []

    def measure(self, count: int) -> None:
        for _ in range(count):
            before = self.node.cpu_seconds()
            if self.reference.modality == "image":
                timings = self.node.api.search(COLLECTION, *image_queries(self.node, 1)).timings
                self.inference_seconds.append(timings.inference.ToNanoseconds() / 1e9)
            else:
                self.node.api.embed(COLLECTION, next(self.node.texts))
            self.request_seconds.append(self.node.cpu_seconds() - before)

    @property
    def request_cpu_ms(self) -> float:
        return 1000 * statistics.median(self.request_seconds)

    @property
    def inference_ms(self) -> float:
        """The time in the model for an image, and the CPU time of the whole request for a text."""
        return 1000 * statistics.median(self.inference_seconds or self.request_seconds)

    def measure_cosines(self, count: int) -> Cosines:
        embeddings = [self.node.api.embed(COLLECTION, content) for content in self.reference.contents[:count]]
        return self.reference.compare(numpy.stack(embeddings))


def prepare(settings: Settings) -> None:
    reference_folder(settings)


def measure_modality(settings: Settings, nodes: Sequence[Node], modality: Modality, findings: Findings) -> None:
    reference = Reference(settings, modality)
    served = [ServedModel(node, reference) for node in nodes]
    peers = load_configurations(reference, settings.one_core)
    contenders: list[ServedModel | OpenVino] = [*served, *peers]
    count = settings.count(REQUESTS_PER_ROUND)
    for contender in alternate(contenders, settings.rounds):
        contender.measure(count)

    print(f"\n## SigLIP 2 on one core: {modality}s")
    print_header("Runtime", "Inference ms", "Whole request, CPU ms", "Mean cosine to float32", "Minimum")
    for model in served:
        times = map(format_number, (model.inference_ms, model.request_cpu_ms))
        print_row(model.name, *times, *(f"{cosine:.5f}" for cosine in model.measure_cosines(count * settings.rounds)))
    for peer in peers:
        print_row(peer.name, format_number(peer.cpu_ms), "", *(f"{cosine:.5f}" for cosine in peer.cosines))

    candidate, *baselines = served
    speedup = fastest_accurate(peers).cpu_ms / candidate.inference_ms
    findings.ratios.append(Ratio(f"inference: speed for {modality}s, Omma / the fastest OpenVINO", speedup, "higher"))
    for baseline in baselines:
        speedup = baseline.inference_ms / candidate.inference_ms
        findings.comparisons[f"inference: speed for {modality}s, Omma / baseline"] = speedup


def measure(settings: Settings, findings: Findings) -> None:
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(serve(settings, each, settings.one_core, MODEL)) for each in settings.releases]
        for node in nodes:
            create_small_collection(node)
        for modality in MODALITIES:
            measure_modality(settings, nodes, modality, findings)
