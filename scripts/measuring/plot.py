"""Draws small plots as SVG, with a logarithmic x axis."""

import math

WIDTH = 300
HEIGHT = 210
LEFT = 52
BOTTOM = 34
TOP = 30
TEXT_COLOR = "#444"
LINE_COLOR = "#b36f00"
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
        elements.append(f'<text x="{x:.1f}" y="{floor + 16}" text-anchor="middle" fill="{TEXT_COLOR}">{format_number(tick)}</text>')
    for tick in y_ticks:
        y = position(points[0][0], tick)[1]
        elements.append(f'<path d="M{left} {y:.1f}H{right}" stroke="#ddd"/>')
        elements.append(f'<text x="{left - 5}" y="{y + 4:.1f}" text-anchor="end" fill="{TEXT_COLOR}">{format_number(float(f"{tick:.2g}"))}</text>')

    line = " ".join(f"{x:.1f},{y:.1f}" for x, y in (position(*point) for point in points))
    elements.append(f'<polyline points="{line}" fill="none" stroke="{LINE_COLOR}" stroke-width="2"/>')
    for x, y in points:
        px, py = position(x, y)
        label = format_number(float(f"{y:.3g}"))
        elements.append(f'<circle cx="{px:.1f}" cy="{py:.1f}" r="3.5" fill="{LINE_COLOR}"/>')
        elements.append(f'<text x="{px:.1f}" y="{py - 8:.1f}" text-anchor="middle" fill="{LINE_COLOR}" {OUTLINE}>{label}</text>')
    return elements


def panels(plots):
    """Returns an SVG with several plots side by side, each given as a title and points."""
    body = [line for i, (title, points) in enumerate(plots) for line in panel(i * WIDTH, title, points)]
    size = f'width="{WIDTH * len(plots)}" height="{HEIGHT}" viewBox="0 0 {WIDTH * len(plots)} {HEIGHT}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="11">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *body, "</svg>", ""])
