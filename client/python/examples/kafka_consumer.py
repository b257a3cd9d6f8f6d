"""Keeps a collection in sync with a Kafka topic. It can be killed at any time, and run as several processes.

Usage: python kafka_consumer.py BROKERS TOPIC COLLECTION. Requires confluent-kafka.

The key of a message is the image ID. Its value is a JSON row for `Collection.ingest`, such as
{"path": "boots/1.jpg", "price": 9.5} or {"embedding": [0.6, 0.8]}. A message without a value deletes the image.
"""

import json
import logging
import sys
import unicodedata
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Message

import omma

BATCH_SIZE = 256
POLL_SECONDS = 1.0
MAX_ID_BYTES = 256
# Failures that are the message's own fault. After any other, such as an unavailable shard, it must be delivered again.
INVALID_MESSAGE_REASONS = {
    "FIELD_NOT_FOUND",
    "FILE_NOT_FOUND",
    "FILE_NOT_READABLE",
    "IMAGE_TOO_LARGE",
    "INVALID_ARGUMENT",
    "INVALID_EMBEDDING",
    "INVALID_IMAGE",
    "MESSAGE_TOO_LARGE",
    "UNSUPPORTED_IMAGE",
}

logger = logging.getLogger(__name__)


def write_messages(collection: omma.Collection, messages: list[Message]) -> None:
    """Writes each message with its offset as the external version. Logs and skips invalid messages."""
    rows = []
    deletions = {}
    for message in messages:
        offset = message.offset()
        if message.error() or offset is None:
            raise KafkaException(message.error())

        try:
            image_id = parse_id(message.key())
            value = message.value()
            if value is None:
                deletions[image_id] = offset
            else:
                rows.append({**json.loads(value), "id": image_id, "external_version": offset})
        except (TypeError, ValueError) as error:
            logger.error("skipped offset %s of partition %s: %s", offset, message.partition(), error)

    # The versions decide which write wins, so the deletions can go first. Images that they supersede are not embedded.
    if deletions:
        collection.delete_versioned(deletions)
    if rows:
        report = collection.ingest(rows, drop_content=True, progress=False)
        for failure in report.failed:
            if failure.reason not in INVALID_MESSAGE_REASONS:
                raise RuntimeError(f"cannot store {failure}")
            logger.error("skipped %s", failure)


def parse_id(key: bytes | None) -> str:
    """Returns the image ID in a message key. Raises ValueError for an ID that would fail a whole batch of deletions."""
    if not key or len(key) > MAX_ID_BYTES:
        raise ValueError(f"the key must have 1 to {MAX_ID_BYTES} bytes")
    image_id = key.decode()
    if any(unicodedata.category(character) == "Cc" for character in image_id):
        raise ValueError("the key has a control character")
    return image_id


def subscribe(brokers: str, topic: str, group: str) -> Consumer:
    """Returns a consumer that starts at the group's committed offsets, or else at the beginning of the topic."""
    consumer = Consumer(
        {
            "bootstrap.servers": brokers,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe([topic])
    return consumer


def consume_batch(consumer: Consumer, collection: omma.Collection) -> int:
    """Writes the next messages, and then commits their offsets. Returns the number of messages."""
    messages = consumer.consume(BATCH_SIZE, POLL_SECONDS)
    if messages:
        write_messages(collection, messages)
        # A commit that is lost only causes a replay, so there is no need to wait for it.
        consumer.commit(asynchronous=True)
    return len(messages)


def main(brokers: str, topic: str, name: str) -> None:
    """Consumes the topic until the process is stopped or a request fails."""
    with omma.connect() as db, closing(subscribe(brokers, topic, f"omma-{name}")) as consumer:
        collection = db.collection(name)
        while True:
            consume_batch(consumer, collection)


if __name__ == "__main__":
    main(*sys.argv[1:])
