"""The sliding window of an ingest: images that have been read but not yet stored."""

from __future__ import annotations

import heapq
import time
from collections import deque
from collections.abc import Callable

from omma._ingest_batch import MAX_BATCH_IMAGES, Batch, Entry
from omma._proto import api_pb2 as pb

_MAX_IMAGES = 4 * MAX_BATCH_IMAGES
_MAX_UNBATCHED_IMAGES = 256
_MAX_BYTES = 32 << 20
# How long a partial batch waits for more images, in seconds.
_MAX_LINGER = 0.1
# A source that yields nothing for this many seconds is assumed to have nothing ready.
_SOURCE_PAUSE = 0.005


class Window:
    """A bounded set of in-flight images.

    An image passes through these steps: `push` adds it, `take_for_lookup` hands it out to check whether it is already
    stored, `send` queues its batch, `next_request` hands the batch to the stream, and `remove` frees the image's space.
    Writes to the same ID take these steps one after another, so that the last one wins. Times are in seconds.
    """

    def __init__(
        self, max_images: int = _MAX_IMAGES, max_bytes: int = _MAX_BYTES, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._max_images = max_images
        self._max_bytes = max_bytes
        self._clock = clock
        self._image_count = 0
        self._bytes = 0
        self._last_changed_at = 0.0

        # Images with distinct IDs, and the times at which they were queued.
        self._lookup_queue: deque[tuple[Entry, float]] = deque()
        # For each ID in the window, the images that wait for an earlier write to that ID.
        self._waiting_by_id: dict[str, list[Entry]] = {}

        self._last_sequence = 0
        self.unacknowledged: dict[int, Batch] = {}
        """Queued and sent batches that await a response, by sequence number."""
        self._send_queue: deque[int] = deque()
        # A min-heap of (time when the retry is due, sequence number).
        self._retry_queue: list[tuple[float, int]] = []

    def is_empty(self) -> bool:
        """Whether all images are done."""
        return not self._image_count

    def has_room(self) -> bool:
        """Whether another image fits. An empty window accepts an image of any size."""
        return not self._image_count or (self._image_count < self._max_images and self._bytes < self._max_bytes)

    def is_below_low_watermark(self) -> bool:
        """Whether at least a quarter of the window is free. Refilling it in bursts is cheaper than one image at a time."""
        return self._image_count <= self._max_images * 3 // 4 and self._bytes <= self._max_bytes * 3 // 4

    def push(self, entry: Entry) -> None:
        """Adds an image that was read."""
        min_bytes = 0 if entry.is_batchable else self._max_bytes // _MAX_UNBATCHED_IMAGES
        entry.reserved_bytes = max(entry.image.ByteSize(), min_bytes)
        self._image_count += 1
        self._bytes += entry.reserved_bytes
        self._last_changed_at = self._clock()

        if entry.image.id in self._waiting_by_id:
            self._waiting_by_id[entry.image.id].append(entry)
        else:
            self._waiting_by_id[entry.image.id] = []
            self._lookup_queue.append((entry, self._last_changed_at))

    def lookup_delay(self) -> float | None:
        """Returns how long to wait for more images before `take_for_lookup`. None means until the window changes.

        As in Nagle's algorithm, images accumulate while others are in flight. A single image never waits for an idle
        server, and a busy server receives full batches.
        """
        if not self._lookup_queue:
            return None

        oldest, queued_at = self._lookup_queue[0]
        in_flight_count = len(self._waiting_by_id) - len(self._lookup_queue)
        is_only_id = len(self._waiting_by_id) == 1
        if is_only_id or not oldest.is_batchable or len(self._lookup_queue) >= MAX_BATCH_IMAGES:
            return 0
        if in_flight_count >= MAX_BATCH_IMAGES:
            return None

        due_at = queued_at + _MAX_LINGER
        if not in_flight_count:
            due_at = min(due_at, self._last_changed_at + _SOURCE_PAUSE)
        return max(0, due_at - self._clock())

    def take_for_lookup(self) -> list[Entry]:
        """Returns the next images to look up, at most one batch of them."""
        count = min(len(self._lookup_queue), MAX_BATCH_IMAGES)
        return [self._lookup_queue.popleft()[0] for _ in range(count)]

    def send(self, batch: Batch) -> None:
        """Adds a batch to the send queue."""
        self._last_sequence += 1
        self.unacknowledged[self._last_sequence] = batch
        self._send_queue.append(self._last_sequence)

    def next_request(self, collection: str) -> pb.IngestImagesRequest | None:
        """Removes and returns the next request to send; None if nothing is due."""
        while self._retry_queue and self._retry_queue[0][0] <= self._clock():
            self._send_queue.append(heapq.heappop(self._retry_queue)[1])
        while self._send_queue:
            sequence = self._send_queue.popleft()
            # The queue may contain a finished batch if the server responded twice for it.
            if batch := self.unacknowledged.get(sequence):
                images = [entry.image for entry in batch.entries]
                return pb.IngestImagesRequest(
                    collection=collection, sequence=sequence, images=images, request_id=batch.request_id
                )
        return None

    def retry_delay(self) -> float | None:
        """Returns the time until the next retry is due; None if no batch waits for one."""
        return self._retry_queue[0][0] - self._clock() if self._retry_queue else None

    def schedule_retry(self, sequence: int, delay: float) -> None:
        """Schedules a retry of a batch of which the server rejected some images."""
        heapq.heappush(self._retry_queue, (self._clock() + delay, sequence))

    def look_up_again(self, entry: Entry) -> None:
        """Requeues an image for lookup, because another client has changed the stored image since the last lookup."""
        for name in entry.merged_attributes:
            del entry.image.attributes[name]
        entry.merged_attributes = ()
        entry.lookup_count += 1
        self._lookup_queue.append((entry, self._clock()))

    def remove(self, entry: Entry) -> None:
        """Removes an image that is done, and queues the next write to its ID."""
        self._image_count -= 1
        self._bytes -= entry.reserved_bytes
        self._last_changed_at = self._clock()

        if waiting := self._waiting_by_id[entry.image.id]:
            self._lookup_queue.append((waiting.pop(0), self._last_changed_at))
        else:
            del self._waiting_by_id[entry.image.id]

    def requeue_all(self) -> None:
        """Queues all unacknowledged batches in their original order, for a new stream. They keep their request IDs."""
        self._send_queue = deque(sorted(self.unacknowledged))
        self._retry_queue = []
