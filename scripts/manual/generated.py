"""Lists the manual's generated files. As a program, it writes them."""

from collections.abc import Callable, Iterable
from pathlib import Path

import limits
import metrics
import plots
import reasons
import reference_cli
import reference_grpc
import reference_python
import reference_rest
from pages import DOCS, complete


def reference(name: str, paragraphs: Callable[[], Iterable[str]]) -> tuple[Path, Callable[[], str]]:
    page = DOCS / f"reference/{name}.md"
    return page, lambda: complete(page, paragraphs())


# For each file, the function that returns its current content.
FILES = dict(
    [
        reference("cli", reference_cli.paragraphs),
        reference("rest", reference_rest.paragraphs),
        reference("grpc", reference_grpc.paragraphs),
        reference("python", reference_python.paragraphs),
        (reasons.PAGE, reasons.render_page),
        (limits.PAGE, limits.render_page),
        (metrics.PAGE, metrics.render_page),
        (plots.PLOT, plots.render),
    ]
)

if __name__ == "__main__":
    for file, render in FILES.items():
        file.write_text(render())
