# Generated from omma/aio/_calls.py by `generate`. Do not edit.
"""The calls that the public methods of a collection are made of."""

from __future__ import annotations

import warnings
from collections.abc import Iterable
from typing import Any

from omma import _filters
from omma._filters import Filter
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma._thumbnails import Thumbnails
from omma._sync._connection import Connection
from omma._sync._jobs import Jobs
from omma.errors import PreconditionError, from_status, invalid_argument
from omma.results import CollectionInfo, Job, PutResult


def warn_about_unknown(attributes: Iterable[str], stacklevel: int = 3) -> None:
    """Explains an unexpected result: a misspelled attribute is a common reason."""
    for name in sorted(attributes):
        warnings.warn(f"no image has an attribute {name!r}", stacklevel=stacklevel)


class CollectionCalls:
    """The private half of `Collection`."""

    def __init__(self, connection: Connection, name: str) -> None:
        self._connection, self.name = connection, name
        self._thumbnails = Thumbnails(connection.settings, name)

    def _info(self) -> CollectionInfo:
        request = pb.GetCollectionRequest(collection=self.name)
        response = self._connection.call("CollectionService/GetCollection", request, pb.GetCollectionResponse)
        return CollectionInfo._from_proto(response.collection)

    def _put(self, image: pb.NewImage) -> PutResult:
        return (self._put_many([image]))[0]

    def _put_many(self, images: list[pb.NewImage]) -> list[PutResult]:
        request = pb.PutImagesRequest(collection=self.name, images=images, request_id=new_request_id())
        response = self._connection.call("ImageService/PutImages", request, pb.PutImagesResponse)
        self._connection.session.record(response.session_token)
        for result in response.results:
            if error := from_status(result.error):
                if len(images) > 1:
                    error.add_note(f"The image {result.id!r} failed.")
                raise error
        return [PutResult._from_proto(result) for result in response.results]

    def _check_exists(self, attribute: str) -> None:
        exists = pb.Filter(exists=pb.ExistsCondition(attribute=attribute))
        warn_about_unknown((self._count(exists)).unknown_attributes, stacklevel=4)

    def _count(self, filter: pb.Filter | None, **options: Any) -> pb.CountImagesResponse:
        request = pb.CountImagesRequest(collection=self.name, filter=filter, **options, **self._read_options())
        return self._connection.call("ImageService/CountImages", request, pb.CountImagesResponse)

    def _delete_matching(self, filter: Filter) -> int:
        condition = _filters.to_filter(filter)
        counts = self._count(condition)
        warn_about_unknown(counts.unknown_attributes, stacklevel=4)
        matching = counts.image_count
        if matching and matching == (self._count(None)).image_count:
            message = f"nothing was deleted: the filter matches all {matching:,} images; check the names of its attributes"
            raise invalid_argument(f"{message}, or delete the collection")
        request = pb.DeleteMatchingImagesRequest(collection=self.name, filter=condition, request_id=new_request_id())
        response = self._connection.call("ImageService/DeleteMatchingImages", request, pb.DeleteMatchingImagesResponse)
        self._connection.session.record(response.job.session_token)
        job = Job._from_proto(response.job)
        if job.state != "done":
            job = Jobs(self._connection).wait(job)
        if job.state != "done":
            message = f"the deletion was cancelled after {job.done:,} images"
            raise PreconditionError(message, code="FAILED_PRECONDITION", reason="JOB_ENDED", advice="delete again to go on")
        return job.done

    def _read_options(self) -> dict[str, Any]:
        """The consistency fields that all read requests have."""
        settings, session = self._connection.settings, self._connection.session
        return {"consistency": settings.consistency, "session_tokens": session.tokens()}
