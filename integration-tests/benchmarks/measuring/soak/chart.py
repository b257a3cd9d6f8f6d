"""Draws the time series of a soak test as one SVG."""

import collections
import statistics

from .. import plot
from .faults import RESTARTED_NODE

TITLES = {
    "memory_mb": "Memory, MB",
    "disk_mb": "Disk, MB",
    "file_descriptors": "File descriptors",
    "threads": "Threads",
    "search_ms": "Search latency, ms",
    "write_ms": "Latency of a round of writes, ms",
    "cpu_percent": "CPU, % of a core",
    "load_average": "Load average",
}
COLORS = {
    "shard-0": "#0072b2",
    "shard-1": "#009e73",
    RESTARTED_NODE: "#cc79a7",
    "coordinator": plot.LINE_COLOR,
    "p90": "#999",
}
COLUMNS = 2
PANEL_WIDTH = 400
PANEL_HEIGHT = 190
LEFT = 44
RIGHT = PANEL_WIDTH - 20
TOP = 46
BOTTOM = PANEL_HEIGHT - 26
FOOTER_HEIGHT = 26
LEGEND_SPACING = 66
MAX_POINTS = 120


def downsample(points, minutes):
    """Replaces the points in each of MAX_POINTS intervals with their median."""
    interval = minutes / MAX_POINTS
    buckets = collections.defaultdict(list)
    for minute, value in points:
        buckets[minute // interval].append(value)
    return [((index + 0.5) * interval, statistics.median(values)) for index, values in buckets.items()]


def panel(title, series, minutes):
    """Returns the SVG elements of one plot. `series` maps each source to its (minute, value) points."""
    curves = {source: downsample(points, minutes) for source, points in series.items()}
    values = [value for points in curves.values() for _, value in points]
    scale, ticks = plot.linear([1, *values])

    def to_x(minute):
        return LEFT + min(minute / minutes, 1) * (RIGHT - LEFT)

    def to_y(value):
        return BOTTOM - scale(value) * (BOTTOM - TOP)

    elements = [
        f'<g font-weight="bold">{plot.text_element(LEFT, 20, title)}</g>',
        f'<path d="M{LEFT} {TOP}H{to_x(minutes / 3):.1f}V{BOTTOM}H{LEFT}" fill="#f3f3f3"/>',
    ]
    for tick in ticks:
        elements.append(f'<path d="M{LEFT} {to_y(tick):.1f}H{RIGHT}" stroke="#ddd"/>')
        elements.append(plot.text_element(LEFT - 5, to_y(tick) + 4, plot.format_number(tick), "end"))
    for sixth in range(7):
        minute = minutes * sixth / 6
        elements.append(plot.text_element(to_x(minute), BOTTOM + 15, f"{round(minute, 1):g}", "middle"))

    for index, (source, points) in enumerate(curves.items()):
        color = COLORS.get(source, plot.TEXT_COLOR)
        line = " ".join(f"{to_x(minute):.1f},{to_y(value):.1f}" for minute, value in points)
        elements.append(f'<polyline points="{line}" fill="none" stroke="{color}" stroke-width="1.3"/>')
        elements.append(plot.text_element(LEFT + index * LEGEND_SPACING, TOP - 10, source, color=color))
    return elements


def draw(samples, minutes):
    elements = []
    for index, (metric, title) in enumerate(TITLES.items()):
        row, column = divmod(index, COLUMNS)
        elements.append(f'<g transform="translate({column * PANEL_WIDTH} {row * PANEL_HEIGHT})">')
        elements.extend(panel(title, samples[metric], minutes))
        elements.append("</g>")

    width = COLUMNS * PANEL_WIDTH
    height = len(TITLES) // COLUMNS * PANEL_HEIGHT + FOOTER_HEIGHT
    caption = f"Time in minutes. The warm-up is shaded. Only {RESTARTED_NODE} is restarted."
    elements.append(plot.text_element(width / 2, height - 10, caption, "middle"))
    return plot.svg_document(width, height, elements)
