"""Draws docs/internals/NAME.svg from the table below it in NAME.md. Run this file after a change of such a table."""

from pages import DOCS

PLOTS = [DOCS / f"internals/{name}.svg" for name in ("quality", "performance", "reliability")]
WIDTH, NAMES, TOP, ROW, LABEL = 880, 200, 46, 30, 70
IRIS, GREY = "#e2951b", "#b8b8b8"


def table_below(plot):
    lines = plot.with_suffix(".md").read_text().partition(f"({plot.name})\n\n")[2].partition("\n\n")[0].splitlines()
    headings, _, *rows = [[cell.strip(" *") for cell in line.strip("|").split("|")] for line in lines]
    return headings, rows


def bars(plot):
    """A bar chart for each column of numbers, side by side."""
    headings, rows = table_below(plot)
    height, panel = TOP + ROW * len(rows) + 12, (WIDTH - NAMES) // (len(headings) - 1)
    shapes = [f'<text x="20" y="{TOP + ROW * n + 15}">{row[0]}</text>' for n, row in enumerate(rows)]
    for column, heading in enumerate(headings[1:], 1):
        x, most = NAMES + panel * (column - 1), max(float(row[column]) for row in rows)
        shapes.append(f'<text x="{x}" y="30" font-weight="600">{heading}</text>')
        for n, row in enumerate(rows):
            y, length = TOP + ROW * n, round(float(row[column]) / most * (panel - LABEL))
            shapes.append(f'<rect x="{x}" y="{y}" width="{length}" height="20" fill="{IRIS if row[0] == "Omma" else GREY}"/>')
            shapes.append(f'<text x="{x + length + 6}" y="{y + 15}">{row[column]}</text>')
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="system-ui, sans-serif" font-size="13" fill="#1a1a1a">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>", ""])


if __name__ == "__main__":
    for plot in PLOTS:
        plot.write_text(bars(plot))
