# Generated from omma/aio/_collection.py by `generate`. Do not edit.
"""Stores, searches, reads and deletes the images of a collection."""

from __future__ import annotations

import builtins
import warnings
from collections.abc import Iterator, Callable, Iterable, Mapping
from typing import Any

from omma import _filters, _ingest, _queries
from omma._filters import Where
from omma._pictures import Picture, new_image
from omma._proto import api_pb2 as pb
from omma._queries import Models, Order, Part, Query
from omma._settings import new_request_id
from omma._sources import Source
from omma._values import check_ids, check_number, check_text
from omma._sync._batches import answers
from omma._sync._calls import warn_about_unknown
from omma._sync._models import CollectionModels
from omma.errors import NotFoundError, invalid_argument
from omma.results import CollectionInfo, Effect, Facet, Hits, Image, Images, Report, unknown_words_message

# Images per call. Each may have 64 KiB of attributes, and all must fit into one message.
_PAGE_SIZE = 250
_MAX_DELETED_IDS = _MAX_PAGE_SIZE = 1000


class Collection(CollectionModels):
    """A named set of images. `Client.collection` returns one.

    A `Picture` can be a path, the bytes of a picture file, an open file, a Pillow image, or an array of shape (height,
    width, 3). A list or a one-dimensional array of floats is an embedding.

    `where` is a filter on attributes, such as `price < 10 and colour = 'red'`, or a dict: `{"colour": "red"}`. See `Where`.

    `CollectionModels` has the methods that add and drop models.
    """

    def __repr__(self) -> str:
        return f"<collection {self.name} at {self._connection.settings.target}>"

    def info(self) -> CollectionInfo:
        """Returns the properties and the number of images. Raises NotFoundError if the collection does not exist."""
        request = pb.GetCollectionRequest(name=self.name)
        response = self._connection.call("CollectionService/GetCollection", request, pb.GetCollectionResponse)
        return CollectionInfo._from_proto(response.collection)

    def update(
        self,
        *,
        expiry_attribute: str | None = None,
        picture_url: str | None = None,
        default_model: str | None = None,
        keep_places: bool = False,
    ) -> CollectionInfo:
        """Changes settings of the collection: see `Client.collection`. None leaves a setting as it is, and an empty text
        removes it. `default_model` is the one that searches use unless they name others. `keep_places` cannot be undone.
        """
        request = pb.UpdateCollectionRequest(
            name=self.name, expiry_attribute=expiry_attribute, picture_url=picture_url, default_vector=default_model
        )
        request.request_id, request.keep_places = new_request_id(), keep_places
        response = self._connection.call("CollectionService/UpdateCollection", request, pb.UpdateCollectionResponse)
        return CollectionInfo._from_proto(response.collection)

    def put(
        self, id: str, picture: Picture | None, attributes: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Effect:
        """Stores an image, and replaces a stored image with the same id. When this returns, the image is durable, and
        searches find it.

        - `id`: 1 to 256 bytes of UTF-8 without control characters.
        - `attributes`: up to 64 texts, numbers, booleans, times, or lists of texts, as a dict or as keyword arguments. Times
          without a time zone are in UTC. None is skipped.
        - `embeddings={"mine": [0.1, …]}`: those of models that you run yourself. With them, `picture` may be None.

        Returns `created`, `replaced` or `unchanged`. Raises InvalidArgumentError if the picture cannot be decoded.
        """
        # Reading and encoding a picture would hold up other tasks.
        return self._put(new_image(id, picture, attributes, more))

    def put_if(
        self,
        stored: Image | None,
        id: str,
        picture: Picture | None,
        attributes: Mapping[str, Any] | None = None,
        /,
        **more: Any,
    ) -> Effect:
        """Like `put`, but undoes no change of another client. `stored` is the image as it was read, or None if there must be
        none with this id. Raises PreconditionError with the reason `IMAGE_CHANGED` otherwise: read the image again.
        """
        image = new_image(id, picture, attributes, more)
        image.if_match, image.if_absent = stored.etag if stored else "", not stored
        return self._put(image)

    def ingest(
        self,
        source: Source,
        *,
        prefix: str = "",
        attributes: Callable[[str], Mapping[str, Any]] | None = None,
        replace: bool = False,
        replace_attributes: bool = False,
        reencode: bool = False,
        progress: bool | None = None,
    ) -> Report:
        """Stores many images.

        - `source`: a folder, a DataFrame, a Hugging Face dataset, or an iterable of `(id, picture)` or `(id, picture,
          attributes)`. See `Source`.
        - `prefix`: prepended to each id, such as `camera-b/`.
        - `attributes`: a function that returns more attributes for an id.
        - `replace`: let the files of a folder replace other pictures with their ids: edited files, or those of another
          folder. By default such a file fails with `ID_CONFLICT`. Ids from tables and iterables always replace.
        - `replace_attributes`: replace the attributes of stored images. By default, new attributes are added to them.
        - `reencode`: encode stored pictures again, after an update of Omma that reads some files better. Searches and
          writes go on. Pictures whose embedding changes count as replaced.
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
            prefix=prefix,
            attributes=attributes,
            replace=replace,
            replace_attributes=replace_attributes,
            reencode=reencode,
            progress=progress,
        )
        try:
            return ingest.run()
        finally:
            ingest.stop()

    def search(
        self,
        picture: Picture | None = None,
        /,
        *,
        like: str | None = None,
        text: str | None = None,
        embedding: Any = None,
        more: Iterable[str] = (),
        less: Iterable[str] = (),
        parts: Iterable[Part | Mapping[str, Any]] = (),
        model: Models | None = None,
        k: int = 10,
        where: Where | None = None,
        min_score: float | None = None,
        min_relevance: float | None = None,
        group_by: str | None = None,
        group_size: int = 1,
        accuracy: float | None = None,
        partial: bool = False,
    ) -> Hits:
        """Returns the `k` most similar images that satisfy the filter, best first.

        The query can combine up to 16 parts:

        - `picture`: a picture or an embedding;
        - `like`: the id of a stored image, which is not returned itself;
        - `text`: words, such as `a red bicycle`;
        - `embedding`: an embedding;
        - `more`, `less`: ids of stored images that the hits should be similar to, or not. `less` has half the weight;
        - `parts`: any of these with weights, such as `[{"like": "a.jpg"}, {"text": "snow", "weight": -0.5}]`.

        Options:

        - `model`: such as `"siglip2"`, or `{"siglip2": 1, "dinov2-small": 0.5}` for one ranking by several. Default: the
          collection's default model; for words one that takes words; for an embedding the one it was created with.
        - `k`: 1 to 1000.
        - `where`: a filter. See `Collection`.
        - `min_score`: the lowest score to return, from -1 to 1.
        - `min_relevance`: the lowest relevance to return, from 0 to 1. With 0.5, only images that really match remain.
        - `group_by`: an attribute. At most `group_size` hits are returned for each of its values, such as one per product.
        - `accuracy`: how thoroughly to search, 0.1 to 100 times as much as usual. 2 finds more of the most similar images,
          and takes up to twice the time.
        - `partial`: accept an answer without some shard groups. `Hits.complete` tells whether all answered.

        Raises NotFoundError if a stored image or the collection does not exist, and PreconditionError if the model does not
        support text, or is not calibrated for `min_relevance`.
        """
        target = {"picture": picture, "like": like, "text": text, "embedding": embedding, "more": more, "less": less}
        options = {"parts": parts, "model": model, "k": k, "where": where, "accuracy": accuracy}
        least = {"min_score": min_score, "min_relevance": min_relevance}
        grouping = {"group_by": group_by, "group_size": group_size}
        # Reading and encoding a picture would hold up other tasks.
        query = _queries.create_query(target | options | least | grouping)
        request = pb.SearchRequest(
            collection=self.name, query=query, allow_partial=partial, include_attributes=True, **self._read_options()
        )
        response = self._connection.call("SearchService/Search", request, pb.SearchResponse)
        warn_about_unknown(response.unknown_attributes)
        if group_by and not any(group_by in hit.attributes for hit in response.hits):
            self._check_exists(group_by)
        if response.unknown_words:
            warnings.warn(unknown_words_message(response.unknown_words), stacklevel=2)
        return Hits._from_proto(response, self._thumbnails)

    def search_many(
        self,
        queries: Iterable[Query | Mapping[str, Any]],
        *,
        model: Models | None = None,
        k: int = 10,
        where: Where | None = None,
        min_score: float | None = None,
        min_relevance: float | None = None,
        partial: bool = False,
    ) -> builtins.list[Hits]:
        """Answers many queries, such as `[{"like": "a.jpg"}, {"text": "snow", "k": 3}]`, and returns the hits of each in the
        same order. This is faster than single searches. Raises the error of the first query that fails.

        A query can have all options of `search`. Those that are passed here apply to queries without their own.
        """
        defaults = {"model": model, "k": k, "where": where, "min_score": min_score, "min_relevance": min_relevance}
        all_queries = (_queries.create_query(query, defaults) for query in queries)
        options = {"allow_partial": partial, "include_attributes": True, **self._read_options()}
        request = pb.BatchSearchRequest(collection=self.name, **options)
        results: builtins.list[Hits] = []
        unknown: builtins.set[str] = set()
        for _, response in answers(self._connection, request, all_queries):
            results.append(Hits._from_proto(response, self._thumbnails))
            unknown.update(response.unknown_attributes)
        warn_about_unknown(unknown)
        if words := dict.fromkeys(word for hits in results for word in hits.unknown_words):
            warnings.warn(unknown_words_message(words), stacklevel=2)
        return results

    def get(self, id: str, *, embedding: bool = False, thumbnail: bool = False) -> Image:
        """Returns an image, on request with its embedding and thumbnail. Raises NotFoundError if it does not exist."""
        fields = {"include_embedding": embedding, "include_thumbnail": thumbnail, **self._read_options()}
        request = pb.GetImageRequest(collection=self.name, id=check_text("the id", id), **fields)
        response = self._connection.call("ImageService/GetImage", request, pb.GetImageResponse)
        return Image._from_proto(response.image)

    def get_many(self, ids: Iterable[str], *, embedding: bool = False, thumbnail: bool = False) -> Images:
        """Returns the images that exist, in the order of `ids`. There is no limit on the number of ids."""
        all_ids, images = check_ids(ids), Images(thumbnails=self._thumbnails)
        for begin in range(0, len(all_ids), _PAGE_SIZE):
            request = pb.BatchGetImagesRequest(
                collection=self.name,
                ids=all_ids[begin : begin + _PAGE_SIZE],
                include_embedding=embedding,
                include_thumbnail=thumbnail,
                **self._read_options(),
            )
            response = self._connection.call("ImageService/BatchGetImages", request, pb.BatchGetImagesResponse)
            images.extend(Image._from_proto(image) for image in response.images)
        return images

    def thumbnail(self, id: str) -> bytes:
        """Returns the thumbnail of a picture: a JPEG whose shorter side has at most 512 pixels. Raises NotFoundError if it
        has none.
        """
        thumbnail = (self.get(id, thumbnail=True)).thumbnail
        if thumbnail is None:
            message = f"the image {id} has no thumbnail: it is an embedding, or the collection does not keep thumbnails"
            raise NotFoundError(message, code="NOT_FOUND", advice="use the original picture")
        return thumbnail

    def list(
        self,
        where: Where | None = None,
        *,
        prefix: str = "",
        order_by: str | None = None,
        order: Order | None = None,
        embedding: bool = False,
        thumbnail: bool = False,
    ) -> Iterator[Image]:
        """Yields all images that satisfy the filter, and loads them page by page.

        - `prefix`: only images whose id begins with it.
        - `order_by`: an attribute with numbers or times; `-price` for descending order. Images without it are skipped.
          Default: by id.
        - `order`: `newest` or `oldest` first, by the time when images were first stored.
        """
        next_page = ""
        while True:
            images = self.page(
                where,
                size=_PAGE_SIZE,
                after=next_page,
                prefix=prefix,
                order_by=order_by,
                order=order,
                embedding=embedding,
                thumbnail=thumbnail,
            )
            for image in images:
                yield image
            if not (next_page := images.next_page):
                return

    def page(
        self,
        where: Where | None = None,
        *,
        size: int = 50,
        after: str = "",
        prefix: str = "",
        order_by: str | None = None,
        order: Order | None = None,
        embedding: bool = False,
        thumbnail: bool = False,
    ) -> Images:
        """Returns one page of `list`, for example for a web page.

        - `size`: the most images to return, 1 to 1000.
        - `after`: `Images.next_page` of the previous page. The other arguments must be the same.
        """
        request = pb.ListImagesRequest(
            collection=self.name,
            filter=_filters.to_filter(where),
            id_prefix=prefix,
            order=_queries.image_order(order_by, order),
            page_size=check_number("size", size, _MAX_PAGE_SIZE),
            page_token=after,
            include_embedding=embedding,
            include_thumbnail=thumbnail,
            **self._read_options(),
        )
        response = self._connection.call("ImageService/ListImages", request, pb.ListImagesResponse)
        # `count` warns of misspelled attributes in the filter.
        if not (response.images or after) and (where or order_by) and self.count(where) and order_by and not prefix:
            warnings.warn(f"no image has a number or time {request.order.attribute!r} to order by", stacklevel=2)
        images = Images((Image._from_proto(image) for image in response.images), self._thumbnails)
        images.next_page = response.next_page_token
        return images

    def count(self, where: Where | None = None) -> int:
        """Returns the number of images that satisfy the filter, or of all images."""
        counts = self._count(_filters.to_filter(where))
        warn_about_unknown(counts.unknown_attributes)
        return counts.image_count

    def facet(self, attribute: str, *, where: Where | None = None, limit: int = 100) -> Facet:
        """Counts the values of an attribute. Returns pairs such as `[("red", 12), ("blue", 3)]`, the most frequent value
        first.

        - `limit`: the most values to return, 1 to 1000.

        Each text of a list counts as a value.
        """
        counts = self._count(_filters.to_filter(where), attributes=[attribute], max_values=limit)
        facet = Facet._from_proto(counts.attributes[0])
        if not facet:
            self._check_exists(attribute)
        return facet

    def delete(self, *ids: str | Iterable[str], where: Where | None = None) -> int:
        """Deletes images by id, or all that satisfy a filter. Returns the number of deleted images.

        - `ids`: ids, or lists of them.

        Raises InvalidArgumentError if the filter matches all images, because a misspelled attribute may be the reason. To
        delete all images, delete the collection.
        """
        if (where is None) == (not ids):
            raise invalid_argument("pass either ids or where=")
        if where is not None:
            return self._delete_matching(where)
        all_ids = [id for some in ids for id in ([some] if isinstance(some, str) else check_ids(some))]
        # All calls are about the collection of the first one, even if its alias is switched.
        deleted = uid = 0
        for begin in range(0, len(all_ids), _MAX_DELETED_IDS):
            batch = all_ids[begin : begin + _MAX_DELETED_IDS]
            request = pb.DeleteImagesRequest(
                collection=self.name, collection_uid=uid, ids=batch, request_id=new_request_id()
            )
            response = self._connection.call("ImageService/DeleteImages", request, pb.DeleteImagesResponse)
            self._connection.session.record(response.session_token)
            deleted, uid = deleted + response.deleted_count, response.collection_uid
        return deleted

    def delete_if(self, stored: Image) -> bool:
        """Deletes an image, unless another client has changed or deleted it since it was read. Returns whether it did."""
        request = pb.DeleteImagesRequest(
            collection=self.name, ids=[stored.id], if_match={stored.id: stored.etag}, request_id=new_request_id()
        )
        response = self._connection.call("ImageService/DeleteImages", request, pb.DeleteImagesResponse)
        self._connection.session.record(response.session_token)
        return response.deleted_count > 0
