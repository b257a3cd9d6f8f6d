"""Draws the embedding map as SVG, so that notebooks need no plotting library."""

from __future__ import annotations

import html
from itertools import cycle
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pandas

# Larger maps are sampled, because a notebook stores its plots.
_MAX_POINTS = 5000
_PLOT_PIXELS = 520
_MARGIN_PIXELS = 40
# The Okabe-Ito palette, which is legible with color blindness. Colors repeat, so each cluster is also labeled.
_COLORS = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#999999", "#f0e442")
_LABEL_STYLE = "font:13px sans-serif;text-anchor:middle;fill:#000;stroke:#fff;stroke-width:3;paint-order:stroke"


def render_scatter_plot(table: pandas.DataFrame) -> str:
    """Returns HTML that plots the columns `x` and `y`, both from 0 to 1, colored and labeled by the column `cluster`."""
    points = table.dropna(subset=["x", "y"])
    caption = ""
    if len(points) > _MAX_POINTS:
        caption = f"<p>The plot shows a sample of {_MAX_POINTS:,} of the {len(points):,} images.</p>"
        points = points.sample(_MAX_POINTS, random_state=0)

    circles = []
    labels = []
    for (name, cluster), color in zip(points.groupby("cluster", observed=True), cycle(_COLORS)):
        xs = _MARGIN_PIXELS + _PLOT_PIXELS * cluster["x"]
        ys = _MARGIN_PIXELS + _PLOT_PIXELS * cluster["y"]
        circles += [f'<circle cx="{x:.0f}" cy="{y:.0f}" r="3" fill="{color}"/>' for x, y in zip(xs, ys, strict=True)]
        labels.append(f'<text x="{xs.median():.0f}" y="{ys.median():.0f}">{html.escape(str(name))}</text>')

    size = _PLOT_PIXELS + 2 * _MARGIN_PIXELS
    return (
        f'<svg role="img" aria-label="Embedding map" viewBox="0 0 {size} {size}" width="{size}" style="max-width:100%">'
        f'{"".join(circles)}<g style="{_LABEL_STYLE}">{"".join(labels)}</g></svg>{caption}'
    )
