# Generated from omma/aio/_attributes.py by `generate`. Do not edit.
"""Changes the attributes of stored images."""

from __future__ import annotations

import time
import warnings
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from omma import _updates
from omma._filters import Filter, to_filter, to_filter_keeping_empty
from omma._outage import FATAL_REASONS
from omma._proto import api_pb2 as pb
from omma._reports import EFFECTS
from omma._settings import new_request_id
from omma._sources import Table
from omma._values import check_external_version, check_string
from omma._sync._base import CollectionBase, warn_about_filter
from omma.errors import OmmaError, from_status, invalid_argument
from omma.results import Effect, Failure, Report

if TYPE_CHECKING:
    import pandas


class CollectionAttributes(CollectionBase):
    """The `Collection` methods that update attributes without uploading the image again."""

    def update_attributes(
        self,
        id: str,
        attributes: Mapping[str, Any] | None = None,
        /,
        *,
        remove: str | Iterable[str] = (),
        remove_others: bool = False,
        if_match: str | None = None,
        condition: Filter | None = None,
        external_version: int | None = None,
    ) -> Effect:
        """Sets attributes of one image: `update_attributes("a.jpg", {"price": 9.5})`.

        - `remove`: the names of attributes to remove.
        - `remove_others`: remove all attributes that are not in `attributes`.
        - `if_match`: update the image only if its `Image.etag` still has this value.
        - `condition`: update the image only if it matches this filter, such as `revision < 7`.
        - `external_version`: see `CollectionWrites.upsert`. It is checked before `if_match` and `condition`.

        Returns `updated`, `unchanged` or `stale`. Raises NotFoundError if there is no such image, and PreconditionError
        with the reason `IMAGE_CHANGED` or `CONDITION_NOT_MET`.
        """
        if if_match == "":
            raise invalid_argument("if_match= is empty, which would make the update unconditional")

        update = pb.AttributeUpdate(
            id=check_string("the ID", id),
            remove_others=remove_others,
            if_match=None if if_match is None else check_string("if_match=", if_match),
            condition=to_filter_keeping_empty(condition),
            external_version=None if external_version is None else check_external_version(external_version),
            **_updates.attribute_update_fields(attributes, remove),
        )
        [result] = self._update([update])
        if error := from_status(result.error):
            raise error
        return EFFECTS[result.effect]

    def update_many(
        self,
        source: Table | pandas.Series[Any] | Mapping[str, Mapping[str, Any]] | Iterable[tuple[str, Mapping[str, Any]]],
        *,
        remove_missing: bool = False,
        condition: Filter | Callable[[str, Mapping[str, Any]], Filter | None] | None = None,
    ) -> Report:
        """Sets attributes of any number of images.

        Images that fail, for example because they do not exist, are listed in the report. An invalid ID or name, or an
        oversized value, raises InvalidArgumentError.

        - `source`: one of the following:
          a DataFrame with the IDs in its index or in a column `id`, and a column for each attribute;
          a Series that is indexed by ID and named after the attribute;
          a dict from IDs to dicts of attributes; or an iterable of `(id, attributes)` pairs. Updates of the same ID are
          applied in order. The column or key `external_version` holds the version: see `CollectionWrites.upsert`.
        - `remove_missing`: None and NaN remove an attribute. By default they leave it as it is.
        - `condition`: a filter that each image must match, or a function that returns one for an ID and its row. Other
          images fail with `CONDITION_NOT_MET`.
        """
        report = Report()
        started = time.monotonic()
        # The name may be an alias. Resolve it once, so that repointing it cannot redirect later batches.
        collection = CollectionAttributes(self._connection, (self._info()).name)
        batches = _updates.split_into_batches(_updates.read_updates(source, remove_missing, condition, report))

        try:
            while batch := next(batches, None):
                for result in collection._update(batch):
                    if not (error := from_status(result.error)):
                        report._record_success(result)
                    elif error.reason in FATAL_REASONS:
                        raise error
                    else:
                        report.failed.append(Failure._from_error(result.id, error))
        except OmmaError as failure:
            failure.add_note(f"{report.updated:,} images were changed before this.")
            raise

        report.seconds = time.monotonic() - started
        return report

    def update_matching(
        self,
        filter: Filter | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        remove: str | Iterable[str] = (),
        all_images: bool = False,
        allow_unknown_attributes: bool = False,
    ) -> int:
        """Sets and removes attributes of all images that match a filter, and waits for the resulting job.

        Returns the number of updated images. Warns if images were skipped because they would exceed an attribute limit.

        - `all_images`: must be True to update all images without a filter.
        - `allow_unknown_attributes`: turns off a check for typos. A negated condition on an unknown attribute, or with
          a value of the wrong type, matches every image, so the server rejects it by default. Set this to allow such a
          filter, for example `not exists(seen)` before any image has `seen`.
        """
        request = pb.UpdateMatchingImagesRequest(
            collection=self.name,
            filter=to_filter(filter),
            all_images=all_images,
            allow_unknown_attributes=allow_unknown_attributes,
            request_id=new_request_id(),
            **_updates.attribute_update_fields(attributes, remove),
        )
        response = self._connection.call("ImageService/UpdateMatchingImages", request, pb.UpdateMatchingImagesResponse)
        if not allow_unknown_attributes:
            warn_about_filter(response)

        job = self._wait_for_job(response.job, "update")
        if job.skipped_count:
            warnings.warn(
                f"{job.skipped_count:,} images were not updated: their attributes would exceed a limit", stacklevel=2
            )
        return job.done_count

    def _update(self, updates: list[pb.AttributeUpdate]) -> list[pb.WriteResult]:
        request = pb.UpdateAttributesRequest(collection=self.name, updates=updates, request_id=new_request_id())
        return [*(self._write("ImageService/UpdateAttributes", request, pb.UpdateAttributesResponse)).results]
