"""Compares measured ratios with recorded ones.

Times vary too much between machines to be asserted. The ratio of two times from one run varies little within a class
of CPUs, so each class has its own record.
"""

import dataclasses
import enum
import json
from collections.abc import Iterable, Mapping, Set
from typing import Literal

# The factor by which a ratio may be worse than its record.
TOLERANCE = 1.25
# A 99th percentile rests on a few requests, so it varies more than a median or a mean.
TAIL_TOLERANCE = 1.5
# Marks a ratio among other notes. integration-tests/tests/nightly/ratio.rs writes the same format.
NOTE_PREFIX = "RATIO "
# Each class of x86-64 CPUs with the flag of /proc/cpuinfo that identifies it, from the fastest to the slowest.
X86_CLASSES = {
    "amx": "amx_int8",
    "avx512-vnni": "avx512_vnni",
    "avx-vnni": "avx_vnni",
    "avx512": "avx512f",
    "avx2": "avx2",
}
ARM_CLASSES = {"arm64-i8mm": "i8mm", "arm64-dotprod": "asimddp"}

# The recorded values by CPU class, and then by the ratio's name.
Records = Mapping[str, Mapping[str, float]]


@dataclasses.dataclass(frozen=True)
class Ratio:
    """One measurement divided by another of the same run."""

    name: str
    value: float
    better: Literal["lower", "higher"]
    tolerance: float = TOLERANCE
    # The worst acceptable value on a class of CPUs that has no record.
    target: float | None = None


class Verdict(enum.Enum):
    OK = "ok"
    IMPROVED = "improved: record it"
    UNRECORDED = "not recorded"
    REGRESSED = "REGRESSED"
    MISSED_TARGET = "MISSED ITS TARGET, and not recorded"

    @property
    def is_failure(self) -> bool:
        return self in (Verdict.REGRESSED, Verdict.MISSED_TARGET)


def classify_cpu(architecture: str, flags: Set[str]) -> str:
    """Names the class of a CPU after its best instructions for 8-bit matrix products."""
    classes = {"x86_64": X86_CLASSES, "aarch64": ARM_CLASSES}.get(architecture, {})
    return next((name for name, flag in classes.items() if flag in flags), architecture)


def limit(ratio: Ratio, recorded: float | None) -> float | None:
    """Returns the worst acceptable value of a ratio, or None if it has neither a record nor a target."""
    if recorded is None:
        return ratio.target
    return recorded * ratio.tolerance if ratio.better == "lower" else recorded / ratio.tolerance


def is_as_good(ratio: Ratio, bound: float) -> bool:
    """Returns whether a ratio is at least as good as `bound`, which NaN never is."""
    return ratio.value <= bound if ratio.better == "lower" else ratio.value >= bound


def judge(ratio: Ratio, recorded: float | None) -> Verdict:
    worst = limit(ratio, recorded)
    if worst is None:
        return Verdict.UNRECORDED
    if recorded is None:
        return Verdict.UNRECORDED if is_as_good(ratio, worst) else Verdict.MISSED_TARGET
    if not is_as_good(ratio, worst):
        return Verdict.REGRESSED

    # A record that is far behind would hide the loss of the improvement.
    far_better = recorded / ratio.tolerance if ratio.better == "lower" else recorded * ratio.tolerance
    return Verdict.IMPROVED if is_as_good(ratio, far_better) else Verdict.OK


def with_ratios(records: Records, cpu_class: str, ratios: Iterable[Ratio]) -> Records:
    """Returns `records` with new values for `ratios`, rounded to three significant digits."""
    values = {ratio.name: float(f"{ratio.value:.3g}") for ratio in ratios}
    return {**records, cpu_class: {**records.get(cpu_class, {}), **values}}


def format_note(ratio: Ratio) -> str:
    return NOTE_PREFIX + json.dumps(dataclasses.asdict(ratio))


def parse_notes(text: str) -> list[Ratio]:
    """Returns the ratios in a file of notes, and ignores its other lines."""
    lines = [line.removeprefix(NOTE_PREFIX) for line in text.splitlines() if line.startswith(NOTE_PREFIX)]
    return [Ratio(**json.loads(line)) for line in lines]
