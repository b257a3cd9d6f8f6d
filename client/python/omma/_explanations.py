"""Result types for searches with `explain=True`."""

from __future__ import annotations

from dataclasses import dataclass

from omma._proto import api_pb2 as pb


@dataclass(frozen=True)
class TermScore:
    """The BM25 score of one query term for one image."""

    term: str
    """The normalized word or phrase of the query."""
    attribute: str
    """The attribute with the best match; `id` for the image's ID."""
    document_frequency: int
    """The number of images in the collection that match the term."""
    idf: float
    """The inverse document frequency."""
    score: float
    """The BM25 score, before it is scaled to a share of `Explanation.keywords`."""

    @staticmethod
    def _from_proto(term: pb.TermScore) -> TermScore:
        return TermScore(term.term, term.attribute, term.document_frequency, term.idf, term.score)


@dataclass(frozen=True)
class Explanation:
    """The parts of a hit's score. `semantic`, `keywords` and `boosts` add up to `Hit.score`."""

    semantic: float
    """The contribution of vector similarity."""
    keywords: float
    """The contribution of keyword matches."""
    boosts: tuple[float, ...]
    """The contribution of each boost, in the order of the query."""
    terms: tuple[TermScore, ...]
    """The query terms that match the image."""

    def _columns(self) -> dict[str, float]:
        boosts = {f"boost_{index}": boost for index, boost in enumerate(self.boosts)}
        return {"semantic_score": self.semantic, "keyword_score": self.keywords, **boosts}

    @staticmethod
    def _from_proto(explanation: pb.Explanation) -> Explanation:
        terms = tuple(map(TermScore._from_proto, explanation.terms))
        return Explanation(explanation.semantic, explanation.keywords, tuple(explanation.boosts), terms)


@dataclass(frozen=True)
class SearchStep:
    """The work of one step of a search. The steps and their counters may change between versions."""

    name: str
    seconds: float
    """The duration. For a step that runs in the shard groups, the sum over all groups."""
    counters: dict[str, int]

    @staticmethod
    def _from_proto(step: pb.SearchStep) -> SearchStep:
        return SearchStep(step.name, step.duration.ToNanoseconds() / 1e9, dict(sorted(step.counters.items())))
