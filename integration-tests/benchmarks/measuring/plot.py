"""Draws small plots as SVG, with a logarithmic x axis."""

import html
import math

WIDTH = 300
HEIGHT = 210
LEFT = 52
BOTTOM = 34
TOP = 30
TEXT_COLOR = "#444"
LINE_COLOR = "#b36f00"
CURVE_COLORS = [LINE_COLOR, "#0072b2", "#009e73", "#cc79a7", "#555", "#d7191c", "#56b4e9", "#7b3294", "#8c8c00", "#000"]
# A white outline keeps labels readable where they overlap the line.
OUTLINE = 'stroke="white" stroke-width="4" paint-order="stroke"'


def format_number(value):
    if value >= 1e6:
        return f"{value / 1e6:g}M"
    return f"{value / 1e3:g}k" if value >= 1e3 else f"{value:g}"


def logarithmic(values):
    """Maps values to 0..1 on a logarithmic scale. Also returns a tick for each power of ten."""
    low = math.log10(min(values)) - 0.2
    high = math.log10(max(values)) + 0.2
    return (lambda v: (math.log10(v) - low) / (high - low)), [10.0**e for e in range(math.ceil(low), math.floor(high) + 1)]


def linear(values):
    """Maps values to 0..1 on a linear scale from 0. Also returns three to seven ticks."""
    power = 10 ** math.floor(math.log10(max(values)))
    step = next(step for step in (power / 5, power / 2, power, 2 * power) if 7 * step >= max(values))
    tick_count = math.ceil(max(values) / step * 1.05)
    return (lambda v: v / (step * tick_count)), [step * i for i in range(tick_count + 1)]


def panel(x0, title, points):
    """Returns the SVG elements of one line plot of (x, y) points."""
    to_x, x_ticks = logarithmic([x for x, _ in points])
    to_y, y_ticks = linear([y for _, y in points])
    width = WIDTH - LEFT - 16
    height = HEIGHT - BOTTOM - TOP
    position = lambda x, y: (x0 + LEFT + to_x(x) * width, HEIGHT - BOTTOM - to_y(y) * height)

    elements = [f'<text x="{x0 + LEFT}" y="16" font-weight="bold" fill="{TEXT_COLOR}">{title}</text>']
    left = x0 + LEFT
    right = x0 + WIDTH - 16
    floor = HEIGHT - BOTTOM
    elements.append(f'<path d="M{left} {TOP}V{floor}H{right}" fill="none" stroke="{TEXT_COLOR}"/>')
    for tick in x_ticks:
        x = position(tick, points[0][1])[0]
        elements.append(
            f'<text x="{x:.1f}" y="{floor + 16}" text-anchor="middle" fill="{TEXT_COLOR}">{format_number(tick)}</text>'
        )
    for tick in y_ticks:
        y = position(points[0][0], tick)[1]
        elements.append(f'<path d="M{left} {y:.1f}H{right}" stroke="#ddd"/>')
        elements.append(
            f'<text x="{left - 5}" y="{y + 4:.1f}" text-anchor="end" fill="{TEXT_COLOR}">{format_number(float(f"{tick:.2g}"))}</text>'
        )

    line = " ".join(f"{x:.1f},{y:.1f}" for x, y in (position(*point) for point in points))
    elements.append(f'<polyline points="{line}" fill="none" stroke="{LINE_COLOR}" stroke-width="2"/>')
    for x, y in points:
        px, py = position(x, y)
        label = format_number(float(f"{y:.3g}"))
        elements.append(f'<circle cx="{px:.1f}" cy="{py:.1f}" r="3.5" fill="{LINE_COLOR}"/>')
        elements.append(
            f'<text x="{px:.1f}" y="{py - 8:.1f}" text-anchor="middle" fill="{LINE_COLOR}" {OUTLINE}>{label}</text>'
        )
    return elements


def panels(plots):
    """Returns an SVG with several plots side by side, each given as a title and points."""
    body = [line for i, (title, points) in enumerate(plots) for line in panel(i * WIDTH, title, points)]
    return svg_document(WIDTH * len(plots), HEIGHT, body)


def svg_document(width, height, elements):
    size = f'width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="11">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *elements, "</svg>", ""])


def text_element(x, y, text, anchor="start", color=TEXT_COLOR):
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{color}">{html.escape(text)}</text>'


def write_recall_curves(path, title, curves):
    """Plots recall versus CPU time. `curves` maps the name of each engine to its measurements."""
    right = 480
    bottom = 280
    legend_width = 210
    measurements = [measurement for curve in curves.values() for measurement in curve]
    cpu_scale, _ = logarithmic([measurement.cpu_ms for measurement in measurements])
    # The recall axis starts at a multiple of 0.1.
    lowest_recall = min(measurement.recall for measurement in measurements)
    axis_start = min(math.floor(lowest_recall * 10) / 10, 0.9)

    def to_x(cpu_ms):
        return LEFT + cpu_scale(cpu_ms) * (right - LEFT)

    def to_y(recall):
        return bottom - (recall - axis_start) / (1 - axis_start) * (bottom - TOP)

    elements = [
        text_element(LEFT, 16, f"Recall@10: {title}"),
        text_element((LEFT + right) / 2, bottom + 34, "CPU ms per query", "middle"),
    ]
    for cpu_ms in (0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500):
        x = to_x(cpu_ms)
        if LEFT <= x <= right:
            elements.append(f'<path d="M{x:.1f} {TOP}V{bottom}" stroke="#ddd"/>')
            elements.append(text_element(x, bottom + 16, format_number(cpu_ms), "middle"))
    for fraction in (0, 0.2, 0.4, 0.6, 0.8, 1):
        recall = axis_start + fraction * (1 - axis_start)
        elements.append(f'<path d="M{LEFT} {to_y(recall):.1f}H{right}" stroke="#ddd"/>')
        elements.append(text_element(LEFT - 5, to_y(recall) + 4, f"{recall:.2f}", "end"))

    for index, (name, curve) in enumerate(curves.items()):
        color = CURVE_COLORS[index % len(CURVE_COLORS)]
        points = [(to_x(measurement.cpu_ms), to_y(measurement.recall)) for measurement in curve]
        line = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        elements.append(f'<polyline points="{line}" fill="none" stroke="{color}" stroke-width="2"/>')
        elements.extend(f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3" fill="{color}"/>' for x, y in points)
        elements.append(text_element(right + 12, TOP + 4 + 18 * index, name, color=color))
    path.write_text(svg_document(right + legend_width, bottom + 44, elements))
