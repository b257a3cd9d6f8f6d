"""Tests the similarity backend with FiftyOne and its database. `client/python/check fiftyone` installs them."""

from collections.abc import Iterator
from typing import Any

import fiftyone as fo
import numpy as np
import pytest

import omma


@pytest.fixture
def samples() -> Iterator[Any]:
    """A dataset of 20 samples. Their embeddings are on a quarter of a circle, and each has two labels."""
    dataset = fo.Dataset("omma-test", overwrite=True)
    for number in range(20):
        boxes = [fo.Detection(label=label, bounding_box=[0.1, 0.1, 0.5, 0.5]) for label in ("cat", "dog")]
        angle = number / 20 * np.pi / 2
        embedding = np.array([np.cos(angle), np.sin(angle), 0.1])
        dataset.add_sample(
            fo.Sample(f"/images/{number}.jpg", number=number, boxes=fo.Detections(detections=boxes), embedding=embedding)
        )

    yield dataset
    dataset.delete()


def test_backend_with_real_fiftyone(db: omma.Client, samples: Any) -> None:
    import fiftyone.brain as fob

    from examples.fiftyone_backend import OmmaSimilarityConfig

    fob.compute_similarity(
        samples, backend=OmmaSimilarityConfig, brain_key="omma", embeddings="embedding", endpoint=db.address
    )
    assert db.collection("fiftyone-omma").count() == 20

    query = samples.match(fo.ViewField("number") == 7).first().id
    nearest = samples.sort_by_similarity(query, k=3, brain_key="omma", dist_field="similarity")
    assert nearest.first().number == 7 and {sample.number for sample in nearest} == {6, 7, 8}
    assert nearest.first().similarity == pytest.approx(1, abs=1e-3)

    # Search a view by vector, with an index that was reloaded from the database.
    samples.clear_cache()
    even = samples.match(fo.ViewField("number") % 2 == 0)
    assert [sample.number for sample in even.sort_by_similarity(np.array([1.0, 0.0, 0.1]), k=2, brain_key="omma")] == [0, 2]

    index = samples.load_brain_results("omma")
    assert index.total_index_size == 20
    index.remove_from_index(sample_ids=[query])
    assert index.total_index_size == 19

    index.cleanup()
    assert "fiftyone-omma" not in {collection.name for collection in db.collections()}


def test_patches(db: omma.Client, samples: Any) -> None:
    import fiftyone.brain as fob

    from examples.fiftyone_backend import OmmaSimilarityConfig

    embeddings = {sample.id: np.array([[sample.number + 1.0, 1.0], [-1.0, 5.0]]) for sample in samples}
    fob.compute_similarity(
        samples,
        patches_field="boxes",
        backend=OmmaSimilarityConfig,
        brain_key="patches",
        embeddings=embeddings,
        endpoint=db.address,
    )
    patches = samples.to_patches("boxes")
    query = patches.match(fo.ViewField("boxes.label") == "dog").first().id
    nearest = patches.sort_by_similarity(query, k=20, brain_key="patches")
    assert {patch.boxes.label for patch in nearest} == {"dog"}

    samples.load_brain_results("patches").cleanup()
