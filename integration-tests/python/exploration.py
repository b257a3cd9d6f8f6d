"""Compares Omma's tags with transformers, its outliers and label errors with cleanlab, and its map with umap-learn.

Usage: exploration.py HOST:PORT PHOTOS OUTLIERS FASHION SIGLIP [tags] [outliers] [map], with client/python on
PYTHONPATH. Needs pandas, torch, transformers, cleanlab and umap-learn.

PHOTOS and OUTLIERS have a subfolder for each class, and show unrelated subjects. FASHION contains Fashion-MNIST, and
SIGLIP is the SigLIP 2 model folder. Three collections are kept to speed up later runs.
"""

import contextlib
import gzip
import os
import pathlib
import sys
import time
from collections.abc import Iterator

import numpy as np
import omma
from PIL import Image

# SigLIP is slow, so it only embeds a sample of the outliers.
SIGLIP_OUTLIER_COUNT = 120
ERROR_FRACTION = 0.05
NEIGHBOR_COUNT = 10
QUERY_COUNT = 2000


def normalize(rows: np.ndarray) -> np.ndarray:
    rows = np.asarray(rows, np.float32)
    return rows / np.linalg.norm(rows, axis=1, keepdims=True)


def classes(files: list[pathlib.Path]) -> np.ndarray:
    return np.array([file.parent.name for file in files])


def ingest_files(
    db: omma.Client, name: str, files: list[pathlib.Path], model: str = ""
) -> tuple[omma.Collection, np.ndarray]:
    """Stores the files, and returns the collection and their embeddings, in the order of `files`."""
    images = db.collection(f"exploring-{name}", create=True)
    if model:
        images.add_model(model, name="large")
    assert not images.ingest((f"{number:06}", file) for number, file in enumerate(files)).failed
    return images, images.embeddings(field=images.info().default_field).matrix


@contextlib.contextmanager
def temporary_collection(db: omma.Client, rows: np.ndarray, labels: np.ndarray) -> Iterator[omma.Collection]:
    images = db.collection(f"exploring-{os.getpid()}", create=True, dimension=rows.shape[1])
    try:
        assert not images.ingest(
            (f"{index:06}", row, {"label": labels[index]}) for index, row in enumerate(rows)
        ).failed
        yield images
    finally:
        db.delete_collection(images.name, purge=True)


def load_fashion_mnist(folder: str, count: int) -> tuple[np.ndarray, np.ndarray]:
    """Returns the normalized pixels and the labels of the first `count` Fashion-MNIST images."""
    pixels, labels = (
        gzip.decompress(pathlib.Path(folder, f"train-{n}-ubyte.gz").read_bytes())
        for n in ("images-idx3", "labels-idx1")
    )
    rows = np.frombuffer(pixels, np.uint8, count * 784, offset=16).reshape(-1, 784)
    return normalize(rows), np.frombuffer(labels, np.uint8, count, offset=8)


def reference_scores(model: str, files: list[pathlib.Path], texts: list[str]) -> np.ndarray:
    """Returns the score of each image for each text, computed with transformers."""
    import torch
    from transformers import AutoModel, AutoProcessor

    network = AutoModel.from_pretrained(model).eval()
    processor = AutoProcessor.from_pretrained(model)
    with torch.inference_mode():
        text_embeddings = network.text_model(
            **processor(text=texts, padding="max_length", max_length=64, return_tensors="pt")
        ).pooler_output
        images = (processor(images=Image.open(file).convert("RGB"), return_tensors="pt") for file in files)
        rows = torch.cat([network.vision_model(**image).pooler_output for image in images])
    return normalize(rows.numpy()) @ normalize(text_embeddings.numpy()).T


