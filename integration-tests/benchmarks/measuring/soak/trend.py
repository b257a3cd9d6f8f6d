"""Decides whether a time series levels off."""

from typing import NamedTuple

MIN_WINDOW_SAMPLES = 30


class Rule(NamedTuple):
    """The quantile that represents a window, and its allowed growth: the larger of a fraction and an absolute amount."""

    quantile: float
    relative: float
    absolute: float


class Trend(NamedTuple):
    middle: float
    last: float
    levels_off: bool


def quantile(values, fraction):
    return sorted(values)[round(fraction * (len(values) - 1))]


def find_trend(points, duration, rule):
    """Compares the last third of the (time, value) points with the middle third. The first third is the warm-up.

    Compactions give memory and disk usage a sawtooth shape. A regression slope would depend on where the windows cut
    it, whereas a high quantile follows its peaks. Returns None if either window has too few samples.
    """
    middle_values = [value for time, value in points if duration / 3 <= time < duration * 2 / 3]
    last_values = [value for time, value in points if time >= duration * 2 / 3]
    if min(len(middle_values), len(last_values)) < MIN_WINDOW_SAMPLES:
        return None

    middle = quantile(middle_values, rule.quantile)
    last = quantile(last_values, rule.quantile)
    allowed_growth = max(middle * rule.relative, rule.absolute)
    return Trend(middle, last, levels_off=last - middle <= allowed_growth)
