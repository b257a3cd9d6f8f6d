"""Compares tags with transformers, outliers and doubtful labels with cleanlab, and the map with umap-learn, through a running server.

Usage: exploring.py HOST:PORT PHOTOS STRANGERS FASHION SIGLIP [tags] [odd] [map], with client/python on PYTHONPATH; needs pandas, torch,
transformers, cleanlab and umap-learn. PHOTOS and STRANGERS have a folder of photos for each class, and show different things. FASHION
has the files of Fashion-MNIST, and SIGLIP is the folder of SigLIP 2. Three collections with the photos stay, so later runs are quicker.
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

# The large model is slow, so it sees only some of the strangers.
STRANGERS_OF_SIGLIP = 120
SHARE = 0.05
NEAREST = 10
QUERIES = 2000


def unit(rows: np.ndarray) -> np.ndarray:
    rows = np.asarray(rows, np.float32)
    return rows / np.linalg.norm(rows, axis=1, keepdims=True)


def classes(files: list[pathlib.Path]) -> np.ndarray:
    return np.array([file.parent.name for file in files])


def stored(db: omma.Client, name: str, files: list[pathlib.Path], model: str = "") -> tuple[omma.Collection, np.ndarray]:
    """The collection of these files, and their embeddings. Both are in the order of the files."""
    images = db.collection(f"exploring-{name}", create=True)
    if model:
        images.add_model(model, name="large")
    assert not images.ingest((f"{number:06}", file) for number, file in enumerate(files)).failed
    return images, images.embeddings(field=images.info().default_field).matrix


@contextlib.contextmanager
def supplied(db: omma.Client, rows: np.ndarray, labels: np.ndarray) -> Iterator[omma.Collection]:
    images = db.collection(f"exploring-{os.getpid()}", create=True, dimension=rows.shape[1])
    try:
        assert not images.ingest((f"{at:06}", row, {"label": labels[at]}) for at, row in enumerate(rows)).failed
        yield images
    finally:
        db.delete_collection(images.name)


def fashion(folder: str, count: int) -> tuple[np.ndarray, np.ndarray]:
    """The pixels and the labels of the first pictures."""
    pixels, labels = (gzip.decompress(pathlib.Path(folder, f"train-{n}-ubyte.gz").read_bytes()) for n in ("images-idx3", "labels-idx1"))
    return unit(np.frombuffer(pixels, np.uint8, count * 784, 16).reshape(-1, 784)), np.frombuffer(labels, np.uint8, count, 8)


def reference(model: str, files: list[pathlib.Path], texts: list[str]) -> np.ndarray:
    """The score of each picture for each text, by transformers."""
    import torch
    from transformers import AutoModel, AutoProcessor

    network, prepare = AutoModel.from_pretrained(model).eval(), AutoProcessor.from_pretrained(model)
    with torch.inference_mode():
        words = network.text_model(**prepare(text=texts, padding="max_length", max_length=64, return_tensors="pt")).pooler_output
        pictures = (prepare(images=Image.open(file).convert("RGB"), return_tensors="pt") for file in files)
        rows = torch.cat([network.vision_model(**picture).pooler_output for picture in pictures])
    return unit(rows.numpy()) @ unit(words.numpy()).T


def compare_tags(images: omma.Collection, files: list[pathlib.Path], model: str) -> None:
    """The first of the `images` are the `files`, and the others strangers. A photo without a tag counts as wrong."""
    names, truth = np.unique(classes(files), return_inverse=True)
    forms = {form: [form.replace("NAME", name) for name in names] for form in ("NAME", "a photo of a NAME")}
    scores = np.split(reference(model, files, [text for texts in forms.values() for text in texts]), len(forms), axis=1)
    print("| words | least score | Omma | transformers | photos without a tag | strangers without a tag |\n" + "|---" * 6 + "|")
    for (form, texts), theirs in zip(forms.items(), scores, strict=True):
        for min_score in (None, -1):
            tags = images.tags(texts, min_score=min_score).tag
            least, own, strangers = images.info().fields["tags"].min_score, tags[: len(files)], tags[len(files) :]
            images.drop_field("tags")
            right = [own == np.array(texts)[truth], theirs.argmax(axis=1) == truth]
            print(f"| {form} |", *(f"{n:.3f} |" for n in [least, *map(np.mean, [*right, own.isna(), strangers.isna()])]))


def odd_precisions(db: omma.Client, rows: np.ndarray, labels: np.ndarray, strangers: np.ndarray, seed: int) -> list[float]:
    """Swaps labels, and mixes in strangers with random ones. Returns the average precisions in the order of the table."""
    from cleanlab import Datalab
    from sklearn.linear_model import LogisticRegression
    from sklearn.metrics import average_precision_score
    from sklearn.model_selection import cross_val_predict

    rng, (names, labels) = np.random.default_rng(seed), np.unique(labels, return_inverse=True)
    own, count = len(rows), round(SHARE * len(rows))
    swapped = rng.permutation(own) < count
    labels = np.r_[(labels + swapped * rng.integers(1, len(names), own)) % len(names), rng.integers(len(names), size=count)]
    rows, is_stranger = np.r_[rows, rng.choice(strangers, count, replace=False)], np.arange(own + count) >= own
    with supplied(db, rows, labels) as images:
        doubts, oddness = (table.sort_values("id").score.to_numpy() for table in (images.mislabeled("label"), images.outliers()))

    def theirs(issue: str, **given: np.ndarray) -> np.ndarray:
        lab = Datalab({"label": labels}, label_name="label", verbosity=0)
        lab.find_issues(issue_types={issue: {}}, **given)
        return -lab.get_issues(issue)[f"{issue}_score"].to_numpy()

    # cleanlab advises to give it a trained classifier's probabilities. With embeddings alone it asks the neighbors, as Omma does.
    classifier = LogisticRegression(C=10, max_iter=300)
    trained = theirs("label", pred_probs=cross_val_predict(classifier, rows, labels, method="predict_proba"))
    of_labels = [average_precision_score(swapped, scores[:own]) for scores in (doubts, theirs("label", features=rows), trained)]
    return of_labels + [average_precision_score(is_stranger, scores) for scores in (oddness, theirs("outlier", features=rows))]


def compare_odd(db: omma.Client, sets: dict[str, tuple[np.ndarray, np.ndarray, np.ndarray]]) -> None:
    print("| data | runs | labels: Omma | cleanlab | cleanlab with a classifier | strangers: Omma | cleanlab |\n" + "|---" * 7 + "|")
    for name, (rows, labels, strangers) in sets.items():
        # A small set has few mistakes, so one run says little.
        runs = [odd_precisions(db, rows, labels, strangers, seed) for seed in range(5 if len(rows) < 2000 else 1)]
        print(f"| {name} ({len(rows):,}) | {len(runs)} |", *(f"{mean:.3f} |" for mean in np.mean(runs, axis=0)), flush=True)


def kept(rows: np.ndarray, places: np.ndarray) -> tuple[float, float]:
    """The share of the nearest neighbors that are also the nearest on the map, and trustworthiness (Venna and Kaski, 2001)."""
    ranks = []
    for at in np.random.default_rng(0).permutation(len(rows))[:QUERIES]:
        scores, distances = rows @ rows[at], ((places - places[at]) ** 2).sum(axis=1)
        scores[at], distances[at] = -np.inf, np.inf
        ranks.append(1 + (scores > scores[np.argpartition(distances, NEAREST)[:NEAREST], None]).sum(axis=1))
    excess = np.maximum(np.array(ranks) - NEAREST, 0)
    return np.mean(excess == 0), 1 - 2 * excess.mean() / (2 * len(rows) - 3 * NEAREST - 1)


def compare_maps(db: omma.Client, sets: dict[str, np.ndarray]) -> None:
    from umap import UMAP

    print("| data | neighbors kept: Omma | umap-learn | ratio | trustworthiness: Omma | umap-learn | Omma's seconds |\n" + "|---" * 7 + "|")
    for name, rows in sets.items():
        with supplied(db, rows, np.zeros(len(rows))) as images:
            started = time.monotonic()
            places, seconds = images.map()[["x", "y"]].to_numpy(), time.monotonic() - started
        layout = UMAP(metric="cosine", n_neighbors=15, min_dist=0.1, random_state=0, n_jobs=1)
        ours, theirs = kept(rows, places), kept(rows, layout.fit_transform(rows))
        numbers = ours[0], theirs[0], ours[0] / theirs[0], ours[1], theirs[1]
        print(f"| {name} ({len(rows):,}) |", *(f"{number:.3f} |" for number in numbers), f"{seconds:.0f} |", flush=True)


def main() -> None:
    address, *folders, fashion_folder, model = sys.argv[1:6]
    parts = sys.argv[6:] or ["tags", "odd", "map"]
    photos, strangers = (sorted(pathlib.Path(folder).glob("*/*.jpg")) for folder in folders)
    some = [strangers[at] for at in np.random.default_rng(0).permutation(len(strangers))[:STRANGERS_OF_SIGLIP]]
    with omma.connect(address) as db:
        images, large = stored(db, "siglip", photos + some, model)
        small, others = stored(db, "photos", photos)[1], stored(db, "strangers", strangers)[1]
        if "tags" in parts:
            compare_tags(images, photos, model)
        if "odd" in parts:
            # Its strangers are further pictures, laid on their side.
            pixels, labels = fashion(fashion_folder, 6000)
            turned = pixels[5000:].reshape(-1, 28, 28).transpose(0, 2, 1).reshape(-1, 784)
            sets = {
                "photos, SigLIP 2": (large[: len(photos)], classes(photos), large[len(photos) :]),
                "photos, built-in model": (small, classes(photos), others),
                "the other way round, built-in model": (others, classes(strangers), small),
                "Fashion-MNIST, pixels": (pixels[:5000], labels[:5000], turned),
            }
            compare_odd(db, sets)
        if "map" in parts:
            pixels = fashion(fashion_folder, 30_000)[0]
            compare_maps(db, {"photos, SigLIP 2": large, "photos, built-in model": np.r_[small, others], "Fashion-MNIST, pixels": pixels})


if __name__ == "__main__":
    main()
