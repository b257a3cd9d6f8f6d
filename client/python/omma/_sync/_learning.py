# Generated from omma/aio/_learning.py by `generate`. Do not edit.
"""Measures and tunes the search of a collection by labels, and recommends images for a history."""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from omma._evaluation import judge
from omma._filters import Filter, exists, to_filter
from omma._proto import api_pb2 as pb
from omma._queries import Fields, create_query, hit_contents
from omma._settings import new_request_id
from omma._values import check_ids, check_number, check_text, is_missing
from omma._sync._batches import answers, whole_page
from omma._sync._calls import CollectionCalls, warn_about_filter
from omma._sync._jobs import Jobs
from omma.errors import invalid_argument
from omma.results import Evaluation, Hit, Hits, Image, Learned

_MAX_K = 1000
# Queries of an evaluation per call. Each has all the hits that a search can give.
_QUERIES_PER_CALL = 8
_LEARNED = (
    "was learned from labels: on the images that it has learned from, these figures are far too high. Evaluate other images "
    "and pass held_back=True, or read the figures of learn(…, dry_run=True)"
)


class CollectionLearning(CollectionCalls):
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
    ) -> Learned:
        """Fits a linear projection that brings images with the same label together, and tries it on images and classes that
        it has held back. Only if it is better, it is added as a field, which becomes the default. `drop_field` undoes that.

        - `labels`: the name of an attribute, or a dict from up to 50,000 ids to their labels.
        - `field`: the field to learn from. Default: the collection's default.
        - `name`: of the new field. Default: `learned`.
        - `all_classes`: the collection will never have other classes than these. That allows a method which is better for
          them, and worse for others.
        - `dry_run`: only tell what it would gain.
        - `wait`, `progress`: as for `add_model`.

        Warns of unknown ids, and of classes with one image. Raises InvalidArgumentError if fewer than 40 images in 2 classes
        are left.
        """
        request = pb.LearnProjectionRequest(collection=self.name, input=field, name=name, request_id=new_request_id())
        request.all_classes, request.dry_run = all_classes, dry_run
        if isinstance(labels, str):
            request.label_attribute = labels
        else:
            request.labels.update(_given(labels))
        answer = self._connection.call("CollectionService/LearnProjection", request, pb.LearnProjectionResponse)
        if answer.unknown_ids:
            warnings.warn(f"{answer.unknown_count:,} ids are of no image, such as {answer.unknown_ids[0]!r}", stacklevel=2)
        if answer.single_count:
            warnings.warn(f"{answer.single_count:,} classes with only one image were left out", stacklevel=2)
        if wait and answer.job_id:
            Jobs(self._connection).wait(answer.job_id, progress=progress)
        return Learned._from_proto(answer)

    def evaluate(
        self,
        labels: str | Mapping[str, Any],
        *,
        fields: Fields | None = None,
        filter: Filter | None = None,
        k: int = 10,
        queries: int = 5000,
        accuracy: float | None = None,
        held_back: bool = False,
    ) -> Evaluation:
        """Searches with each labeled image, and measures how well that finds the others of its class.

        - `labels`: the name of an attribute, or a dict or a Series from ids to labels. Hits without one are ignored.
        - `fields`, `accuracy`: as for `search`.
        - `filter`: only these images are queries and hits, such as `split = 'test'`.
        - `k`: the number of first hits that count for precision and recall.
        - `queries`: the most queries. Of more images, an evenly spread sample is taken.
        - `held_back`: confirms that `learn` has not seen these images. Otherwise a learned field gives a warning.

        Warns of all that it leaves out. Raises InvalidArgumentError if no class has two images.
        """
        k, queries = check_number("k", k, _MAX_K), check_number("queries", queries, 1_000_000)
        classes, unusable = self._labels(labels, filter)
        sizes = Counter(classes.values())
        if not (ids := [id for id, label in classes.items() if sizes[label] > 1]):
            raise invalid_argument(f"there is nothing to measure: of {len(classes):,} labeled images, no two share a class")
        alone, count = len(classes) - len(ids), min(queries, len(ids))
        ids = [ids[number * len(ids) // count] for number in range(count)]
        options = {"k": _MAX_K, "fields": fields, "filter": filter, "accuracy": accuracy}
        request, judged, cut = pb.BatchSearchRequest(collection=self.name, **self._read_options()), [], 0
        for begin in range(0, count, _QUERIES_PER_CALL):
            some = [create_query({"image_id": id}, options) for id in ids[begin : begin + _QUERIES_PER_CALL]]
            for query, answer in answers(self._connection, request, some):
                found, relevant = [hit.id for hit in answer.hits], sizes[classes[query.image_id]] - 1
                judged.append(judge(query.image_id, found, classes, relevant, k))
                cut += len(found) + 1 >= _MAX_K and sum(id in classes for id in found) < relevant
        gaps = {
            "labels were left out: they are of no such image, or not texts, integers or booleans": unusable,
            "images are the only ones of their class, and were no queries": alone,
            f"queries have too few labeled images among their first {_MAX_K:,} hits, so the figures are too low": cut,
            **{f"images lack {name}, so the figures are too low": n for name, n in answer.missing_counts.items()},
        }
        learned = [field.name for field in (self._info()).fields.values() if field.source == "projection"]
        notes = [f"the field {name!r} {_LEARNED}" for name in answer.fields if name in learned and not held_back]
        notes += [f"{number:,} {gap}" for gap, number in gaps.items() if number]
        for note in notes:
            warnings.warn(note, stacklevel=2)
        return Evaluation(k, tuple(answer.fields), tuple(notes), judged)

    def _labels(self, labels: str | Mapping[str, Any], filter: Filter | None) -> tuple[dict[str, str], int]:
        """Returns the classes of the stored images that satisfy the filter, and the number of labels that are of no use."""
        if not isinstance(labels, str):
            given = _given(labels)
            classes = {i.id: given[i.id] for page in self._pages(filter) for i in page.images if i.id in given}
            return classes, 0 if to_filter(filter) else len(given) - len(classes)
        pages = self._pages(exists(labels) & filter)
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
        """Returns `k` other images for somebody who has liked and disliked these, of up to 1000 ids together. The likes are
        clustered into interests, which take turns by their size. `Hit.seed_id` names the like that a hit is for.

        The options are those of `search`. Warns of ids that it has ignored, and raises NotFoundError if no like is left.
        """
        request = pb.RecommendRequest(
            collection=self.name,
            likes=check_ids(likes),
            dislikes=check_ids(dislikes),
            k=check_number("k", k, 1000),
            filter=to_filter(filter),
            field=check_text("field=", field),
            diversity=diversity,
            collapse_duplicates=collapse_duplicates,
            page_token=after,
            **hit_contents(attributes, thumbnail),
            **self._read_options(),
        )
        answer = whole_page(self._connection, request, pb.RecommendResponse)
        warn_about_filter(answer)
        if unknown := answer.unknown_ids:
            warnings.warn(f"{len(unknown):,} ids are of no image and were ignored, such as {unknown[0]!r}", stacklevel=2)
        hits = Hits(map(Hit._from_proto, answer.hits), self._thumbnails)
        hits.fields, hits.missing_counts = (answer.field,), dict(answer.missing_counts)
        hits.next_page = answer.next_page_token
        return hits


def _given(labels: Any) -> dict[str, str]:
    if not hasattr(labels, "items"):
        raise invalid_argument(f"pass the name of an attribute, or a dict from ids to labels, not {labels!r:.60}")
    return {check_text("an id", id): str(label) for id, label in labels.items() if not is_missing(label)}
