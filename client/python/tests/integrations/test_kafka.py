"""Tests the Kafka consumer example against librdkafka's mock cluster, which speaks the Kafka protocol over TCP."""

import json
import time
from contextlib import closing
from typing import Any
from unittest.mock import Mock

import pytest
from confluent_kafka import Producer

import omma
from examples import kafka_consumer
from omma.results import Failure, Report

TOPIC = "products"
TIMEOUT_SECONDS = 120


def row(**attributes: Any) -> str:
    return json.dumps({"embedding": [1.0, 0.0], **attributes})


INVALID_MESSAGES = [
    ("not-json", "{"),
    ("not-an-object", "[]"),
    ("no-image", "{}"),
    ("wrong-dimension", row(embedding=[1.0])),
    ("overflow", row(embedding=[10**400, 0])),
    ("missing-file", '{"path": "missing.jpg"}'),
    ("line\nbreak", None),
    (None, row()),
]
MESSAGES = [
    *INVALID_MESSAGES,
    ("changed", row(price=1, sale=True)),
    ("changed", row(price=2)),
    ("deleted", row(price=3)),
    ("deleted", None),
    ("recreated", row(price=4)),
    ("recreated", None),
    ("recreated", row(price=5)),
]
FINAL_STATE = {"changed": {"price": 2}, "recreated": {"price": 5}}


def consume_topic(brokers: str, group: str, collection: omma.Collection) -> list[dict[str, Any]]:
    """Consumes all messages, and returns the attributes of all images after each batch."""
    states = []
    remaining = len(MESSAGES)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    with closing(kafka_consumer.subscribe(brokers, TOPIC, group)) as consumer:
        while remaining > 0:
            assert time.monotonic() < deadline, f"{remaining} messages did not arrive"
            remaining -= kafka_consumer.consume_batch(consumer, collection)
            states.append({image.id: image.attributes for image in collection.list()})
    return states


@pytest.mark.filterwarnings("ignore::UserWarning")
def test_a_replay_never_restores_older_data(
    db: omma.Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    collection = db.collection("kafka", create=True, dimension=2)
    producer = Producer({"test.mock.num.brokers": 1})
    for key, value in MESSAGES:
        producer.produce(TOPIC, key=key, value=value)
    assert producer.flush(TIMEOUT_SECONDS) == 0
    [broker] = producer.list_topics(timeout=TIMEOUT_SECONDS).brokers.values()
    brokers = f"{broker.host}:{broker.port}"

    assert consume_topic(brokers, "first", collection)[-1] == FINAL_STATE
    assert caplog.text.count("skipped") == len(INVALID_MESSAGES)

    # A new group starts at the beginning. With batches of one, the state is checked after every replayed message.
    monkeypatch.setattr(kafka_consumer, "BATCH_SIZE", 1)
    for state in consume_topic(brokers, "replay", collection):
        assert state == FINAL_STATE


@pytest.mark.parametrize("reason", ["GROUP_UNAVAILABLE", "OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED"])
def test_a_valid_message_is_not_committed_until_it_is_stored(reason: str) -> None:
    consumer = Mock()
    consumer.consume.return_value = [Mock(error=lambda: None, offset=lambda: 0, key=lambda: b"a", value=row)]
    collection = Mock()
    collection.ingest.return_value = Report(failed=[Failure("a", reason, "the shard group has no leader")])

    with pytest.raises(RuntimeError, match=reason):
        kafka_consumer.consume_batch(consumer, collection)
    consumer.commit.assert_not_called()
