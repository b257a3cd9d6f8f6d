# Generated from omma/aio/_learning.py by `generate`. Do not edit.
"""Evaluates and tunes search with labels, and recommends images from a user's likes."""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from omma._evaluation import evaluate_query
from omma._filters import Filter, exists, to_filter
from omma._proto import api_pb2 as pb
from omma._queries import Fields, create_query, hit_include_options
from omma._settings import new_request_id
from omma._values import check_ids, check_positive_int, check_string, is_missing
from omma._sync._base import CollectionBase, warn_about_filter
from omma._sync._batches import fetch_full_page, search_in_batches
from omma._sync._jobs import Jobs
from omma.errors import invalid_argument
from omma.results import Evaluation, Hit, Hits, Image, LearnResult

_MAX_K = 1000
# Evaluation batches are small because each query requests the maximum number of hits.
_QUERIES_PER_REQUEST = 8
_TRAINING_SET_WARNING = (
    "was learned from labels, so these metrics are far too high on its training images. Evaluate other images "
    "and pass held_out=True, or use the metrics of learn(…, dry_run=True)"
)


class CollectionLearning(CollectionBase):
    """The methods of a `Collection` that learn from labels and likes."""

    def learn(
        self,
        labels: str | Mapping[str, Any],
        *,
        field: str = "",
        name: str = "",
        all_classes: bool = False,
        dry_run: bool = False,
        wait: bool = True,
        progress: bool | None = None,
    ) -> LearnResult:
        """Fits a linear projection that brings images with the same label closer together.

        The projection is evaluated on held-out images and classes. If it improves the results, it is added as the new
        default field. `drop_field` undoes this.

        - `labels`: the name of an attribute, or a dict from up to 50,000 IDs to their labels.
        - `field`: the field to learn from. Default: the collection's default.
        - `name`: the name of the new field. Default: `learned`.
        - `all_classes`: declares that the labels cover all classes that the collection will ever have. This allows a
          method that is better for known classes and worse for new ones.
        - `dry_run`: report the improvement without adding a field.
        - `wait`, `progress`: see `add_model`.

        Ignores unknown IDs and classes with only one image, and warns about them. Raises InvalidArgumentError unless at
        least 40 images and 2 classes remain.
        """
        request = pb.LearnProjectionRequest(collection=self.name, input=field, name=name, request_id=new_request_id())
        request.all_classes = all_classes
        request.dry_run = dry_run
        if isinstance(labels, str):
            request.label_attribute = labels
        else:
            request.labels.update(_normalize_labels(labels))

        response = self._connection.call("CollectionService/LearnProjection", request, pb.LearnProjectionResponse)
        if response.unknown_ids:
            warnings.warn(
                f"{response.unknown_count:,} IDs were not found, such as {response.unknown_ids[0]!r}", stacklevel=2
            )
        if response.single_count:
            warnings.warn(f"{response.single_count:,} classes with only one image were left out", stacklevel=2)
        if wait and response.job_id:
            Jobs(self._connection).wait(response.job_id, progress=progress)
        return LearnResult._from_proto(response)

    def evaluate(
        self,
        labels: str | Mapping[str, Any],
        *,
        fields: Fields | None = None,
        filter: Filter | None = None,
        k: int = 10,
        queries: int = 5000,
        accuracy: float | None = None,
        held_out: bool = False,
    ) -> Evaluation:
        """Searches with each labeled image, and measures how well it retrieves the other images of its class.

        - `labels`: the name of an attribute, or a dict or a Series from IDs to labels. Hits without one are ignored.
        - `fields`, `accuracy`: see `search`.
        - `filter`: restricts both the queries and the hits, such as `split = 'test'`.
        - `k`: the cutoff for precision@k and recall@k.
        - `queries`: the maximum number of queries. Larger sets are sampled evenly.
        - `held_out`: confirms that these images were not used to train `learn`. Without it, evaluating a field that
          `learn` added gives a warning.

        Warns about ignored labels and images. Raises InvalidArgumentError if no class has two images.
        """
        k = check_positive_int("k", k, _MAX_K)
        queries = check_positive_int("queries", queries, maximum=1_000_000)
        classes, unusable_count = self._load_labels(labels, filter)
        class_sizes = Counter(classes.values())
        if not (ids := [id for id, label in classes.items() if class_sizes[label] > 1]):
            raise invalid_argument(f"there is nothing to measure: of {len(classes):,} labeled images, no two share a class")

        singleton_count = len(classes) - len(ids)
        query_count = min(queries, len(ids))
        ids = [ids[number * len(ids) // query_count] for number in range(query_count)]
        options = {"k": _MAX_K, "fields": fields, "filter": filter, "accuracy": accuracy}
        request = pb.BatchSearchRequest(collection=self.name, **self._consistency_options())
        query_metrics = []
        truncated_count = 0

        for begin in range(0, query_count, _QUERIES_PER_REQUEST):
            batch = [create_query({"image_id": id}, options) for id in ids[begin : begin + _QUERIES_PER_REQUEST]]
            for query, response in search_in_batches(self._connection, request, batch):
                hit_ids = [hit.id for hit in response.hits]
                relevant_count = class_sizes[classes[query.image_id]] - 1
                query_metrics.append(evaluate_query(query.image_id, hit_ids, classes, relevant_count, k))
                # Add 1 for the query image, which is excluded from the hits.
                if len(hit_ids) + 1 >= _MAX_K and sum(id in classes for id in hit_ids) < relevant_count:
                    truncated_count += 1

        problem_counts = {
            "labels were left out: their images do not exist, or they are not strings, integers or booleans": unusable_count,
            "images are the only ones of their class, and were not used as queries": singleton_count,
            f"queries have too few labeled images in their top {_MAX_K:,} hits, so metrics are too low": truncated_count,
            **{f"images lack {name}, so the metrics are too low": n for name, n in response.missing_counts.items()},
        }
        projection_fields = [field.name for field in (self._info()).fields.values() if field.source == "projection"]
        notes = [
            f"the field {name!r} {_TRAINING_SET_WARNING}"
            for name in response.fields
            if name in projection_fields and not held_out
        ]
        notes += [f"{number:,} {problem}" for problem, number in problem_counts.items() if number]

        for note in notes:
            warnings.warn(note, stacklevel=2)
        return Evaluation(k, tuple(response.fields), tuple(notes), query_metrics)

    def _load_labels(self, labels: str | Mapping[str, Any], filter: Filter | None) -> tuple[dict[str, str], int]:
        """Returns the classes of the stored images that match the filter, and the number of unusable labels."""
        if not isinstance(labels, str):
            labels_by_id = _normalize_labels(labels)
            classes = {
                image.id: labels_by_id[image.id]
                for page in self._list_pages(filter)
                for image in page.images
                if image.id in labels_by_id
            }
            # With a filter, an unlisted image may exist but not match, so its label does not count as unusable.
            return classes, 0 if to_filter(filter) else len(labels_by_id) - len(classes)
        pages = self._list_pages(exists(labels) & filter)
        values = {image.id: Image._from_proto(image)[labels] for page in pages for image in page.images}
        classes = {id: str(value) for id, value in values.items() if isinstance(value, (str, int))}
        return classes, len(values) - len(classes)

    def recommend(
        self,
        likes: Iterable[str],
        dislikes: Iterable[str] = (),
        *,
        k: int = 10,
        filter: Filter | None = None,
        field: str = "",
        diversity: float | None = None,
        collapse_duplicates: bool = False,
        attributes: bool | Iterable[str] = True,
        thumbnail: bool = False,
        after: str = "",
    ) -> Hits:
        """Recommends `k` images for a user, given up to 1000 IDs of liked and disliked images in total.

        The liked images are clustered by similarity. The hits for all clusters are interleaved, and larger clusters
        contribute more hits. `Hit.seed_id` is the liked image that led to a hit.

        See `search` for the options. Warns about unknown IDs, and raises NotFoundError if none of the liked images
        exist.
        """
        request = pb.RecommendRequest(
            collection=self.name,
            likes=check_ids(likes),
            dislikes=check_ids(dislikes),
            k=check_positive_int("k", k, _MAX_K),
            filter=to_filter(filter),
            field=check_string("field=", field),
            diversity=diversity,
            collapse_duplicates=collapse_duplicates,
            page_token=after,
            **hit_include_options(attributes, thumbnail),
            **self._consistency_options(),
        )
        response = fetch_full_page(self._connection, request, pb.RecommendResponse)
        warn_about_filter(response)
        if unknown := response.unknown_ids:
            warnings.warn(f"{len(unknown):,} IDs were not found and were ignored, such as {unknown[0]!r}", stacklevel=2)

        hits = Hits(map(Hit._from_proto, response.hits), self._thumbnail_loader)
        hits.fields = (response.field,)
        hits.missing_counts = dict(response.missing_counts)
        hits.next_page = response.next_page_token
        return hits


def _normalize_labels(labels: Any) -> dict[str, str]:
    if not hasattr(labels, "items"):
        raise invalid_argument(f"pass the name of an attribute, or a dict from IDs to labels, not {labels!r:.60}")
    return {check_string("an ID", id): str(label) for id, label in labels.items() if not is_missing(label)}