def compare_tags(images: omma.Collection, files: list[pathlib.Path], model: str) -> None:
    """Prints the tag accuracy. The collection holds `files`, followed by outliers. An untagged photo counts as an
    error.
    """
    names, truth = np.unique(classes(files), return_inverse=True)
    templates = {
        template: [template.replace("NAME", name) for name in names] for template in ("NAME", "a photo of a NAME")
    }
    scores = np.split(
        reference_scores(model, files, [text for texts in templates.values() for text in texts]), len(templates), axis=1
    )
    print(
        "| prompt | minimum score | Omma | transformers | photos without a tag | outliers without a tag |\n"
        + "|---" * 6
        + "|"
    )

    for (template, texts), baseline_scores in zip(templates.items(), scores, strict=True):
        for min_score in (None, -1):
            tags = images.tags(texts, min_score=min_score).tag
            threshold = images.info().fields["tags"].min_score
            photo_tags = tags[: len(files)]
            outlier_tags = tags[len(files) :]
            images.drop_field("tags")
            is_correct = [photo_tags == np.array(texts)[truth], baseline_scores.argmax(axis=1) == truth]
            print(
                f"| {template} |",
                *(
                    f"{n:.3f} |"
                    for n in [threshold, *map(np.mean, [*is_correct, photo_tags.isna(), outlier_tags.isna()])]
                ),
            )


def measure_error_detection(
    db: omma.Client, rows: np.ndarray, labels: np.ndarray, outliers: np.ndarray, seed: int
) -> list[float]:
    """Corrupts some labels, and adds outliers with random labels. Returns the average precision for each table column."""
    from cleanlab import Datalab
    from sklearn.linear_model import LogisticRegression
    from sklearn.metrics import average_precision_score
    from sklearn.model_selection import cross_val_predict

    rng = np.random.default_rng(seed)
    names, labels = np.unique(labels, return_inverse=True)
    inlier_count = len(rows)
    count = round(ERROR_FRACTION * len(rows))
    swapped = rng.permutation(inlier_count) < count
    labels = np.r_[
        (labels + swapped * rng.integers(1, len(names), inlier_count)) % len(names),
        rng.integers(len(names), size=count),
    ]
    rows = np.r_[rows, rng.choice(outliers, count, replace=False)]
    is_outlier = np.arange(inlier_count + count) >= inlier_count

    with temporary_collection(db, rows, labels) as images:
        label_scores, outlier_scores = (
            table.sort_values("id").score.to_numpy() for table in (images.mislabeled("label"), images.outliers())
        )

    def cleanlab_scores(issue: str, **inputs: np.ndarray) -> np.ndarray:
        lab = Datalab({"label": labels}, label_name="label", verbosity=0)
        lab.find_issues(issue_types={issue: {}}, **inputs)
        return -lab.get_issues(issue)[f"{issue}_score"].to_numpy()

    # cleanlab recommends passing a trained classifier's probabilities. With only embeddings, it uses k-NN, like Omma.
    classifier = LogisticRegression(C=10, max_iter=300)
    classifier_scores = cleanlab_scores(
        "label", pred_probs=cross_val_predict(classifier, rows, labels, method="predict_proba")
    )
    label_precisions = [
        average_precision_score(swapped, scores[:inlier_count])
        for scores in (label_scores, cleanlab_scores("label", features=rows), classifier_scores)
    ]
    return label_precisions + [
        average_precision_score(is_outlier, scores)
        for scores in (outlier_scores, cleanlab_scores("outlier", features=rows))
    ]


def compare_error_detection(db: omma.Client, sets: dict[str, tuple[np.ndarray, np.ndarray, np.ndarray]]) -> None:
    print(
        "| data | runs | labels: Omma | cleanlab | cleanlab with a classifier | outliers: Omma | cleanlab |\n"
        + "|---" * 7
        + "|"
    )
    for name, (rows, labels, outliers) in sets.items():
        # A small dataset has few injected errors, so average several runs.
        runs = [
            measure_error_detection(db, rows, labels, outliers, seed) for seed in range(5 if len(rows) < 2000 else 1)
        ]
        print(
            f"| {name} ({len(rows):,}) | {len(runs)} |",
            *(f"{mean:.3f} |" for mean in np.mean(runs, axis=0)),
            flush=True,
        )


