# Generated from omma/aio/_duplicates.py by `generate`. Do not edit.
"""Finds the duplicates of a collection and the copies of pictures, and stores decisions about them."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Iterable
from typing import TYPE_CHECKING, Any

from omma._pictures import Picture, to_content
from omma._proto import api_pb2 as pb
from omma._relations import counts_from_proto, groups_to_frame, kind_to_proto
from omma._settings import new_request_id
from omma._values import check_text, flatten_ids
from omma._sync._calls import CollectionCalls
from omma._sync._connection import Connection
from omma._sync._jobs import Jobs
from omma.errors import invalid_argument
from omma.results import Duplicate, DuplicateCount, DuplicateGroup, DuplicateKind, Job

if TYPE_CHECKING:
    import pandas

_MAX_DECIDED_IDS = 1000
# Groups, and images that are looked for, per call. 0 is the server's default.
_INCOMPLETE_CAUSES = (
    "both images of a pair need a thumbnail and an embedding in the same vector space; "
    "without thumbnails, only identical files are found"
)
_PAGE_SIZE = 0


class Duplicates:
    """The duplicates of a collection: `Collection.duplicates`. The index names candidates, and a comparison of their
    thumbnails decides: see `DuplicateKind`. Of images without thumbnails, only identical ones are found. Nothing is deleted.

    The methods that decide take ids, or lists of them. A decision lasts until it is reset, or the image gets another
    picture. They raise NotFoundError if an image does not exist; of more than 1000, earlier ones may be decided by then.
    """

    def __init__(self, connection: Connection, collection: str) -> None:
        self._connection, self._collection = connection, collection

    def find(self, *, wait: bool = True, progress: bool | None = None) -> Job:
        """Puts the duplicates into groups. A job does it, and only looks at images that are new or changed since the
        previous one. It covers every write before this call, so it is queued if another one is running. Returns the job.

        - `wait`: whether to wait for the job, as `Jobs.wait` does.
        - `progress`: whether to show progress. Default: at a terminal and in notebooks.
        """
        request = pb.FindDuplicatesRequest(collection=self._collection, request_id=new_request_id())
        response = self._connection.call("DuplicateService/FindDuplicates", request, pb.FindDuplicatesResponse)
        job = Job._from_proto(response.job)
        return Jobs(self._connection).wait(job, progress=progress) if wait else job

    def groups(self, kind: DuplicateKind | None = None) -> Iterator[DuplicateGroup]:
        """Yields the groups that the latest `find` has found, in the order of their ids, and loads them page by page.

        - `kind`: only groups with an image of this kind. Default: all but those that only have other shots.
        """
        request = pb.ListDuplicatesRequest(collection=self._collection, kind=kind_to_proto(kind), page_size=_PAGE_SIZE)
        while True:
            response = self._list(request)
            for group in response.groups:
                yield DuplicateGroup._from_proto(group)
            if not response.next_page_token:
                return
            request.page_token = response.next_page_token

    def to_pandas(self, kind: DuplicateKind | None = None) -> pandas.DataFrame:
        """Returns `groups` with a row for each image: the id of its `group`, and the fields of `DuplicateImage`, of its
        `Relation` and of its file. Requires pandas.
        """
        return groups_to_frame([group for group in self.groups(kind)])

    def counts(self) -> dict[DuplicateKind, DuplicateCount]:
        """Counts the images of all groups by their kinds, without the representatives."""
        return counts_from_proto(self._list(pb.ListDuplicatesRequest(collection=self._collection, page_size=1)))

    def keep(self, *ids: str | Iterable[str]) -> None:
        """Keeps these images rather than those that Omma proposes. They must be in groups."""
        self._decide_each("keep", ids)

    def hide(self, *ids: str | Iterable[str]) -> None:
        """Leaves these images out of searches, unless they have `include_hidden=True`. They must be in groups, and are still
        listed and counted. The next `find` shows an image again if it is in no group, or if all of its group are hidden.
        """
        self._decide_each("hide", ids)

    def not_duplicates(self, *ids: str | Iterable[str]) -> None:
        """Says that these 2 to 1000 images are no duplicates of each other: they are never in one group again. All but a
        representative leave their groups at once, and none is hidden.
        """
        self._decide(not_duplicates=[pb.ImageIds(ids=dict.fromkeys(flatten_ids(ids)))])

    def unhide(self, *ids: str | Iterable[str]) -> None:
        """Forgets that these images are hidden or kept."""
        self._decide_each("unhide", ids)

    def reset(self, *ids: str | Iterable[str]) -> None:
        """Forgets all decisions about these images. Those that had left a group come back with the next `find`."""
        self._decide_each("reset", ids)

    def search(self, picture: Picture | None = None, /, *, image_id: str | None = None) -> list[Duplicate]:
        """Returns up to 16 stored copies and other shots of one picture, the closest first, hidden ones too. Needs no
        `find`, and stores nothing. Warns if copies may be missing, for example because the collection has no thumbnails.

        - `picture`: a picture, but no embedding; or
        - `image_id`: that of a stored image, which is not returned itself. Raises NotFoundError if it does not exist.
        """
        if (picture is None) == (image_id is None):
            raise invalid_argument("pass either a picture, or image_id= of a stored image")
        request = pb.SearchDuplicatesRequest(collection=self._collection)
        if image_id is not None:
            request.image_id = check_text("image_id=", image_id)
        # Reading and encoding a picture would hold up other tasks.
        elif isinstance(content := to_content(picture), bytes):
            request.picture = content
        else:
            raise invalid_argument("an embedding cannot be looked at: pass a picture, or search with min_score=")
        response = self._connection.call("DuplicateService/SearchDuplicates", request, pb.SearchDuplicatesResponse)
        if response.incomplete:
            warnings.warn(f"copies may be missing: {_INCOMPLETE_CAUSES}", stacklevel=2)
        return [Duplicate._from_proto(copy) for copy in response.duplicates]

    def compare(self, reference: CollectionCalls | str) -> Comparison:
        """Looks for the images of this collection in another one, such as a test set in a training set, while you iterate
        over the result. Needs no `find`, and stores nothing.

        - `reference`: a `Collection` of the same cluster, or its name. It may have other models.
        """
        name = reference.name if isinstance(reference, CollectionCalls) else check_text("the other collection", reference)
        return Comparison(self._connection, self._collection, name)

    def _list(self, request: pb.ListDuplicatesRequest) -> pb.ListDuplicatesResponse:
        return self._connection.call("DuplicateService/ListDuplicates", request, pb.ListDuplicatesResponse)

    def _decide_each(self, decision: str, ids: Iterable[str | Iterable[str]]) -> None:
        all_ids = [*dict.fromkeys(flatten_ids(ids))]
        for begin in range(0, len(all_ids), _MAX_DECIDED_IDS):
            self._decide(**{decision: all_ids[begin : begin + _MAX_DECIDED_IDS]})

    def _decide(self, **decisions: Any) -> None:
        request = pb.DecideDuplicatesRequest(collection=self._collection, request_id=new_request_id(), **decisions)
        response = self._connection.call("DuplicateService/DecideDuplicates", request, pb.DecideDuplicatesResponse)
        self._connection.session.record(response.session_token)


class Comparison:
    """The result of `Duplicates.compare`. Iterating over it yields `(id, copies)` for each image that has copies or other
    shots in the other collection, in the order of the ids. Warns at the end if copies may be missing.
    """

    checked: int = 0
    """Images that were looked for so far."""
    skipped: int = 0
    """How many of them could not be compared fully, for example because either collection has no thumbnails."""

    def __init__(self, connection: Connection, collection: str, reference: str) -> None:
        self._connection, self._collection, self._reference = connection, collection, reference

    def __repr__(self) -> str:
        return f"<copies of {self._collection} in {self._reference}: {self.checked:,} checked, {self.skipped:,} skipped>"

    def __iter__(self) -> Iterator[tuple[str, list[Duplicate]]]:
        request = pb.CompareCollectionsRequest(collection=self._collection, reference=self._reference, page_size=_PAGE_SIZE)
        self.checked = self.skipped = 0
        while True:
            response = self._connection.call(
                "DuplicateService/CompareCollections", request, pb.CompareCollectionsResponse
            )
            self.checked, self.skipped = self.checked + response.checked_count, self.skipped + response.skipped_count
            for image in response.images:
                yield image.id, [Duplicate._from_proto(copy) for copy in image.duplicates]
            if not response.next_page_token:
                break
            request.page_token = response.next_page_token
        if self.skipped:
            counts = f"{self.skipped:,} of {self.checked:,} images could not be compared fully"
            warnings.warn(f"{counts}, so copies may be missing: {_INCOMPLETE_CAUSES}", stacklevel=2)
