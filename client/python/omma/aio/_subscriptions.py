"""Stores queries, and reads the events of new images that match them."""

from __future__ import annotations

import builtins
import warnings
from asyncio import to_thread
from collections.abc import AsyncIterator, Iterable
from datetime import timedelta

from omma._boxes import to_box
from omma._filters import Filter, to_filter
from omma._pictures import Picture, to_content
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id
from omma._values import check_text
from omma.aio._connection import Connection
from omma.errors import invalid_argument
from omma.results import Event, Subscription

# Most seconds that the server waits for an event before it answers without one.
_MAX_WAIT = 15


class Subscriptions:
    """The subscriptions of a collection, up to 1000: `Collection.subscriptions`. Each put or update that creates or
    changes a matching image makes exactly one event.
    """

    def __init__(self, connection: Connection, collection: str) -> None:
        self._connection, self._collection = connection, collection

    async def create(
        self,
        name: str,
        picture: Picture | None = None,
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
    ) -> Subscription:
        """Watches for one of `picture` (or an embedding), `image_id` and `text` from now on. The options are those of
        `search`. Without `min_score` and `min_relevance`, images that are really alike match: a relevance of 0.5. A
        `filter` alone watches for all images that satisfy it.

        - `name`: as that of a collection. Raises AlreadyExistsError if it is taken.
        - `retention`: how long events are kept, from a second to 90 days.
        """
        if not isinstance(retention, timedelta):
            raise invalid_argument(f"retention= must be a timedelta, not {retention!r:.60}")
        request = pb.CreateSubscriptionRequest(
            collection=self._collection,
            subscription=check_text("the name", name),
            text=check_text("text=", text),
            image_id=check_text("image_id=", image_id),
            box=None if box is None else to_box(box),
            field=check_text("field=", field),
            filter=to_filter(filter),
            min_score=min_score,
            min_relevance=min_relevance,
            request_id=new_request_id(),
        )
        request.retention.FromTimedelta(retention)
        if picture is not None:
            # Reading and encoding a picture would hold up other tasks.
            if isinstance(content := await to_thread(to_content, picture), bytes):
                request.picture = content
            else:
                request.embedding.CopyFrom(content)
        answer = await self._connection.call(
            "SubscriptionService/CreateSubscription", request, pb.CreateSubscriptionResponse
        )
        return Subscription._from_proto(answer.subscription)

    async def list(self) -> builtins.list[Subscription]:
        """Returns all of them, the oldest first."""
        request = pb.ListSubscriptionsRequest(collection=self._collection)
        subscriptions: builtins.list[Subscription] = []
        while True:
            page = await self._connection.call(
                "SubscriptionService/ListSubscriptions", request, pb.ListSubscriptionsResponse
            )
            subscriptions += map(Subscription._from_proto, page.subscriptions)
            if not page.next_page_token:
                return subscriptions
            request.page_token = page.next_page_token

    async def delete(self, name: str) -> None:
        """Deletes a subscription and its events. Raises NotFoundError if it does not exist."""
        request = pb.DeleteSubscriptionRequest(collection=self._collection, subscription=check_text("the name", name))
        request.request_id = new_request_id()
        await self._connection.call("SubscriptionService/DeleteSubscription", request, pb.DeleteSubscriptionResponse)

    async def events(
        self, name: str, cursor: str = "", *, only_new: bool = False, wait: bool = True, attributes: bool = False
    ) -> AsyncIterator[Event]:
        """Yields the events of a subscription, and then each new one as it comes.

        - `cursor`: `Event.cursor` of the last event that you have dealt with. Default: from the oldest one that is kept.
        - `only_new`: without a cursor, leave out the events from before the iteration begins.
        - `wait`: with False, it ends after the events that there are now.
        - `attributes`: also read `Event.attributes`.

        If events after the cursor are not kept any more, it warns, and the next one has `Event.after_gap`.
        """
        request = pb.ListEventsRequest(collection=self._collection, subscription=check_text("the name", name))
        request.cursor, request.only_new, after_gap = check_text("the cursor", cursor), only_new, False
        request.include_attributes = attributes
        request.wait.FromSeconds(_MAX_WAIT if wait else 0)
        while True:
            page = await self._connection.call("SubscriptionService/ListEvents", request, pb.ListEventsResponse)
            if page.missed:
                after_gap = True
                warnings.warn(f"some events of {name!r} were missed: they are not kept any more", stacklevel=2)
            for event in page.events:
                yield Event._from_proto(event, after_gap)
                after_gap = False
            if not (wait or page.events):
                return
            request.cursor = page.cursor
