"""Runs the model in OpenVINO on one core. Its times exclude decoding, resizing and tokenization."""

import json
import statistics
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Literal, NamedTuple

import numpy
import openvino

from ..cache import cached_folder
from ..inputs.embeddings import Matrix, normalize
from ..processes import pinned
from ..settings import Settings

Modality = Literal["image", "text"]
# A configuration counts only if its mean cosine to float32 is at least this.
MIN_COSINE = 0.998


class Configuration(NamedTuple):
    name: str
    weights: Literal["int8", "float"]
    properties: dict[str, str]


def dynamic_int8(group_size: int) -> Configuration:
    properties = {"INFERENCE_PRECISION_HINT": "f32", "DYNAMIC_QUANTIZATION_GROUP_SIZE": str(group_size)}
    return Configuration(f"OpenVINO, int8 weights, dynamic activations in groups of {group_size}", "int8", properties)


# Which one is fastest depends on the CPU. With only AVX2, OpenVINO ignores the request to quantize activations. The
# default precision is bfloat16 where the CPU has it.
CONFIGURATIONS = (dynamic_int8(32), dynamic_int8(128), Configuration("OpenVINO, default precision", "float", {}))


class Cosines(NamedTuple):
    mean: float
    minimum: float


def reference_folder(settings: Settings) -> Path:
    def fill(folder: Path) -> None:
        from ..inputs.reference import export

        export(settings, folder)

    return cached_folder(settings, f"openvino-{openvino.__version__.partition('-')[0]}", fill)


class Reference:
    """Sample photos or texts, with their input tensors and their embeddings from `transformers` in float32."""

    def __init__(self, settings: Settings, modality: Modality):
        self.modality = modality
        self.folder = reference_folder(settings)
        arrays = numpy.load(self.folder / f"{modality}.npz")
        self.inputs = arrays["inputs"]
        self.embeddings = arrays["embeddings"]
        self.contents: Sequence[str | Path] = (
            sorted(self.folder.glob("*.png"))
            if modality == "image"
            else json.loads((self.folder / "texts.json").read_text())
        )

    def compare(self, embeddings: Matrix) -> Cosines:
        """Returns the cosines of the first embeddings of the sample to those in float32."""
        cosines = (normalize(embeddings) * self.embeddings[: len(embeddings)]).sum(axis=1)
        return Cosines(float(cosines.mean()), float(cosines.min()))


class OpenVino:
    """One half of the model in one configuration. It works through the sample, and remembers its results."""

    def __init__(self, configuration: Configuration, reference: Reference, cores: Sequence[int]):
        self.name = configuration.name
        self.reference = reference
        self.cores = cores
        self.embeddings: list[Matrix] = []
        self.cpu_seconds: list[float] = []

        file = reference.folder / f"{reference.modality}-{configuration.weights}.xml"
        properties = {"PERFORMANCE_HINT": "LATENCY", "INFERENCE_NUM_THREADS": "1", "ENABLE_CPU_PINNING": "NO"}
        with pinned(cores):
            model = openvino.Core().compile_model(file, "CPU", properties | configuration.properties)
            self.request = model.create_infer_request()
            self.request.infer(reference.inputs[:1])

    def measure(self, count: int) -> None:
        with pinned(self.cores):
            for _ in range(count):
                row = len(self.embeddings) % len(self.reference.inputs)
                before = time.process_time()
                outputs = self.request.infer(self.reference.inputs[row : row + 1])
                self.cpu_seconds.append(time.process_time() - before)
                self.embeddings.append(outputs[0][0])

    @property
    def cpu_ms(self) -> float:
        return 1000 * statistics.median(self.cpu_seconds)

    @property
    def cosines(self) -> Cosines:
        return self.reference.compare(numpy.stack(self.embeddings[: len(self.reference.inputs)]))


def load_configurations(reference: Reference, cores: Sequence[int]) -> list[OpenVino]:
    return [OpenVino(configuration, reference, cores) for configuration in CONFIGURATIONS]


def fastest_accurate(runtimes: Sequence[OpenVino]) -> OpenVino:
    accurate = [runtime for runtime in runtimes if runtime.cosines.mean >= MIN_COSINE]
    if not accurate:
        sys.exit(f"no configuration of OpenVINO reaches a cosine of {MIN_COSINE}")
    return min(accurate, key=lambda runtime: runtime.cpu_ms)
