"""Stores and deletes the images of a collection."""

from __future__ import annotations

from asyncio import to_thread
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Literal, overload

from omma import _ingest
from omma._boxes import boxes_in
from omma._filters import Filter
from omma._pictures import Picture, new_image
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma._sources import Source
from omma._values import flatten_ids
from omma.aio._calls import CollectionCalls
from omma.errors import invalid_argument
from omma.results import Effect, Image, WriteResult, Report

_MAX_DELETED_IDS = 1000


def _as_row(embeddings: Mapping[str, Any] | None, boxes: Iterable[Any] | None) -> dict[str, Any]:
    """Returns these options of a put in the form that a row of `ingest` has them.

    Raises InvalidArgumentError for a value that such a row would store as an attribute.
    """
    row = {"embeddings": embeddings or None, "boxes": boxes}
    if embeddings is not None and not isinstance(embeddings, Mapping):
        raise invalid_argument('embeddings= must be a dict of embeddings by field name, such as {"mine": [0.1, 0.2]}')
    if boxes is not None and boxes_in(row) is None:
        raise invalid_argument("boxes= must be a list of rectangles, such as [(0.1, 0.2, 0.3, 0.4)]")
    return row


class CollectionWrites(CollectionCalls):
    """The methods of a `Collection` that store and delete images."""

    @overload
    async def put(
        self,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        embeddings: Mapping[str, Any] | None = None,
        boxes: Iterable[Any] | None = None,
        drop_content: bool = False,
        find_duplicates: Literal[True],
    ) -> WriteResult: ...
    @overload
    async def put(
        self,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        embeddings: Mapping[str, Any] | None = None,
        boxes: Iterable[Any] | None = None,
        drop_content: bool = False,
        find_duplicates: Literal[False] = False,
    ) -> Effect: ...
    @overload
    async def put(
        self,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        embeddings: Mapping[str, Any] | None = None,
        boxes: Iterable[Any] | None = None,
        drop_content: bool = False,
        find_duplicates: bool,
    ) -> Effect | WriteResult: ...
    async def put(
        self,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        embeddings: Mapping[str, Any] | None = None,
        boxes: Iterable[Any] | None = None,
        drop_content: bool = False,
        find_duplicates: bool = False,
    ) -> Effect | WriteResult:
        """Stores an image, and replaces a stored image with the same id. When this returns, the image is durable, and
        searches find it.

        - `id`: 1 to 256 bytes of UTF-8 without control characters.
        - `attributes`: a dict of up to 64 strings, numbers, booleans, times, or lists of strings. Times without a time zone
          are in UTC. None is skipped. Keyword arguments are always options, never attributes.
        - `embeddings={"mine": [0.1, …]}`: those of models that you run yourself. With them, `picture` may be None.
        - `boxes=[(left, top, width, height), …]`: up to 16 things in the picture, in fractions from 0 to 1. They are its
          regions in place of a grid, and stay while the picture does. The collection must have regions.
        - `find_duplicates`: also ask whether the picture is here already. It is stored either way.
        - `drop_content`: let an embedding replace an image that was stored as a picture, and so lose its thumbnail. To
          change only attributes, use `update_attributes`.

        Returns `created`, `replaced` or `unchanged`; with `find_duplicates`, a `WriteResult` with that and the copies. Raises
        InvalidArgumentError if the picture cannot be decoded. Warns if the replaced image had values that are lost.
        """
        # Reading and encoding a picture would hold up other tasks.
        image = await to_thread(new_image, id, picture, attributes, _as_row(embeddings, boxes))
        image.find_duplicates, image.drop_content = find_duplicates, drop_content and not image.picture
        result = await self._put(image)
        return result if find_duplicates else result.effect

    async def put_if(
        self,
        stored: Image | None,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        *,
        embeddings: Mapping[str, Any] | None = None,
        boxes: Iterable[Any] | None = None,
        drop_content: bool = False,
    ) -> Effect:
        """Like `put`, but undoes no change of another client. `stored` is the image as it was read, or None if there must be
        none with this id. Raises PreconditionError with the reason `IMAGE_CHANGED` otherwise: read the image again.
        """
        image = await to_thread(new_image, id, picture, attributes, _as_row(embeddings, boxes))
        image.if_match, image.if_absent = stored.etag if stored else "", not stored
        image.drop_content = drop_content and not image.picture
        return (await self._put(image)).effect

    async def ingest(
        self,
        source: Source,
        *,
        ids: Iterable[str | int] | None = None,
        prefix: str = "",
        attributes: Callable[[str], Mapping[str, Any]] | None = None,
        replace: bool = False,
        replace_attributes: bool = False,
        drop_content: bool = False,
        reencode: bool = False,
        find_duplicates: bool = False,
        progress: bool | None = None,
    ) -> Report:
        """Stores many images.

        - `source`: a folder, a matrix, a DataFrame, a Hugging Face dataset, Parquet files, or an iterable of
          `(id, picture)` or `(id, picture, attributes)`. See `Source`.
        - `ids`: those of the rows of a matrix. Default: their numbers.
        - `prefix`: prepended to each id, such as `camera-b/`.
        - `attributes`: a function that returns more attributes for an id.
        - `replace`: let the files of a folder replace other pictures with their ids: edited files, or those of another
          folder. By default such a file fails with `ID_CONFLICT`. Ids from tables and iterables always replace.
        - `replace_attributes`: replace the attributes of stored images. By default, new attributes are added to them.
        - `drop_content`: as for `put`.
        - `reencode`: encode stored pictures again, after an update of Omma that reads some files better. Searches and
          writes go on. Pictures whose embedding changes count as replaced.
        - `find_duplicates`: ask of each image that is sent whether its picture is here already: see `Report.duplicates`. It
          is stored either way. Images of one ingest may miss each other: `duplicates.find` finds those, too.
        - `progress`: whether to show progress. Default: at a terminal and in notebooks.

        Memory stays constant. A picture that cannot be stored is listed in the report; the ingest continues. It also
        continues after the server restarts. Run it again at any time: images that are already stored are skipped, unless a
        new model needs their pictures.

        Raises errors that concern all images, such as a full disk.
        """
        ingest = _ingest.Ingest(
            self._connection.settings,
            self._connection.session,
            self.name,
            source,
            ids=ids,
            prefix=prefix,
            attributes=attributes,
            replace=replace,
            replace_attributes=replace_attributes,
            drop_content=drop_content,
            reencode=reencode,
            find_duplicates=find_duplicates,
            progress=progress,
        )
        try:
            return await to_thread(ingest.run)
        finally:
            ingest.stop()

    async def delete(self, *ids: str | Iterable[str], filter: Filter | None = None) -> int:
        """Deletes images by id, or all that satisfy a filter. Returns the number of deleted images.

        - `ids`: ids, or lists of them.

        Raises InvalidArgumentError if the filter matches all images, because a misspelled attribute may be the reason. To
        delete all images, delete the collection.
        """
        if (filter is None) == (not ids):
            raise invalid_argument("pass either ids or filter=")
        if filter is not None:
            return await self._delete_matching(filter)
        all_ids = flatten_ids(ids)
        # All calls are about the collection of the first one, even if its alias is switched.
        deleted = uid = 0
        for begin in range(0, len(all_ids), _MAX_DELETED_IDS):
            batch = all_ids[begin : begin + _MAX_DELETED_IDS]
            request = pb.DeleteImagesRequest(
                collection=self.name, collection_uid=uid, ids=batch, request_id=new_request_id()
            )
            response = await self._connection.call("ImageService/DeleteImages", request, pb.DeleteImagesResponse)
            self._connection.session.record(response.session_token)
            deleted, uid = deleted + response.deleted_count, response.collection_uid
        return deleted

    async def delete_if(self, stored: Image) -> bool:
        """Deletes an image, unless another client has changed or deleted it since it was read. Returns whether it did."""
        request = pb.DeleteImagesRequest(
            collection=self.name, ids=[stored.id], if_match={stored.id: stored.etag}, request_id=new_request_id()
        )
        response = await self._connection.call("ImageService/DeleteImages", request, pb.DeleteImagesResponse)
        self._connection.session.record(response.session_token)
        return response.deleted_count > 0
