"""Prints measurements, and collects the ratios between them."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from ..ratios import Ratio
from ..table import print_header, print_row
from .processes import Memory
from .samples import Summary


@dataclass
class Findings:
    # The ratios that are compared with their records.
    ratios: list[Ratio] = field(default_factory=list)
    # The ratios that cannot have a record, because they involve a baseline or files that other runs lack.
    comparisons: dict[str, float] = field(default_factory=dict)


def log(message: str) -> None:
    print(f"measure-requests: {message}", file=sys.stderr, flush=True)


def format_number(value: float | None) -> str:
    """Shows about three significant digits, or nothing for None."""
    if value is None:
        return ""
    decimals = sum(value < bound for bound in (100, 10))
    return f"{value:,.{decimals}f}"


def print_summaries(columns: Sequence[str], rows: Sequence[tuple[Sequence[object], Summary]]) -> None:
    """Prints a table whose rows consist of labels, one for each of `columns`, and a summary."""
    print_header(*columns, "Server CPU ms", "Client CPU ms", "Per second", "Median ms", "p99 ms")
    for labels, summary in rows:
        print_row(*labels, *map(format_number, summary))


def print_memory(servers: Mapping[str, Memory]) -> None:
    print_header("Server", "Resident MiB", "Of that, anonymous")
    for name, memory in servers.items():
        print_row(name, *map(format_number, memory))
