"""Lists the manual's generated files. As a program, it writes them."""

import limits
import metrics
import plots
import reasons
import reference_cli
import reference_grpc
import reference_python
import reference_rest
from pages import DOCS, complete


def reference(name, module):
    page = DOCS / f"reference/{name}.md"
    return page, lambda: complete(page, module.paragraphs())


# For each file, the function that returns its current content.
FILES = dict(
    [
        reference("cli", reference_cli),
        reference("rest", reference_rest),
        reference("grpc", reference_grpc),
        reference("python", reference_python),
        (reasons.PAGE, reasons.render_page),
        (limits.PAGE, limits.render_page),
        (metrics.PAGE, metrics.render_page),
        (plots.PLOT, plots.render),
    ]
)

if __name__ == "__main__":
    for file, render in FILES.items():
        file.write_text(render())
