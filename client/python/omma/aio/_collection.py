"""Searches and reads the images of a collection."""

from __future__ import annotations

import warnings
from asyncio import to_thread
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from omma import _filters, _queries
from omma._facets import Period, to_period
from omma._filters import Filter
from omma._pictures import Array, Picture, matrix_rows
from omma._proto import api_pb2 as pb
from omma._queries import Fields, Order, Query, Term
from omma._settings import new_request_id
from omma._values import check_ids, check_names, check_number, check_text
from omma.aio._attributes import CollectionAttributes
from omma.aio._batches import all_images, answers, whole_page
from omma.aio._calls import MAX_PAGE_SIZE, warn_about_filter
from omma.aio._duplicates import Duplicates
from omma.aio._exploring import CollectionExploring
from omma.aio._learning import CollectionLearning
from omma.aio._matrices import CollectionMatrices
from omma.aio._subscriptions import Subscriptions
from omma.aio._writes import CollectionWrites
from omma.errors import NotFoundError
from omma.results import Answers, CollectionInfo, Facet, Hits, Image, Images, unknown_words_message

if TYPE_CHECKING:
    import pandas

# Images per call.
_PAGE_SIZE = 250


class Collection(CollectionWrites, CollectionAttributes, CollectionExploring, CollectionLearning, CollectionMatrices):
    """A named set of images. `Client.collection` returns one.

    A `Picture` can be a path, the bytes of a picture file, an open file, a Pillow image, or an array of shape (height,
    width, 3). A list or a one-dimensional array of floats is an embedding.

    `filter` is a filter on attributes, such as `price < 10 and color = 'red'`, or a dict: `{"color": "red"}`. See
    `Filter`.

    `CollectionWrites` has the methods that store and delete images, `CollectionAttributes` those that change attributes,
    `CollectionFields` those that add and drop models, regions and other fields, `CollectionLearning` has `learn`, `evaluate`
    and `recommend`, `CollectionMatrices` gives embeddings, and `CollectionExploring` tags, a map, and what is odd.
    """

    def __repr__(self) -> str:
        return f"<collection {self.name} at {self._connection.settings.target}>"

    def __len__(self) -> int:
        raise TypeError("len() cannot wait for the server: use count()")

    def __bool__(self) -> bool:
        # Otherwise `if photos:` would count the images.
        return True

    @property
    def duplicates(self) -> Duplicates:
        """Finds duplicates and copies, and stores decisions about them."""
        return Duplicates(self._connection, self.name)

    @property
    def subscriptions(self) -> Subscriptions:
        """Stores queries, and tells of each new image that matches one."""
        return Subscriptions(self._connection, self.name)

    async def info(self) -> CollectionInfo:
        """Returns the properties and the number of images. Raises NotFoundError if the collection does not exist."""
        return await self._info()

    async def update(
        self,
        *,
        expiry_attribute: str | None = None,
        image_url: str | None = None,
        default_field: str | None = None,
        keep_gps: bool = False,
        tenant: str | None = None,
        text_attributes: Iterable[str] | None = None,
        target_recall: float | None = None,
    ) -> CollectionInfo:
        """Changes settings of the collection: see `Client.collection`. None leaves a setting as it is, and an empty text
        removes it. `default_field` is the one that searches use unless they name others. `keep_gps` cannot be undone.
        """
        request = pb.UpdateCollectionRequest(
            collection=self.name,
            expiry_attribute=expiry_attribute,
            image_url=image_url,
            default_field=default_field,
            keep_gps=keep_gps,
            tenant=tenant,
            text_attributes=check_names("text_attributes=", text_attributes) if text_attributes else [],
            clear_text_attributes=text_attributes is not None,
            target_recall=target_recall,
            request_id=new_request_id(),
        )
        response = await self._connection.call("CollectionService/UpdateCollection", request, pb.UpdateCollectionResponse)
        return CollectionInfo._from_proto(response.collection)

    async def search(
        self,
        picture: Picture | None = None,
        /,
        *,
        image_id: str | None = None,
        text: str | None = None,
        embedding: Any = None,
        box: Iterable[float] | None = None,
        more: Iterable[str] = (),
        less: Iterable[str] = (),
        terms: Iterable[Term | Mapping[str, Any]] = (),
        fields: Fields | None = None,
        k: int = 10,
        filter: Filter | None = None,
        min_score: float | None = None,
        min_relevance: float | None = None,
        group_by: str | None = None,
        group_size: int = 1,
        collapse_duplicates: bool = False,
        diversity: float | None = None,
        include_hidden: bool = False,
        without_regions: bool = False,
        text_weight: float | None = None,
        parse_dates: bool = False,
        accuracy: float | None = None,
        allow_partial: bool = False,
        attributes: bool | Iterable[str] = True,
        thumbnail: bool = False,
        after: str = "",
    ) -> Hits:
        """Returns the `k` most similar images that satisfy the filter, best first.

        The query can combine up to 16 terms:

        - `picture`: a picture or an embedding;
        - `image_id`: the id of a stored image, which is not returned itself;
        - `text`: what the images show, have written in them or are called, such as `a red bicycle` or `IMG_0417`;
        - `embedding`: an embedding, also of the shape (1, n);
        - `more`, `less`: ids of stored images that the hits should be similar to, or not. `less` has half the weight;
        - `terms`: any of these with weights, such as `[{"image_id": "a.jpg"}, {"text": "snow", "weight": -0.5}]`.

        Options:

        - `box`: search for only this part of `picture` or `image_id`: (left, top, width, height) in fractions from 0 to 1,
          such as a `Hit.box`.
        - `fields`: such as `"siglip2"`, or `{"siglip2": 1, "dinov2-small": 0.5}` for one ranking by several. Default: the
          collection's default field; for words one that takes words; for an embedding the one it was created with.
        - `k`: 1 to 1000.
        - `filter`: a filter. See `Collection`.
        - `min_score`: the lowest score to return, from -1 to 1.
        - `min_relevance`: the lowest relevance to return, from 0 to 1. With 0.5, only images that really match remain.
        - `group_by`: an attribute. At most `group_size` hits are returned for each of its values, such as one per product.
        - `collapse_duplicates`: only the best hit of each group that `duplicates.find` has found. Not together with
          `group_by`.
        - `diversity`: prefer hits that differ from each other, 0 to 1. With 0.5, that counts as much as their scores.
        - `include_hidden`: also find images that `duplicates.hide` has hidden.
        - `without_regions`: compare only whole images, even if the collection has regions.
        - `text_weight`: how much it counts that an image's texts have the words, 0 to 100. Default: 1. See `Hit.matches`.
        - `parse_dates`: turn a date in `text`, such as `in March 2022`, into a filter on `taken`. See `Hits.date_filter`.
        - `accuracy`: how thoroughly to search, 0.1 to 100 times as much as usual. 2 finds more of the most similar images,
          and takes up to twice the time. 100 compares all images.
        - `allow_partial`: accept an answer without some shard groups. `Hits.complete` tells whether all answered.
        - `attributes`: the names of those that the hits bring, or False for none. `thumbnail`: they bring theirs.
        - `after`: `Hits.next_page` of the previous page of the same query. Pages reach 10,000 hits deep.

        Raises NotFoundError if a stored image or the collection does not exist, and PreconditionError if the model does not
        support text, or is not calibrated for `min_relevance`.
        """
        target = {"picture": picture, "image_id": image_id, "text": text, "embedding": embedding, "more": more, "less": less}
        options = {"terms": terms, "fields": fields, "k": k, "filter": filter, "accuracy": accuracy, "diversity": diversity}
        least = {"min_score": min_score, "min_relevance": min_relevance}
        words = {"text_weight": text_weight, "parse_dates": parse_dates}
        grouping = {
            "group_by": group_by,
            "group_size": group_size,
            "collapse_duplicates": collapse_duplicates,
            "include_hidden": include_hidden,
        }
        regions = {"box": box, "without_regions": without_regions}
        # Reading and encoding a picture would hold up other tasks.
        query = await to_thread(_queries.create_query, target | options | least | words | grouping | regions)
        contents = _queries.hit_contents(attributes, thumbnail) | self._read_options()
        request = pb.SearchRequest(
            collection=self.name, query=query, allow_partial=allow_partial, page_token=after, **contents
        )
        response = await whole_page(self._connection, request, pb.SearchResponse)
        warn_about_filter(response)
        if group_by and not any(group_by in hit.attributes for hit in response.hits):
            await self._check_exists(group_by)
        if response.unknown_words:
            warnings.warn(unknown_words_message(response.unknown_words), stacklevel=2)
        return Hits._from_proto(response, self._thumbnails)

    async def search_many(
        self,
        queries: Iterable[Query | Mapping[str, Any]] | Array,
        *,
        fields: Fields | None = None,
        k: int = 10,
        filter: Filter | None = None,
        min_score: float | None = None,
        min_relevance: float | None = None,
        without_regions: bool = False,
        allow_partial: bool = False,
        attributes: bool | Iterable[str] = True,
        thumbnail: bool = False,
    ) -> Answers:
        """Answers many queries, such as `[{"image_id": "a.jpg"}, {"text": "snow", "k": 3}]`, and returns the hits of each in
        the same order. This is faster than single searches. Raises the error of the first query that fails.

        A query can have all options of `search`. Those that are passed here apply to queries without their own.
        `queries` may also be a matrix with an embedding in each row.
        """
        defaults = {"fields": fields, "k": k, "filter": filter, "min_score": min_score, "min_relevance": min_relevance}
        defaults["without_regions"] = without_regions
        given: Any = queries if (matrix := matrix_rows(queries)) is None else ({"embedding": row} for row in matrix)
        all_queries = (_queries.create_query(query, defaults) for query in given)
        contents = _queries.hit_contents(attributes, thumbnail) | self._read_options()
        request = pb.BatchSearchRequest(collection=self.name, allow_partial=allow_partial, **contents)
        results, empty = Answers(), []
        async for _, response in answers(self._connection, request, all_queries):
            results.append(Hits._from_proto(response, self._thumbnails))
            if not response.hits:
                empty.append(response)
        warn_about_filter(*empty)
        if words := dict.fromkeys(word for hits in results for word in hits.unknown_words):
            warnings.warn(unknown_words_message(words), stacklevel=2)
        return results

    async def get(self, id: str, *, embeddings: bool = False, thumbnail: bool = False) -> Image:
        """Returns an image, on request with its embeddings and thumbnail. Raises NotFoundError if it does not exist."""
        fields = {"include_embeddings": embeddings, "include_thumbnail": thumbnail, **self._read_options()}
        request = pb.GetImageRequest(collection=self.name, id=check_text("the id", id), **fields)
        response = await self._connection.call("ImageService/GetImage", request, pb.GetImageResponse)
        return Image._from_proto(response.image)._fetching(self._thumbnails)

    async def get_many(self, ids: Iterable[str], *, embeddings: bool = False, thumbnail: bool = False) -> Images:
        """Returns the images that exist, in the order of `ids`. There is no limit on the number of ids."""
        all_ids, images = check_ids(ids), []
        for begin in range(0, len(all_ids), _PAGE_SIZE):
            request = pb.BatchGetImagesRequest(
                collection=self.name,
                ids=all_ids[begin : begin + _PAGE_SIZE],
                include_embeddings=embeddings,
                include_thumbnail=thumbnail,
                **self._read_options(),
            )
            images += await all_images(self._connection, request)
        return Images(map(Image._from_proto, images), self._thumbnails)

    async def thumbnail(self, id: str) -> bytes:
        """Returns the thumbnail of a picture: a JPEG whose shorter side has at most 512 pixels. Raises NotFoundError if it
        has none.
        """
        thumbnail = (await self.get(id, thumbnail=True)).thumbnail
        if thumbnail is None:
            message = f"the image {id} has no thumbnail: it is an embedding, or the collection does not keep thumbnails"
            raise NotFoundError(message, code="NOT_FOUND", advice="use the original picture")
        return thumbnail

    async def list(
        self,
        filter: Filter | None = None,
        *,
        prefix: str = "",
        order_by: str | None = None,
        order: Order | None = None,
        embeddings: bool = False,
        thumbnail: bool = False,
        page_size: int = _PAGE_SIZE,
    ) -> AsyncIterator[Image]:
        """Yields all images that satisfy the filter, and loads them page by page.

        - `prefix`: only images whose id begins with it.
        - `order_by`: an attribute with numbers or times; `-price` for descending order. Images without it are skipped.
          Default: by id.
        - `order`: `newest` or `oldest` first, by the time when images were first stored. `shuffled`: the first images are a
          random sample, and always the same one.
        - `page_size`: the most images per call, 1 to 1000.
        """
        next_page = ""
        while True:
            images = await self.page(
                filter,
                size=page_size,
                after=next_page,
                prefix=prefix,
                order_by=order_by,
                order=order,
                embeddings=embeddings,
                thumbnail=thumbnail,
            )
            for image in images:
                yield image
            if not (next_page := images.next_page):
                return

    async def page(
        self,
        filter: Filter | None = None,
        *,
        size: int = 50,
        after: str = "",
        prefix: str = "",
        order_by: str | None = None,
        order: Order | None = None,
        embeddings: bool = False,
        thumbnail: bool = False,
    ) -> Images:
        """Returns one page of `list`, for example for a web page.

        - `size`: the most images to return, 1 to 1000.
        - `after`: `Images.next_page` of the previous page. The other arguments must be the same.
        """
        request = pb.ListImagesRequest(
            collection=self.name,
            filter=_filters.to_filter(filter),
            id_prefix=prefix,
            order=_queries.image_order(order_by, order),
            page_size=check_number("size", size, MAX_PAGE_SIZE),
            page_token=after,
            include_embeddings=embeddings,
            include_thumbnail=thumbnail,
            **self._read_options(),
        )
        response = await self._connection.call("ImageService/ListImages", request, pb.ListImagesResponse)
        warn_about_filter(response)
        if (
            order_by
            and not (response.images or after or prefix)
            and (await self._count(_filters.to_filter(filter))).image_count
        ):
            warnings.warn(f"no image has a number or time {request.order.attribute!r} to order by", stacklevel=2)
        images = Images((Image._from_proto(image) for image in response.images), self._thumbnails)
        images.next_page = response.next_page_token
        return images

    async def to_pandas(
        self, filter: Filter | None = None, *, embeddings: bool = False, thumbnail: bool = False
    ) -> pandas.DataFrame:
        """Returns a row for each image that satisfies the filter. `Gallery.to_pandas` lists the columns."""
        images = Images([image async for image in self.list(filter, embeddings=embeddings, thumbnail=thumbnail)])
        return await to_thread(images.to_pandas)

    async def count(self, filter: Filter | None = None) -> int:
        """Returns the number of images that satisfy the filter, or of all images."""
        counts = await self._count(_filters.to_filter(filter))
        warn_about_filter(counts)
        return counts.image_count

    async def facet(
        self, attribute: str, *, filter: Filter | None = None, limit: int = 100, period: Period | None = None
    ) -> Facet:
        """Counts the values of an attribute. Returns pairs such as `[("red", 12), ("blue", 3)]`, the most frequent value
        first.

        - `limit`: the most values to return, 1 to 1000.
        - `period`: count each time as the beginning of its `day`, `month` or `year`, in UTC.

        Each text of a list counts as a value.
        """
        counts = await self._count(
            _filters.to_filter(filter), attributes=[attribute], max_values=limit, period=to_period(period)
        )
        facet = Facet._from_proto(counts.attributes[0])
        if not facet:
            await self._check_exists(attribute)
        return facet
