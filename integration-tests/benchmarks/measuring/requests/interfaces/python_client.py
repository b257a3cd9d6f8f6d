"""Sends requests through the Python client."""

import functools
import warnings
from collections.abc import Callable

import numpy
import omma

from .base import ATTRIBUTE, FILTER, TIMEOUT_SECONDS, Call, Kind, ThreadedInterface


class PythonClient(ThreadedInterface):
    def __init__(self, address: str):
        self.client = omma.connect(address, timeout=TIMEOUT_SECONDS)
        self.open_collection = functools.cache(self.client.collection)
        # The client warns about each word that the built-in model does not know.
        warnings.simplefilter("ignore", UserWarning)

    def close(self) -> None:
        self.client.close()

    def prepare(self, collection: str, call: Call) -> Callable[[], object]:
        images = self.open_collection(collection)
        matrix = numpy.array(call.embeddings, numpy.float32)
        match call.kind:
            case Kind.UPSERT_FILE:
                return lambda: images.upsert(call.ids[0], call.file)
            case Kind.UPSERT_EMBEDDINGS if len(call.ids) == 1:
                return lambda: images.upsert(call.ids[0], None, embedding=matrix[0])
            case Kind.UPSERT_EMBEDDINGS:
                return lambda: not images.ingest(matrix, ids=call.ids).failed
            case Kind.SEARCH_TEXT:
                return lambda: images.search(text=call.text, k=call.limit, attributes=False)
            case Kind.SEARCH_FILE:
                return lambda: images.search(call.file, k=call.limit, attributes=False)
            case Kind.SEARCH_EMBEDDING:
                return lambda: images.search(embedding=matrix[0], k=call.limit, attributes=False)
            case Kind.GET:
                return lambda: images.get(call.ids[0]).id
            case Kind.LIST:
                return lambda: images.page(size=call.limit)
            case Kind.COUNT:
                return lambda: images.count(FILTER)
            case Kind.UPDATE:
                return lambda: images.update_attributes(call.ids[0], {ATTRIBUTE: 1})
            case Kind.DELETE:
                return lambda: images.delete(call.ids)
