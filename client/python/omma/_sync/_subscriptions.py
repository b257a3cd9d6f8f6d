# Generated from omma/aio/_subscriptions.py by `generate`. Do not edit.
"""Stores queries, and reads the events of new images that match them."""

from __future__ import annotations

import builtins
import warnings
from collections.abc import Iterator, Callable, Iterable
from datetime import timedelta

from omma._boxes import box_to_proto
from omma._filters import Filter, to_filter
from omma._images import ImageInput, to_bytes_or_embedding
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma._values import check_string, duration_to_proto
from omma._sync._connection import Connection
from omma.errors import invalid_argument
from omma.results import Event, Subscription

_LONG_POLL_SECONDS = 15


class Subscriptions:
    """The stored queries of a collection, available as `Collection.subscriptions`. A collection can have up to 1000.

    Each write that creates or changes a matching image emits exactly one event.
    """

    def __init__(self, connection: Connection, collection: str) -> None:
        self._connection = connection
        self._collection = collection

    def create(
        self,
        name: str,
        image: ImageInput | None = None,
        /,
        *,
        image_id: str = "",
        text: str = "",
        box: Iterable[float] | None = None,
        field: str = "",
        filter: Filter | None = None,
        min_score: float | None = None,
        min_relevance: float | None = None,
        retention: timedelta = timedelta(days=7),
        appearance_gap: timedelta | None = None,
        report_removals: bool = False,
        once_per_file: bool = False,
    ) -> Subscription:
        """Subscribes to new images that match one of `image` (or an embedding), `image_id` and `text`.

        See `search` for the options. The default threshold is a relevance of 0.5. With only a `filter`, every image
        that matches the filter emits an event.

        - `name`: follows the same rules as a collection name. Raises AlreadyExistsError if it is taken.
        - `retention`: how long events are kept, from a second to 90 days.
        - `appearance_gap`: emit one event for each appearance in a video or camera stream, not for each frame. Matching
          frames belong to one appearance if they are consecutive, or at most this far apart.
        - `report_removals`: make it a change feed, which also emits an event when a matching image is deleted, expires
          or stops matching. See `Event.kind`. Without a query or a filter, all images match.
        - `once_per_file`: emit one event for each matching file, even if it is a video or document, and none if it is
          updated or renamed.
        """
        if not isinstance(retention, timedelta):
            raise invalid_argument(f"retention= must be a timedelta, not {retention!r:.60}")

        request = pb.CreateSubscriptionRequest(
            collection=self._collection,
            subscription=check_string("the name", name),
            text=check_string("text=", text),
            image_id=check_string("image_id=", image_id),
            box=None if box is None else box_to_proto(box),
            field=check_string("field=", field),
            filter=to_filter(filter),
            min_score=min_score,
            min_relevance=min_relevance,
            appearance_gap=duration_to_proto("appearance_gap=", appearance_gap),
            report_removals=report_removals,
            once_per_file=once_per_file,
            request_id=new_request_id(),
        )
        request.retention.FromTimedelta(retention)
        if image is not None:
            # Reading and encoding an image would block the event loop.
            if isinstance(content := to_bytes_or_embedding(image), bytes):
                request.image = content
            else:
                request.embedding.CopyFrom(content)

        response = self._connection.call(
            "SubscriptionService/CreateSubscription", request, pb.CreateSubscriptionResponse
        )
        return Subscription._from_proto(response.subscription)

    def list(self) -> builtins.list[Subscription]:
        """Returns all subscriptions, oldest first."""
        request = pb.ListSubscriptionsRequest(collection=self._collection)
        subscriptions: builtins.list[Subscription] = []
        while True:
            page = self._connection.call(
                "SubscriptionService/ListSubscriptions", request, pb.ListSubscriptionsResponse
            )
            subscriptions += map(Subscription._from_proto, page.subscriptions)
            if not page.next_page_token:
                return subscriptions
            request.page_token = page.next_page_token

    def delete(self, name: str) -> None:
        """Deletes a subscription and its events. Raises NotFoundError if it does not exist."""
        request = pb.DeleteSubscriptionRequest(collection=self._collection, subscription=check_string("the name", name))
        request.request_id = new_request_id()
        self._connection.call("SubscriptionService/DeleteSubscription", request, pb.DeleteSubscriptionResponse)

    def latest_cursor(self, name: str) -> str:
        """Returns a cursor for `events` that skips all existing events. Get it before you list the images to cache."""
        request = pb.ListEventsRequest(collection=self._collection, subscription=check_string("the name", name))
        request.only_new = True
        page = self._connection.call("SubscriptionService/ListEvents", request, pb.ListEventsResponse)
        return page.cursor

    def events(
        self,
        name: str,
        cursor: str = "",
        *,
        only_new: bool = False,
        wait: bool = True,
        attributes: bool = False,
        on_missed: Callable[[], object] | None = None,
    ) -> Iterator[Event]:
        """Yields the retained events of a subscription, and then waits for new events.

        - `cursor`: the `Event.cursor` of the last event that you processed. Default: start at the oldest retained
          event.
        - `only_new`: skip existing events. Only applies if there is no cursor.
        - `wait`: if False, stop after the existing events.
        - `attributes`: also read `Event.attributes`.
        - `on_missed`: called as soon as events after the cursor turn out to have expired, or to be lost. It may raise
          an exception, for example to reload a cache. By default, a warning is issued.

        The first event after such a gap has `Event.after_gap`.
        """
        request = pb.ListEventsRequest(collection=self._collection, subscription=check_string("the name", name))
        request.cursor = check_string("the cursor", cursor)
        request.only_new = only_new
        after_gap = False
        request.include_attributes = attributes
        request.wait.FromSeconds(_LONG_POLL_SECONDS if wait else 0)

        while True:
            page = self._connection.call("SubscriptionService/ListEvents", request, pb.ListEventsResponse)
            if page.missed:
                after_gap = True
                if on_missed is None:
                    warnings.warn(f"some events of {name!r} were missed: they have expired or are lost", stacklevel=2)
                else:
                    on_missed()
            for event in page.events:
                yield Event._from_proto(event, after_gap)
                after_gap = False

            if not (wait or page.events or page.has_more):
                return
            request.cursor = page.cursor
