"""Tunes the search of a collection to labels, and recommends images for a history."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from typing import Any

from omma._filters import Filter, to_filter
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma._values import check_ids, check_number, check_text, is_missing
from omma.aio._calls import CollectionCalls, warn_about_unknown
from omma.aio._jobs import Jobs
from omma.errors import invalid_argument
from omma.results import Hit, Hits, Learned


class CollectionLearning(CollectionCalls):
    """The methods of a `Collection` that learn from labels and likes."""

    async def learn(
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
        elif hasattr(labels, "items"):
            request.labels.update({check_text("an id", id): str(one) for id, one in labels.items() if not is_missing(one)})
        else:
            raise invalid_argument(f"pass the name of an attribute, or a dict from ids to labels, not {labels!r:.60}")
        answer = await self._connection.call("CollectionService/LearnProjection", request, pb.LearnProjectionResponse)
        if answer.unknown_ids:
            warnings.warn(f"{answer.unknown_count:,} ids are of no image, such as {answer.unknown_ids[0]!r}", stacklevel=2)
        if answer.single_count:
            warnings.warn(f"{answer.single_count:,} classes with only one image were left out", stacklevel=2)
        if wait and answer.job_id:
            await Jobs(self._connection).wait(answer.job_id, progress=progress)
        return Learned._from_proto(answer)

    async def recommend(
        self,
        likes: Iterable[str],
        dislikes: Iterable[str] = (),
        *,
        k: int = 10,
        filter: Filter | None = None,
        field: str = "",
        diversity: float | None = None,
        collapse_duplicates: bool = False,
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
            include_attributes=True,
            **self._read_options(),
        )
        answer = await self._connection.call("SearchService/Recommend", request, pb.RecommendResponse)
        warn_about_unknown(answer.unknown_attributes)
        if unknown := answer.unknown_ids:
            warnings.warn(f"{len(unknown):,} ids are of no image and were ignored, such as {unknown[0]!r}", stacklevel=2)
        hits = Hits(map(Hit._from_proto, answer.hits), self._thumbnails)
        hits.fields, hits.missing_counts = (answer.field,), dict(answer.missing_counts)
        return hits
