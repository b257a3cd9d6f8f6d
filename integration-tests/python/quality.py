"""Compares the retrieval quality of a running cluster with brute-force search over the same embeddings.

Usage: quality.py HOST:PORT DATA_FOLDER [--classes], with client/python on PYTHONPATH. Ends with an error if any
number differs from brute force by more than 0.01.

- near-duplicates: each altered copy must find its original among all photos: recall@1 and recall@5 by transform;
- labeled photos: each photo's neighbors should be of its class: precision@5 and mean average precision over the whole
  ranking, excluding the query. The means are over photos; --classes prints each class too.
"""

import csv
import pathlib
import sys
from collections import defaultdict

import numpy as np
import omma

MAX_DIFFERENCE = 0.01


def recreate_collection(db: omma.Client, name: str, dimension: int | None = None) -> omma.Collection:
    """Creates an empty collection, and deletes any existing one with the same name."""
    try:
        db.delete_collection(name, purge=True)
    except omma.errors.NotFoundError:
        pass
    return db.collection(name, create=True, dimension=dimension)


def ingest_all(images: omma.Collection, source) -> None:
    """Ingests the source, and raises an error if any image fails."""
    report = images.ingest(source)
    if report.failed:
        raise AssertionError(str(report))


def embeddings(images: omma.Collection, ids: list[str]) -> np.ndarray:
    """The stored embeddings, one row for each ID."""
    return np.array([image.embedding for image in images.get_many(ids, embeddings=True)])


class Comparison:
    """Prints Omma's metrics next to those of brute force, and tracks the largest difference."""

    def __init__(self):
        self.max_difference = 0.0

    def print_row(self, name: str, omma: float, brute_force: float, n: int) -> None:
        """Prints one metric."""
        self.max_difference = max(self.max_difference, abs(omma - brute_force))
        print(f"{name:44} {omma:8.4f} {brute_force:12.4f} {omma - brute_force:+9.4f} {n:7}")

    @staticmethod
    def print_header(title: str) -> None:
        """Begins a table."""
        print(f"\n{title:44} {'omma':>8} {'brute force':>12} {'diff':>9} {'n':>7}")


def score_exactly(queries: np.ndarray, vectors: np.ndarray) -> np.ndarray:
    """Returns the dot products, with one row for each query and one column for each vector."""
    return queries.astype(np.float64) @ vectors.astype(np.float64).T


def rank_exactly(scores: np.ndarray, ids: list[str]) -> list[list[str]]:
    """Returns the exact ranking for each row of scores: by score and then by ID, as in Omma."""
    by_id = np.argsort(np.array(ids))
    rankings = []
    for row in scores:
        order = by_id[np.argsort(-row[by_id], kind="stable")]
        rankings.append([ids[i] for i in order])
    return rankings


def compare_near_duplicates(db: omma.Client, data: pathlib.Path, ids: list[str], vectors: np.ndarray) -> Comparison:
    """Measures how often an altered copy retrieves its original from all photos."""
    rows = list(csv.DictReader((data / "neardup/groundtruth.csv").open()))
    files = {row["query"]: data / "neardup" / row["query"] for row in rows}
    queries = recreate_collection(db, "quality-queries")
    ingest_all(queries, files.items())
    images = db.collection("quality-all")
    results = [list(images.search(file, k=5)) for file in files.values()]

    # An elongated photo can match on one of its tiles. The API does not return their embeddings, so brute force takes
    # the scores of those hits from Omma.
    scores = score_exactly(embeddings(queries, list(files)), vectors)
    for query_scores, hits in zip(scores, results):
        for hit in hits:
            if hit.box:
                query_scores[ids.index(hit.id)] = hit.score

    by_transform = defaultdict(list)
    for row, hits, ranking in zip(rows, results, rank_exactly(scores, ids)):
        hit_ids = [hit.id for hit in hits]
        truth = row["original"]
        by_transform[row["transform"]].append(
            (truth in hit_ids[:1], truth in hit_ids, truth in ranking[:1], truth in ranking[:5])
        )

    comparison = Comparison()
    for k, (omma_column, exact_column) in ((1, (0, 2)), (5, (1, 3))):
        comparison.print_header(f"near-duplicates, recall@{k}")
        for transform, hits in sorted(by_transform.items()):
            means = np.mean(hits, axis=0)
            comparison.print_row(transform, means[omma_column], means[exact_column], len(hits))
        means = np.mean([h for hits in by_transform.values() for h in hits], axis=0)
        comparison.print_row("all", means[omma_column], means[exact_column], len(rows))
    return comparison