def map_quality(rows: np.ndarray, points: np.ndarray) -> tuple[float, float]:
    """Returns the fraction of nearest neighbors that the map preserves, and its trustworthiness (Venna and Kaski,
    2001).
    """
    ranks = []
    for index in np.random.default_rng(0).permutation(len(rows))[:QUERY_COUNT]:
        scores = rows @ rows[index]
        distances = ((points - points[index]) ** 2).sum(axis=1)
        scores[index] = -np.inf
        distances[index] = np.inf
        ranks.append(
            1 + (scores > scores[np.argpartition(distances, NEIGHBOR_COUNT)[:NEIGHBOR_COUNT], None]).sum(axis=1)
        )

    excess = np.maximum(np.array(ranks) - NEIGHBOR_COUNT, 0)
    return np.mean(excess == 0), 1 - 2 * excess.mean() / (2 * len(rows) - 3 * NEIGHBOR_COUNT - 1)


def compare_maps(db: omma.Client, sets: dict[str, np.ndarray]) -> None:
    from umap import UMAP

    print(
        "| data | neighbors kept: Omma | umap-learn | ratio | trustworthiness: Omma | umap-learn | Omma's seconds |\n"
        + "|---" * 7
        + "|"
    )
    for name, rows in sets.items():
        with temporary_collection(db, rows, np.zeros(len(rows))) as images:
            started = time.monotonic()
            points = images.map()[["x", "y"]].to_numpy()
            seconds = time.monotonic() - started

        layout = UMAP(metric="cosine", n_neighbors=15, min_dist=0.1, random_state=0, n_jobs=1)
        omma_quality = map_quality(rows, points)
        umap_quality = map_quality(rows, layout.fit_transform(rows))
        numbers = omma_quality[0], umap_quality[0], omma_quality[0] / umap_quality[0], omma_quality[1], umap_quality[1]
        print(f"| {name} ({len(rows):,}) |", *(f"{number:.3f} |" for number in numbers), f"{seconds:.0f} |", flush=True)


def main() -> None:
    address, *folders, fashion_folder, model = sys.argv[1:6]
    parts = sys.argv[6:] or ["tags", "outliers", "map"]
    photos, outliers = (sorted(pathlib.Path(folder).glob("*/*.jpg")) for folder in folders)
    outlier_sample = [
        outliers[index] for index in np.random.default_rng(0).permutation(len(outliers))[:SIGLIP_OUTLIER_COUNT]
    ]

    with omma.connect(address) as db:
        images, siglip_embeddings = ingest_files(db, "siglip", photos + outlier_sample, model)
        photo_embeddings = ingest_files(db, "photos", photos)[1]
        outlier_embeddings = ingest_files(db, "outliers", outliers)[1]
        if "tags" in parts:
            compare_tags(images, photos, model)
        if "outliers" in parts:
            # The Fashion-MNIST outliers are additional images, transposed.
            pixels, labels = load_fashion_mnist(fashion_folder, 6000)
            transposed = pixels[5000:].reshape(-1, 28, 28).transpose(0, 2, 1).reshape(-1, 784)
            sets = {
                "photos, SigLIP 2": (
                    siglip_embeddings[: len(photos)],
                    classes(photos),
                    siglip_embeddings[len(photos) :],
                ),
                "photos, built-in model": (photo_embeddings, classes(photos), outlier_embeddings),
                "roles swapped, built-in model": (outlier_embeddings, classes(outliers), photo_embeddings),
                "Fashion-MNIST, pixels": (pixels[:5000], labels[:5000], transposed),
            }
            compare_error_detection(db, sets)
        if "map" in parts:
            pixels = load_fashion_mnist(fashion_folder, 30_000)[0]
            compare_maps(
                db,
                {
                    "photos, SigLIP 2": siglip_embeddings,
                    "photos, built-in model": np.r_[photo_embeddings, outlier_embeddings],
                    "Fashion-MNIST, pixels": pixels,
                },
            )


if __name__ == "__main__":
    main()
