"""Finds mislabeled images in a Hugging Face dataset: images whose neighbors have another label.

Usage: python mislabeled.py DATASET [SPLIT]. Requires the package `datasets`. DATASET is the name of a dataset with
images and labels, or a folder with a subfolder for each label.
"""

import re
import sys
from collections import Counter
from typing import Any

import omma


def mislabeled(images: omma.Collection, label: str = "label", neighbors: int = 5) -> list[tuple[str, str, str]]:
    """Returns the ID, the label, and the most frequent label of the neighbors of each suspicious image."""
    suspects = []
    stored = list(images.list())
    for image, hits in zip(stored, images.search_many(({"image_id": i.id} for i in stored), k=neighbors), strict=True):
        [(majority_label, count)] = Counter(str(hit[label]) for hit in hits).most_common(1)
        if majority_label != image[label] and count > neighbors / 2:
            suspects.append((image.id, str(image[label]), majority_label))
    return suspects


def main(name: str, split: str = "train") -> None:
    """Stores the dataset and prints suspicious images."""
    import datasets

    data: Any = datasets.load_dataset(name, split=split)
    with omma.local("omma-data") as db:
        # Use a separate collection for each dataset.
        images = db.collection(re.sub("[^a-z0-9]+", "-", name.lower()).strip("-")[-64:].strip("-"), create=True)
        print(images.ingest(data))
        for image_id, label, majority_label in mislabeled(images):
            print(f"{image_id} has the label {label}, but looks like {majority_label}")


if __name__ == "__main__":
    main(*sys.argv[1:])
