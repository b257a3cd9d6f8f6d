"""The sliding window of an ingest: images that have been read but not yet stored."""

from __future__ import annotations

import heapq
from collections import deque
from dataclasses import dataclass

from omma._proto import api_pb2 as pb
from omma._settings import new_request_id

_MAX_IMAGES = 256
_MAX_BYTES = 32 << 20
# Approximate size of IDs, attributes and framing.
_OVERHEAD_BYTES = 512

_FLOAT32_BYTES = 4


@dataclass
class Entry:
    """An image to store."""

    request: pb.IngestImagesRequest
    replaces_attributes: bool
    """Whether to drop the attributes of a stored image with the same ID."""
    size_bytes: int
    supplied_attributes: frozenset[str] = frozenset()
    """The names of the attributes that the caller supplied, as opposed to those merged from the stored image."""
    lookup_count: int = 1
    rejection_count: int = 0
    first_rejected_at: float | None = None
    """When the server rejected the image for the first time."""


class Window:
    """A bounded set of in-flight images.

    An image passes through these steps: `push` adds it, `take_for_lookup` hands it out to check whether it is already
    stored, `send` queues it, `next_request` hands it to the stream, and `remove` frees its space. Times are in seconds.
    """

    def __init__(self, max_images: int = _MAX_IMAGES, max_bytes: int = _MAX_BYTES) -> None:
        self._max_images = max_images
        self._max_bytes = max_bytes
        self._image_count = 0
        self._bytes = 0
        self._last_sequence = 0
        self._lookup_queue: deque[Entry] = deque()

        # The IDs of the images between `take_for_lookup` and `remove`.
        self._in_flight_ids: set[str] = set()
        self.unacknowledged: dict[int, Entry] = {}
        """Queued and sent images that await a response, by sequence number."""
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

    def push(self, collection: str, image: pb.NewImage, replaces_attributes: bool = False) -> None:
        """Adds an image that was read."""
        self._last_sequence += 1
        request = pb.IngestImagesRequest(
            collection=collection, sequence=self._last_sequence, image=image, request_id=new_request_id()
        )
        size_bytes = len(image.content) + _FLOAT32_BYTES * len(image.embedding.values) + _OVERHEAD_BYTES
        self._lookup_queue.append(Entry(request, replaces_attributes, size_bytes, frozenset(image.attributes)))
        self._image_count += 1
        self._bytes += size_bytes

    def has_pending_lookup(self) -> bool:
        """Whether `take_for_lookup` returns any images."""
        return bool(self._lookup_queue) and self._lookup_queue[0].request.image.id not in self._in_flight_ids

    def take_for_lookup(self, max_images: int) -> list[Entry]:
        """Returns the next images to look up. Writes to the same ID are serialized, so that the last one wins."""
        entries: list[Entry] = []
        while self.has_pending_lookup() and len(entries) < max_images:
            entries.append(self._lookup_queue.popleft())
            self._in_flight_ids.add(entries[-1].request.image.id)
        return entries

    def send(self, entry: Entry) -> None:
        """Adds an image to the send queue."""
        self.unacknowledged[entry.request.sequence] = entry
        self._send_queue.append(entry.request.sequence)

    def next_request(self, now: float) -> pb.IngestImagesRequest | None:
        """Removes and returns the next request to send; None if nothing is due."""
        while self._retry_queue and self._retry_queue[0][0] <= now:
            self._send_queue.append(heapq.heappop(self._retry_queue)[1])
        while self._send_queue:
            # The queue may contain a stale entry if the server responded twice for one image.
            if entry := self.unacknowledged.get(self._send_queue.popleft()):
                return entry.request
        return None

    def next_retry_at(self) -> float | None:
        """When the next retry is due; None if no image waits for one."""
        return self._retry_queue[0][0] if self._retry_queue else None

    def schedule_retry(self, entry: Entry, time: float) -> None:
        """Schedules a retry of an image that the server rejected."""
        entry.rejection_count += 1
        heapq.heappush(self._retry_queue, (time, entry.request.sequence))

    def look_up_again(self, entry: Entry) -> None:
        """Requeues an image for lookup, because another client has changed the stored image since the last lookup.

        The image goes to the front of the queue, so that it still precedes later writes to the same ID.
        """
        request = entry.request
        image = entry.request.image
        del self.unacknowledged[request.sequence]
        self._in_flight_ids.remove(image.id)

        # Remove the attributes that the previous lookup copied from the stored image, because they may be outdated.
        for name in set(image.attributes) - entry.supplied_attributes:
            del image.attributes[name]

        self._last_sequence += 1
        request.sequence = self._last_sequence
        request.request_id = new_request_id()
        entry.lookup_count += 1
        self._lookup_queue.appendleft(entry)

    def remove(self, entry: Entry) -> None:
        """Removes an image that is done."""
        self.unacknowledged.pop(entry.request.sequence, None)
        self._in_flight_ids.remove(entry.request.image.id)
        self._image_count -= 1
        self._bytes -= entry.size_bytes

    def requeue_all(self) -> None:
        """Queues all unacknowledged images in their original order, for a new stream. They keep their request IDs."""
        self._send_queue = deque(sorted(self.unacknowledged))
        self._retry_queue = []
