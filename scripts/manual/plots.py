"""Renders the bar chart in docs/reference/benchmarks.md from the table below it."""

from pages import DOCS

PAGE = DOCS / "reference/benchmarks.md"
PLOT = DOCS / "reference/quality.svg"
WIDTH = 880
NAME_WIDTH = 200
TOP_MARGIN = 46
ROW_HEIGHT = 30
LABEL_WIDTH = 70
HIGHLIGHT_COLOR = "#e2951b"
BAR_COLOR = "#b8b8b8"


def read_table() -> tuple[list[str], list[list[str]]]:
    """Returns the headings and rows of the Markdown table between the plot's image link and the next paragraph."""
    lines = PAGE.read_text().partition(f"({PLOT.name})\n\n")[2].partition("\n\n")[0].splitlines()
    headings, _, *rows = [[cell.strip(" *") for cell in line.strip("|").split("|")] for line in lines]
    return headings, rows


def render() -> str:
    """Returns an SVG with one bar chart for each numeric column."""
    headings, rows = read_table()
    height = TOP_MARGIN + ROW_HEIGHT * len(rows) + 12
    panel_width = (WIDTH - NAME_WIDTH) // (len(headings) - 1)

    shapes = [f'<text x="20" y="{TOP_MARGIN + ROW_HEIGHT * n + 15}">{row[0]}</text>' for n, row in enumerate(rows)]
    for column, heading in enumerate(headings[1:], 1):
        x = NAME_WIDTH + panel_width * (column - 1)
        max_value = max(float(row[column]) for row in rows)
        shapes.append(f'<text x="{x}" y="30" font-weight="600">{heading}</text>')
        for n, row in enumerate(rows):
            y = TOP_MARGIN + ROW_HEIGHT * n
            color = HIGHLIGHT_COLOR if row[0] == "Omma" else BAR_COLOR
            length = round(float(row[column]) / max_value * (panel_width - LABEL_WIDTH))
            shapes.append(f'<rect x="{x}" y="{y}" width="{length}" height="20" fill="{color}"/>')
            shapes.append(f'<text x="{x + length + 6}" y="{y + 15}">{row[column]}</text>')

    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    font = 'font-family="system-ui, sans-serif" font-size="13" fill="#1a1a1a"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} {font}>'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>", ""])
