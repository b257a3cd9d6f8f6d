"""Reads and writes the recorded ratios, and prints how a run compares with them."""

import json
import platform
from collections.abc import Sequence
from pathlib import Path

from .ratios import Ratio, Records, classify_cpu, judge, limit, with_ratios
from .table import print_header, print_row

RECORDS_FILE = Path(__file__).resolve().parents[1] / "ratios.json"


def read_cpu_class() -> str:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    flags = {flag for line in lines if line.startswith(("flags", "Features")) for flag in line.split()}
    return classify_cpu(platform.machine(), flags)


def read_records() -> Records:
    records: Records = json.loads(RECORDS_FILE.read_text())
    return records


def record(ratios: Sequence[Ratio]) -> None:
    """Replaces the records of `ratios` for this machine's class of CPU, and keeps all others."""
    cpu_class = read_cpu_class()
    records = with_ratios(read_records(), cpu_class, ratios)
    RECORDS_FILE.write_text(json.dumps(records, indent=2, sort_keys=True, allow_nan=False) + "\n")
    print(f"\nRecorded {len(ratios)} ratios for {cpu_class} in {RECORDS_FILE}.")


def check(ratios: Sequence[Ratio]) -> bool:
    """Prints each ratio beside its record, and returns whether all are acceptable."""
    cpu_class = read_cpu_class()
    records = read_records().get(cpu_class, {})
    has_passed = True

    print(f"\n## Ratios, and their records for {cpu_class}")
    print_header("Ratio", "Better", "Measured", "Recorded", "Limit", "Verdict")
    for ratio in ratios:
        recorded = records.get(ratio.name)
        verdict = judge(ratio, recorded)
        numbers = ["" if number is None else f"{number:.3g}" for number in (recorded, limit(ratio, recorded))]
        print_row(ratio.name, ratio.better, f"{ratio.value:.3g}", *numbers, verdict.value)
        if verdict.is_failure:
            has_passed = False
    return has_passed
