"""Calls the REST API without a client library. Requests are built before they are timed."""

import http.client
import json
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

from .base import ATTRIBUTE, FILTER, TIMEOUT_SECONDS, Call, Kind, RequestError, ThreadedInterface


class Request(NamedTuple):
    method: str
    # The path below the collection.
    path: str
    # The field of the response that shows that the request has had an effect.
    expected_field: str
    body: bytes | dict[str, Any] | None = None


def build_request(call: Call) -> Request:
    match call.kind:
        case Kind.UPSERT_FILE:
            return Request("PUT", f"images/{call.ids[0]}", "effect", Path(call.file).read_bytes())
        case Kind.UPSERT_EMBEDDINGS:
            pairs = zip(call.ids, call.embeddings, strict=True)
            images = [{"id": image_id, "embedding": values} for image_id, values in pairs]
            return Request("POST", "images", "results", {"images": images})
        case Kind.SEARCH_TEXT:
            return Request("POST", "search", "hits", {"text": call.text, "k": call.limit})
        case Kind.SEARCH_FILE:
            return Request("POST", f"search?k={call.limit}", "hits", Path(call.file).read_bytes())
        case Kind.SEARCH_EMBEDDING:
            return Request("POST", "search", "hits", {"embedding": call.embeddings[0], "k": call.limit})
        case Kind.GET:
            return Request("GET", f"images/{call.ids[0]}", "id")
        case Kind.LIST:
            return Request("GET", f"images?page_size={call.limit}", "images")
        case Kind.COUNT:
            return Request("GET", f"count?{urlencode({'filter': FILTER})}", "image_count")
        case Kind.UPDATE:
            return Request("PATCH", f"images/{call.ids[0]}", "effect", {"set": {ATTRIBUTE: 1}})
        case Kind.DELETE:
            return Request("POST", "delete", "deleted_count", {"ids": call.ids})


class Connection(threading.local):
    """Gives each thread its own connection, which closes when the thread ends."""

    def __init__(self, address: str):
        self.http = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)


class RestApi(ThreadedInterface):
    def __init__(self, address: str):
        self.connection = Connection(address)

    def close(self) -> None:
        self.connection.http.close()

    def prepare(self, collection: str, call: Call) -> Callable[[], object]:
        request = build_request(call)
        path = f"/v1/collections/{collection}/{request.path}"
        headers = {"Content-Type": "application/json"} if isinstance(request.body, dict) else {}
        body = json.dumps(request.body).encode() if isinstance(request.body, dict) else request.body

        def send() -> object:
            self.connection.http.request(request.method, path, body, headers)
            result = json.load(self.connection.http.getresponse())
            for item in (result, *result.get("results", ())):
                if "error" in item:
                    raise RequestError(f"{request.method} {path}: {item['error']}")
            return result[request.expected_field]

        return send
