"""Generates the type and the description of each row in docs/reference/metrics.md from the metric's declaration.

No single server exposes all metrics, so this reads the source code. The labels and the notes are written by hand. The
script fails if a metric has no row, or if a row names no metric.
"""

import re
import sys

from pages import DOCS, prose, rust_sources

PAGE = DOCS / "reference/metrics.md"
TEXT = r'"((?:[^"\\]|\\.)*)"'
# Matches `Counters::new("NAME", "HELP"` or `gauge("NAME", help`, and captures the type, the name and the literal help.
DECLARATION = re.compile(
    rf'\b(counter|gauge|histogram)s?(?:::\w+)?\(\s*"(omma_\w+)",\s*(?:{TEXT}|help)', re.IGNORECASE | re.DOTALL
)
# Matches a library's metric that Omma renames. Its help is in the library, so its whole row is written by hand.
RENAMED = re.compile(r'"process_\w+" => "(omma_process_\w+)"')
HELP_VARIABLE = re.compile(rf"let help =\s*{TEXT}", re.DOTALL)
ROW = re.compile(r"^\| `(omma_\w+)` \|[^|]*\|([^|]*)\|[^|]*\|", re.MULTILINE)


def read_metrics() -> dict[str, tuple[str, str]]:
    """Returns the type and the help of each metric, by name."""
    metrics = {}
    for source in rust_sources().values():
        code = re.sub(r"(?m)^ *//.*", "", source)
        for match in DECLARATION.finditer(code):
            kind, name, text = match.groups()
            text = text or HELP_VARIABLE.findall(code, 0, match.start())[-1]
            metrics[name] = kind.lower(), prose(text.replace("\\\n", ""))
    return metrics


def render_page() -> str:
    metrics = read_metrics()
    renamed = {name for source in rust_sources().values() for name in RENAMED.findall(source)}
    declared = metrics.keys() | renamed
    page = PAGE.read_text()
    documented = {name for name, _ in ROW.findall(page)}
    if documented != declared:
        missing = sorted(declared - documented)
        obsolete = sorted(documented - declared)
        sys.exit(f"in {PAGE}, add rows for {missing}, and remove those of {obsolete}")

    def render_row(row: re.Match[str]) -> str:
        name, labels = row.groups()
        if name in renamed:
            return row[0]
        kind, description = metrics[name]
        return f"| `{name}` | {kind} |{labels}| {description} |"

    return ROW.sub(render_row, page)
