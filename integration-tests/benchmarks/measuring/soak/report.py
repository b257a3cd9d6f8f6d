"""Evaluates and plots the samples of a soak test."""

import collections
import csv

from ..table import print_header, print_row
from . import chart
from .faults import RESTARTED_NODE
from .trend import Rule, find_trend

SAMPLES_FILE = "samples.csv"
# In a shorter test, a third of the samples does not cover the warm-up.
MIN_EVALUATED_MINUTES = 90
RULES = {
    "memory_mb": Rule(quantile=0.9, relative=0.1, absolute=5),
    "disk_mb": Rule(quantile=0.98, relative=0.1, absolute=5),
    "file_descriptors": Rule(quantile=0.9, relative=0.1, absolute=4),
    "threads": Rule(quantile=0.5, relative=0.1, absolute=2),
    "cpu_percent": Rule(quantile=0.5, relative=0.25, absolute=0.5),
    "search_ms": Rule(quantile=0.5, relative=0.5, absolute=2),
    "write_ms": Rule(quantile=0.5, relative=0.5, absolute=2),
}


def read_samples(path):
    """Returns the (minute, value) points by metric and source."""
    samples = collections.defaultdict(lambda: collections.defaultdict(list))
    with path.open(newline="") as file:
        for row in csv.DictReader(file):
            samples[row["metric"]][row["source"]].append((float(row["seconds"]) / 60, float(row["value"])))
    return samples


def evaluate(folder):
    """Writes soak.svg, prints each trend, and returns the series that were not shown to level off."""
    samples = read_samples(folder / SAMPLES_FILE)
    minutes = round(max(minute for minute, _ in samples["load_average"]["machine"]))
    (folder / "soak.svg").write_text(chart.draw(samples, max(minutes, 1)))
    if minutes < MIN_EVALUATED_MINUTES:
        print(f"\nTrends were not evaluated, because that takes at least {MIN_EVALUATED_MINUTES} minutes of samples.")
        return []

    growing = []
    print_header("metric", "source", "middle third", "last third", "levels off")
    for metric, rule in RULES.items():
        for source, points in samples[metric].items():
            if source == RESTARTED_NODE and metric != "disk_mb":
                continue
            trend = find_trend(points, minutes, rule)
            if trend is None:
                print_row(metric, source, "", "", "too few samples")
            else:
                print_row(metric, source, f"{trend.middle:.1f}", f"{trend.last:.1f}", "yes" if trend.levels_off else "NO")
            if trend is None or not trend.levels_off:
                growing.append((metric, source))
    return growing