def precision_and_average_precision(ranking: list[str], relevant: set[str]) -> tuple[float, float]:
    """precision@5, and average precision over the whole ranking."""
    hits = np.array([i in relevant for i in ranking], dtype=np.float64)
    precisions = np.cumsum(hits) / np.arange(1, len(hits) + 1)
    return hits[:5].sum() / 5, float((precisions * hits).sum() / max(1, len(relevant)))


def metrics_by_label(
    label: str, members: list[dict], omma_rankings: list[list[str]], exact: list[list[str]]
) -> dict[str, list]:
    """Returns, by class, each photo's precision and average precision for Omma, followed by those for brute force."""
    paths_by_class = defaultdict(set)
    for row in members:
        paths_by_class[row[label]].add(row["path"])

    metrics = defaultdict(list)
    for row, omma_ranking, exact_ranking in zip(members, omma_rankings, exact):
        relevant = paths_by_class[row[label]] - {row["path"]}
        exact_ranking = [n for n in exact_ranking if n != row["path"]]
        metrics[row[label]].append(
            precision_and_average_precision(omma_ranking, relevant)
            + precision_and_average_precision(exact_ranking, relevant)
        )
    return metrics


def compare_labeled(
    db: omma.Client, rows: list[dict], ids: list[str], vectors: np.ndarray, classes: bool
) -> Comparison:
    """Measures retrieval by class within each dataset. The datasets are small enough for one search to rank all photos."""
    comparison = Comparison()
    row_by_id = {identifier: i for i, identifier in enumerate(ids)}
    for dataset in sorted({row["dataset"] for row in rows}):
        members = [row for row in rows if row["dataset"] == dataset]
        names = [row["path"] for row in members]
        if len(names) > 1000:
            raise AssertionError(f"{dataset} has more photos than a search may return")

        matrix = vectors[[row_by_id[n] for n in names]]
        images = recreate_collection(db, f"quality-{dataset}", matrix.shape[1])
        ingest_all(images, zip(names, matrix))
        exact = rank_exactly(score_exactly(matrix, matrix), names)
        omma_rankings = [[hit.id for hit in images.search(image_id=n, k=len(names))] for n in names]

        for label in ("class", "coarse_class"):
            metrics = metrics_by_label(label, members, omma_rankings, exact)
            if len(metrics) < 2:
                continue

            comparison.print_header(f"{dataset} by {label}")
            for column, title in enumerate(("precision@5", "mean average precision")):
                if classes:
                    for name, values in sorted(metrics.items()):
                        means = np.mean(values, axis=0)
                        comparison.print_row(f"  {name} {title}", means[column], means[column + 2], len(values))
                means = np.mean([v for values in metrics.values() for v in values], axis=0)
                comparison.print_row(title, means[column], means[column + 2], len(members))
    return comparison


def main() -> None:
    """Runs all comparisons."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    # Deduplicate the rows, because some paths are listed twice.
    by_path = {row["path"]: row for row in csv.DictReader((data / "labels.csv").open())}
    rows = [row for path, row in by_path.items() if path.startswith("photos/")]
    ids = [row["path"] for row in rows]

    with omma.connect(address) as db:
        images = recreate_collection(db, "quality-all")
        ingest_all(images, ((i, data / i) for i in ids))
        vectors = embeddings(images, ids)
        print(f"{len(ids)} photos, embeddings of {vectors.shape[1]} dimensions")
        comparisons = [
            compare_near_duplicates(db, data, ids, vectors),
            compare_labeled(db, rows, ids, vectors, "--classes" in sys.argv),
        ]

    max_difference = max(c.max_difference for c in comparisons)
    print(f"\nlargest difference {max_difference:.4f}; at most {MAX_DIFFERENCE} is allowed")
    if max_difference > MAX_DIFFERENCE:
        sys.exit(1)
    print("all checks passed")


if __name__ == "__main__":
    main()
