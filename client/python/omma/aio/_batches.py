"""Makes the reads that may take several calls: an answer has at most 4 MiB, and a part of a batch may fail alone."""

from __future__ import annotations

from asyncio import to_thread
from collections.abc import AsyncIterator, Iterable
from typing import Any, TypeVar

from omma import _queries
from omma._proto import api_pb2 as pb
from omma._settings import RetryState, retry_delay
from omma.aio._connection import Connection
from omma.errors import OmmaError, from_status

_Hits = TypeVar("_Hits", pb.SearchResponse, pb.RecommendResponse)


async def whole_page(connection: Connection, request: pb.SearchRequest | pb.RecommendRequest, kind: type[_Hits]) -> _Hits:
    """Returns all `k` hits, even if they do not fit into one answer. Changes the request."""
    method, query = ("Search", request.query) if isinstance(request, pb.SearchRequest) else ("Recommend", request)
    whole = part = await connection.call(f"SearchService/{method}", request, kind)
    while part.truncated and 0 < len(part.hits) < query.k:
        query.k, request.page_token = query.k - len(part.hits), part.next_page_token
        part = await connection.call(f"SearchService/{method}", request, kind)
        whole.hits.extend(part.hits)
        whole.next_page_token = part.next_page_token
        if isinstance(part, pb.SearchResponse) and part.coverage.successful_groups < part.coverage.total_groups:
            whole.coverage.CopyFrom(part.coverage)
    return whole


async def all_images(
    connection: Connection, request: pb.BatchGetImagesRequest, retries: int | None = None
) -> list[pb.Image]:
    """Returns the images that exist, even if they do not fit into one answer. Changes the request."""
    images: list[pb.Image] = []
    while request.ids:
        part = await connection.call("ImageService/BatchGetImages", request, pb.BatchGetImagesResponse, retries=retries)
        images += part.images
        request.ids[:] = part.remaining_ids
    return images


async def answers(
    connection: Connection, request: pb.BatchSearchRequest, queries: Iterable[pb.Query]
) -> AsyncIterator[tuple[pb.Query, pb.SearchResponse]]:
    """Yields each query with its answer, in their order. `request` has the options. Raises the first error."""
    batches, count = _queries.batches(queries), 0
    # Reading and encoding pictures would hold up other tasks.
    while batch := await to_thread(next, batches, None):
        for query, result in zip(batch, await settle(connection, request, batch), strict=True):
            error = from_status(result.error)
            if error and error.reason == "MESSAGE_TOO_LARGE":
                options = {field.name: value for field, value in request.ListFields() if field.name != "queries"}
                alone = pb.SearchRequest(query=query, **options)
                result.response.CopyFrom(await whole_page(connection, alone, pb.SearchResponse))
            elif error:
                error.add_note(f"Query {count} failed.")
                raise error
            yield query, result.response
            count += 1


async def settle(connection: Connection, request: pb.BatchSearchRequest | pb.EmbedRequest, batch: list[Any]) -> list[Any]:
    """Returns the results of a batch of queries or inputs. Those that the server had no time for are sent again. An
    EmbedRequest gets the name of the field, so that all further calls use the same.
    """
    results: list[Any] = [None] * len(batch)
    left, retry_state = [*range(len(batch))], RetryState(connection.settings, connection.settings.retries)
    while True:
        items = request.inputs if isinstance(request, pb.EmbedRequest) else request.queries
        del items[:]
        items.extend(batch[place] for place in left)
        response: pb.EmbedResponse | pb.BatchSearchResponse
        if isinstance(request, pb.EmbedRequest):
            response = await connection.call("SearchService/Embed", request, pb.EmbedResponse)
            request.field = response.field
        else:
            response = await connection.call("SearchService/BatchSearch", request, pb.BatchSearchResponse)
        for place, result in zip(left, response.results, strict=True):
            results[place] = result
        errors = {place: from_status(results[place].error) for place in left}
        failed = [place for place, error in errors.items() if error and retry_delay(error) is not None]
        error = errors[failed[0]] if failed else None
        if not error:
            return results
        if len(failed) < len(left):
            # The server makes progress, however long it takes for all.
            retry_state = RetryState(connection.settings, connection.settings.retries)
        left = failed
        try:
            delay = retry_state.next_delay(error)
        except OmmaError:
            return results
        await connection.pause(delay)
