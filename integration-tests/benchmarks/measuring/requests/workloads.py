"""The requests that need a model, which several parts send."""

import uuid

from .interfaces.base import Call, Kind
from .node import Node
from .settings import MANY_CLIENTS

COLLECTION = "photos"
# The seconds for which a server must be idle before it is measured.
SETTLE_SECONDS = 1.0


def upserts(node: Node, count: int) -> list[Call]:
    """Returns upserts of small photos. Their IDs are new, because the server skips an image that it already has."""
    return [Call(Kind.UPSERT_FILE, ids=[uuid.uuid4().hex], file=str(next(node.photos))) for _ in range(count)]


def image_queries(node: Node, count: int) -> list[Call]:
    return [Call(Kind.SEARCH_FILE, file=str(next(node.photos))) for _ in range(count)]


def text_queries(node: Node, count: int) -> list[Call]:
    """Returns queries that the server has never seen, so that its cache cannot answer them."""
    return [Call(Kind.SEARCH_TEXT, text=next(node.texts)) for _ in range(count)]


def warm_up(node: Node) -> None:
    """Makes the server load both halves of its model, and start all its workers and decoders."""
    node.retry(lambda: node.api.run(COLLECTION, image_queries(node, 1) + text_queries(node, 1), 1))
    node.api.run(COLLECTION, image_queries(node, 2 * len(node.cores)), len(node.cores))
    node.api.run(COLLECTION, text_queries(node, MANY_CLIENTS), MANY_CLIENTS)
    node.wait_until_idle(SETTLE_SECONDS)


def create_small_collection(node: Node) -> None:
    node.retry(lambda: node.api.create_collection(COLLECTION))
    node.retry(lambda: node.api.run(COLLECTION, upserts(node, 2), 1))
    warm_up(node)
