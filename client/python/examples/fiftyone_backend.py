"""A similarity backend for FiftyOne that stores embeddings in Omma.

Copy this file next to your program:

    import fiftyone.brain as fob
    from fiftyone_backend import OmmaSimilarityConfig

    fob.compute_similarity(dataset, backend=OmmaSimilarityConfig, brain_key="omma", embeddings="field")
    dataset.sort_by_similarity(dataset.first().id, k=25, brain_key="omma")

    # Deleting a brain run keeps the Omma collection, so call cleanup() first:
    dataset.load_brain_results("omma").cleanup()
    dataset.delete_brain_run("omma")

Start a server with `omma serve` first; `endpoint="host:port"` connects to another machine. Tested with FiftyOne 1.22.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from fiftyone.brain.similarity import Similarity, SimilarityConfig, SimilarityIndex

import omma

MAX_HITS = 1000
# The maximum number of values in one condition of a filter.
_MAX_VALUES = 256


class OmmaSimilarityConfig(SimilarityConfig):
    """Configures the server and the collection. By default, the brain key names the collection."""

    def __init__(self, endpoint: str | None = None, collection: str | None = None, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self.endpoint = endpoint
        self.collection = collection

    method = "omma"
    max_k = MAX_HITS
    supports_least_similarity = False
    supported_aggregations = ("mean",)


class OmmaSimilarity(Similarity):
    """Creates indexes."""

    def initialize(self, samples: Any, brain_key: str) -> OmmaSimilarityIndex:
        """Opens the index of a brain key."""
        return OmmaSimilarityIndex(samples, self.config, brain_key, backend=self)


class OmmaSimilarityIndex(SimilarityIndex):
    """Stores each embedding under the ID of its sample, or of its label if the index is for patches."""

    def __init__(self, samples: Any, config: Any, brain_key: str, backend: Any = None) -> None:
        self._db = omma.connect(config.endpoint)
        name = config.collection or f"fiftyone-{brain_key}".lower().replace("_", "-")
        self._images = self._db.collection(name)
        super().__init__(samples, config, brain_key, backend=backend)

    @property
    def total_index_size(self) -> int:
        """The number of embeddings."""
        try:
            return self._images.count()
        except omma.errors.NotFoundError:
            return 0

    def add_to_index(
        self,
        embeddings: Any,
        sample_ids: Any,
        label_ids: Any = None,
        overwrite: bool = True,
        allow_existing: bool = True,
        warn_existing: bool = False,
        reload: bool = True,
    ) -> None:
        """Stores embeddings of shape (count, dimension)."""
        self._db.collection(self._images.name, create=True, dimension=len(embeddings[0]), vector_space="fiftyone")
        ids = sample_ids if label_ids is None else label_ids
        existing_ids = set() if overwrite and allow_existing else {i.id for i in self._images.get_many(map(str, ids))}
        if existing_ids and not allow_existing:
            raise ValueError(f"{len(existing_ids)} IDs are in the index already, such as {next(iter(existing_ids))}")

        rows = zip(map(str, ids), embeddings, map(str, sample_ids), strict=True)
        report = self._images.ingest(
            (id, embedding, {"sample": sample_id, "key": id})
            for id, embedding, sample_id in rows
            if overwrite or id not in existing_ids
        )
        if report.failed:
            raise ValueError(str(report))
        if reload:
            self.reload()

    def remove_from_index(
        self,
        sample_ids: Any = None,
        label_ids: Any = None,
        allow_missing: bool = True,
        warn_missing: bool = False,
        reload: bool = True,
    ) -> None:
        """Deletes embeddings."""
        ids = [str(i) for i in (sample_ids if label_ids is None else label_ids)]
        if not allow_missing:
            self._get_images(ids, allow_missing)
        self._images.delete(*ids)
        if reload:
            self.reload()

    def get_embeddings(
        self, sample_ids: Any = None, label_ids: Any = None, allow_missing: bool = True, warn_missing: bool = False
    ) -> tuple[Any, Any, Any]:
        """Returns embeddings of shape (count, dimension), sample IDs, and label IDs if the index is for patches."""
        patches = self.config.patches_field is not None
        if label_ids is None and sample_ids is not None and patches:
            images = list(self._images.list(_one_of("sample", sample_ids), embeddings=True))
        elif label_ids is None and sample_ids is None:
            images = list(self._images.list(embeddings=True))
        else:
            images = self._get_images([str(i) for i in (sample_ids if label_ids is None else label_ids)], allow_missing)

        labels = np.array([image.id for image in images]) if patches else None
        return np.array([i.embedding for i in images]), np.array([image["sample"] for image in images]), labels

    def cleanup(self) -> None:
        """Deletes the index."""
        self._db.delete_collection(self._images.name, purge=True)

    def _get_images(self, ids: list[str], allow_missing: bool) -> list[omma.Image]:
        images = self._images.get_many(ids, embeddings=True)
        if len(images) < len(ids) and not allow_missing:
            raise ValueError(f"{len(ids) - len(images)} IDs are not in the index")
        return images

    def _kneighbors(
        self,
        query: Any = None,
        k: int | None = None,
        reverse: bool = False,
        aggregation: str | None = None,
        return_dists: bool = False,
    ) -> tuple[Any, ...]:
        """Implements the search of the base class. Distances are cosine similarities."""
        if query is None or reverse or aggregation not in (None, "mean"):
            raise ValueError("only nearest neighbors of given queries are supported, with the aggregation None or 'mean'")

        vectors = np.asarray([query] if isinstance(query, str) else query)
        if not np.issubdtype(vectors.dtype, np.number):
            vectors = np.array([image.embedding for image in self._get_images([str(i) for i in vectors], False)])

        is_single_query = isinstance(query, str) or vectors.ndim == 1 or aggregation == "mean"
        if is_single_query:
            vectors = np.atleast_2d(vectors).mean(axis=0, keepdims=True)

        results = [self._nearest(vector, min(k or MAX_HITS, MAX_HITS)) for vector in vectors]
        samples: list[Any] = [[hit["sample"] for hit in hits] for hits in results]
        labels: Any = [[hit.id for hit in hits] for hits in results] if self.config.patches_field is not None else None
        distances: list[Any] = [[hit.score for hit in hits] for hits in results]
        if is_single_query:
            samples = samples[0]
            labels = labels and labels[0]
            distances = distances[0]
        return (samples, labels, distances) if return_dists else (samples, labels)

    def _nearest(self, vector: Any, k: int) -> list[omma.Hit]:
        """Searches in the current view."""
        if not self.has_view:
            return self._images.search(vector, k=k)
        view_ids = [
            str(i) for i in (self.current_sample_ids if self.config.patches_field is None else self.current_label_ids)
        ]
        if len(view_ids) <= MAX_HITS:
            return self._images.search(vector, k=k, filter=_one_of("key", view_ids))
        # The view is too large for a filter, so the hits are filtered here.
        view_id_set = {*view_ids}
        return [hit for hit in self._images.search(vector, k=MAX_HITS) if hit.id in view_id_set][:k]

    @classmethod
    def _from_dict(cls, d: Any, samples: Any, config: Any, brain_key: str) -> OmmaSimilarityIndex:
        return cls(samples, config, brain_key)


def _one_of(attribute: str, ids: Any) -> str:
    """Creates a filter. FiftyOne's IDs are hexadecimal and need no escaping."""
    quoted_ids = [f"'{i}'" for i in ids]
    chunks = (", ".join(quoted_ids[begin : begin + _MAX_VALUES]) for begin in range(0, len(quoted_ids), _MAX_VALUES))
    return " or ".join(f"{attribute} in ({values})" for values in chunks)
