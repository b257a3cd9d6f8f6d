"""Decides which labels need a review. The web UI follows the same convention."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

# Above this score, another label has more votes than the image's own.
_OUTVOTED_SCORE = 0.5
# Above this score, the margin is more than two to one. Closer votes mostly come from classes that the model confuses.
_REVIEW_SCORE = 2 / 3


def reviewed_attribute(label_attribute: str) -> str:
    """Returns the name of the attribute in which a review records the resulting label."""
    return f"{label_attribute}_reviewed"


def apply_review(row: Mapping[str, Any]) -> dict[str, Any]:
    """Replaces the cell `reviewed_label` with `needs_review`, and resets the `score` of a label that is no longer in doubt.

    The server does not recompute a score when the label changes, so a high score may refer to an earlier label.
    """
    cells = dict(row)
    reviewed_label = cells.pop("reviewed_label")
    score = cells["score"] or 0.0
    is_resolved = cells["label"] in (None, cells["suggested_label"], reviewed_label)

    cells["needs_review"] = score > _REVIEW_SCORE and not is_resolved
    if score > _OUTVOTED_SCORE and is_resolved:
        cells["score"] = 0.0
    return cells
