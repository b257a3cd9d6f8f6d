"""Helpers for the tests of the integrations."""

import re
import secrets
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np

import omma
from omma.migrate._source import DatabaseSource

DOCS = Path(__file__).resolve().parents[4] / "docs"


def random_vectors(count: int, dimension: int) -> Any:
    seed = secrets.randbits(32)
    print(f"seed of {count} vectors: {seed}")
    return np.random.default_rng(seed).normal(size=(count, dimension)).astype(np.float32)


def python_blocks(page: str, heading: str) -> list[str]:
    """Returns the programs in one section of a page of the manual."""
    _, section = (DOCS / page).read_text().split(f"\n## {heading}\n")
    return re.findall(r"```python\n(.*?)```", section.partition("\n## ")[0], re.DOTALL)


def migrate(db: omma.Client, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "omma", "migrate", *arguments, "--endpoint", db.address]
    return subprocess.run(command, capture_output=True, text=True, timeout=300)


def assert_same_top_ten(hits: omma.Hits, expected_scores: dict[str, float]) -> None:
    """Compares hits with a longer exact ranking. Only hits whose scores differ by a rounding error may swap places."""
    best_scores = [*expected_scores.values()][:10]
    np.testing.assert_allclose([expected_scores[hit.id] for hit in hits], best_scores, atol=1e-6)
    np.testing.assert_allclose([hit.score for hit in hits], best_scores, atol=1e-5)


def assert_resumes_after_each_batch(source: DatabaseSource) -> None:
    batches = list(source.read(None))
    assert len(batches) > 1
    for index, batch in enumerate(batches):
        assert list(source.read(batch.position)) == batches[index + 1 :]
