"""Groups the images of an ingest into batches. Each batch is one message of the stream."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from omma import errors
from omma._outage import resend_delay
from omma._proto import api_pb2 as pb
from omma._settings import new_request_id

MAX_BATCH_IMAGES = 256
_MAX_BATCH_BYTES = 2 << 20
# The limit for everything except embeddings. It keeps a batch below the server's limit on protobuf fields.
_MAX_BATCH_METADATA_BYTES = 256 << 10
_FLOAT32_BYTES = 4


@dataclass
class Entry:
    """An image to store."""

    image: pb.NewImage
    index: int
    """The position of the image in the source."""
    replaces_attributes: bool = False
    """Whether to drop the attributes of a stored image with the same ID."""
    needs_lookup: bool = True
    """Whether the write depends on the stored image."""
    may_replace: bool = True
    """Whether to overwrite a different image with the same ID."""
    lookup_count: int = 1
    merged_attributes: Iterable[str] = ()
    """The names of the attributes that were copied from the stored image."""
    reserved_bytes: int = 0
    """The space that the image occupies in the window."""

    @property
    def is_batchable(self) -> bool:
        """Whether the image is cheap enough for the server to share a message, and thus a deadline, with others."""
        return not (self.image.HasField("content") or self.image.find_duplicates)


@dataclass
class Batch:
    """Images that are sent together. A retry sends all of them again, and the server skips those that it has stored."""

    entries: list[Entry]
    request_id: str = field(default_factory=new_request_id)
    results: list[pb.WriteResult] = field(default_factory=list)
    """The result of each entry. Empty until the first response."""
    rejection_count: int = 0
    first_rejected_at: float | None = None

    def record(self, results: Sequence[pb.WriteResult]) -> None:
        """Records the results of an attempt. An image that an earlier attempt has stored keeps its result."""
        if len(results) != len(self.entries):
            message = f"the server returned {len(results)} results for {len(self.entries)} images"
            raise errors.OmmaError(message, code="INTERNAL")
        self.results = [new if old.error.code else old for old, new in zip(self.results or results, results, strict=True)]

    def next_retry_delay(self, now: float) -> float | None:
        """Returns the seconds until the batch should be resent, or None if its results are final."""
        if self.first_rejected_at is None:
            self.first_rejected_at = now
        age = now - self.first_rejected_at

        failures = filter(None, (errors.from_status(result.error) for result in self.results))
        delays = [resend_delay(error, self.rejection_count, age) for error in failures]
        self.rejection_count += 1
        return max((delay for delay in delays if delay is not None), default=None)


def split_into_batches(entries: Iterable[Entry]) -> Iterator[Batch]:
    """Splits images with distinct IDs into batches. An image that exceeds a limit gets its own batch."""
    pending: list[Entry] = []
    total_bytes = metadata_bytes = 0
    for entry in entries:
        if not entry.is_batchable:
            yield Batch([entry])
            continue

        size = entry.image.ByteSize()
        metadata_size = size - _embedding_bytes(entry.image)
        is_too_large = total_bytes + size > _MAX_BATCH_BYTES or metadata_bytes + metadata_size > _MAX_BATCH_METADATA_BYTES
        if pending and (is_too_large or len(pending) == MAX_BATCH_IMAGES):
            yield Batch(pending)
            pending = []
            total_bytes = metadata_bytes = 0

        pending.append(entry)
        total_bytes += size
        metadata_bytes += metadata_size

    if pending:
        yield Batch(pending)


def _embedding_bytes(image: pb.NewImage) -> int:
    return _FLOAT32_BYTES * sum(len(embedding.values) for embedding in (image.embedding, *image.embeddings.values()))
