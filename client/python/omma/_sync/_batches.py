# Generated from omma/aio/_batches.py by `generate`. Do not edit.
"""Reads that may need several requests, because responses are limited to 4 MiB or because part of a batch fails."""

from __future__ import annotations

from collections.abc import Iterator, Iterable
from typing import Any, TypeVar

from omma import _queries
from omma._proto import api_pb2 as pb
from omma._settings import RetryState, retry_delay
from omma._sync._connection import Connection
from omma.errors import OmmaError, from_status

_Hits = TypeVar("_Hits", pb.SearchResponse, pb.RecommendResponse)


def fetch_full_page(
    connection: Connection, request: pb.SearchRequest | pb.RecommendRequest, response_type: type[_Hits]
) -> _Hits:
    """Returns all `k` hits, even if they span several responses. Modifies `request`."""
    # `query` is the message that holds `k`. A RecommendRequest has that field at its top level.
    method, query = ("Search", request.query) if isinstance(request, pb.SearchRequest) else ("Recommend", request)
    merged = part = connection.call(f"SearchService/{method}", request, response_type)
    while part.truncated and 0 < len(part.hits) < query.k:
        query.k = query.k - len(part.hits)
        request.page_token = part.next_page_token
        part = connection.call(f"SearchService/{method}", request, response_type)
        merged.hits.extend(part.hits)
        merged.next_page_token = part.next_page_token
        if isinstance(part, pb.SearchResponse) and part.coverage.successful_groups < part.coverage.total_groups:
            # Some shard groups did not answer this request, so the merged response must report that it is partial.
            merged.coverage.CopyFrom(part.coverage)
    return merged


def fetch_images(
    connection: Connection, request: pb.BatchGetImagesRequest, retries: int | None = None
) -> list[pb.Image]:
    """Returns the requested images that exist, even if they span several responses. Modifies `request`."""
    images: list[pb.Image] = []
    while request.ids:
        part = connection.call("ImageService/BatchGetImages", request, pb.BatchGetImagesResponse, retries=retries)
        images += part.images
        request.ids[:] = part.remaining_ids
    return images


def search_in_batches(
    connection: Connection, request: pb.BatchSearchRequest, queries: Iterable[pb.Query]
) -> Iterator[tuple[pb.Query, pb.SearchResponse]]:
    """Yields each query with its response, in order. `request` provides the shared options. Raises the first error."""
    batches = _queries.split_into_batches(queries)
    query_index = 0
    # Reading and encoding images would block the event loop.
    while batch := next(batches, None):
        for query, result in zip(batch, send_batch(connection, request, batch), strict=True):
            error = from_status(result.error)
            if error and error.reason == "MESSAGE_TOO_LARGE":
                # The hits do not fit into a batch response, so repeat this query on its own.
                options = {field.name: value for field, value in request.ListFields() if field.name != "queries"}
                single_request = pb.SearchRequest(query=query, **options)
                result.response.CopyFrom(fetch_full_page(connection, single_request, pb.SearchResponse))
            elif error:
                error.add_note(f"Query {query_index} failed.")
                raise error

            yield query, result.response
            query_index += 1


def send_batch(
    connection: Connection, request: pb.BatchSearchRequest | pb.EmbedRequest, batch: list[Any]
) -> list[Any]:
    """Sends a batch of queries or embedding inputs, retries the items with transient errors, and returns all results.

    An EmbedRequest is updated with the field that the server chose, so that later requests use the same field.
    """
    results: list[Any] = [None] * len(batch)
    pending = [*range(len(batch))]
    retry_state = RetryState(connection.settings, connection.settings.retries)
    while True:
        items = request.inputs if isinstance(request, pb.EmbedRequest) else request.queries
        del items[:]
        items.extend(batch[index] for index in pending)
        response: pb.EmbedResponse | pb.BatchSearchResponse
        if isinstance(request, pb.EmbedRequest):
            response = connection.call("SearchService/Embed", request, pb.EmbedResponse)
            request.field = response.field
        else:
            response = connection.call("SearchService/BatchSearch", request, pb.BatchSearchResponse)

        for index, result in zip(pending, response.results, strict=True):
            results[index] = result

        errors = {index: from_status(results[index].error) for index in pending}
        failed = [index for index, error in errors.items() if error and retry_delay(error) is not None]
        error = errors[failed[0]] if failed else None
        if not error:
            return results
        if len(failed) < len(pending):
            # Some items succeeded, so reset the deadline and the retry budget.
            retry_state = RetryState(connection.settings, connection.settings.retries)

        pending = failed
        try:
            delay = retry_state.next_delay(error)
        except OmmaError:
            # The retries are exhausted. The failed items keep their errors in `results`.
            return results
        connection.pause(delay)
