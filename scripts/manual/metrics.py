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
    page = PAGE.read_text()
    documented = {name for name, _ in ROW.findall(page)}
    if documented != metrics.keys():
        missing = sorted(metrics.keys() - documented)
        obsolete = sorted(documented - metrics.keys())
        sys.exit(f"in {PAGE}, add rows for {missing}, and remove those of {obsolete}")

    def render_row(row: re.Match[str]) -> str:
        name, labels = row.groups()
        kind, description = metrics[name]
        return f"| `{name}` | {kind} |{labels}| {description} |"

    return ROW.sub(render_row, page)
