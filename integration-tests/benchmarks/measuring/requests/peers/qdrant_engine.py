"""Runs Qdrant's engine as a library with int8 quantization, and finds its cost at a given recall."""

import argparse
import statistics
from pathlib import Path
from typing import Any

import qdrant_edge

from ...comparison import cpu_at_recall
from ...engines import Measurement, Qdrant, QuerySet
from ..cache import cached_folder
from ..inputs.embeddings import DataSet

# A search that finds this much less than the best one still counts as the best.
RECALL_TOLERANCE = 0.001


class CachedQdrant(Qdrant):
    def __init__(self, data: DataSet):
        self.data = data
        Qdrant.__init__(self, data.base, argparse.Namespace(quantization="int8", no_payload_index=True))

    def open_shard(self) -> Any:
        def fill(folder: Path) -> None:
            self.create_shard(folder).close()

        folder = cached_folder(self.data.settings, f"qdrant-{self.data.count}", fill)
        self.shard = qdrant_edge.EdgeShard.load(str(folder))
        return self.shard

    def close(self) -> None:
        self.shard.close()


class QdrantAtRecall:
    """Measures the two values of `ef` between which Qdrant reaches a recall.

    If it never does, `recall` is lowered to its best one, so that the comparison favors Qdrant.
    """

    def __init__(self, engine: CachedQdrant, queries: QuerySet, recall: float):
        self.engine = engine
        self.queries = queries

        recalls: dict[str, float] = {}
        for setting in engine.searches:
            recalls[setting] = engine.measure(setting, queries).recall
            if recalls[setting] >= recall:
                break
        best = max(recalls.values())
        self.recall = recall if best >= recall else best - RECALL_TOLERANCE

        first_sufficient = next(i for i, reached in enumerate(recalls.values()) if reached >= self.recall)
        settings = list(recalls)[: first_sufficient + 1][-2:]
        self.rounds: dict[str, list[Measurement]] = {setting: [] for setting in settings}
        self.name = f"{engine.name}, {' to '.join(settings)}"

    def measure(self) -> None:
        for setting, rounds in self.rounds.items():
            rounds.append(self.engine.measure(setting, self.queries))

    @property
    def cpu_ms(self) -> float:
        curve = [
            Measurement(rounds[0].recall, statistics.median(each.cpu_ms for each in rounds))
            for rounds in self.rounds.values()
        ]
        return float(cpu_at_recall(curve, self.recall))
