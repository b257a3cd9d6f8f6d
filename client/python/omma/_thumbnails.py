"""Fetches thumbnails for notebooks, which display results synchronously."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from omma._proto import api_pb2 as pb
from omma._session import Session
from omma._settings import Settings
from omma._sync._batches import all_images
from omma._sync._connection import Connection
from omma.errors import OmmaError


class Thumbnails:
    """Fetches the thumbnails of a collection. Results keep it for when they are displayed.

    Copies share it. In a pickle it loses its connection, because that may contain an API key.
    """

    def __init__(self, settings: Settings | None = None, collection: str = "") -> None:
        self._settings, self._collection = settings, collection

    def __deepcopy__(self, _: Any) -> Thumbnails:
        return self

    def __reduce__(self) -> tuple[type[Thumbnails], tuple[()]]:
        return Thumbnails, ()

    def fetch(self, ids: list[str]) -> Mapping[str, bytes]:
        """Returns the existing thumbnails by image id; none if the server cannot be reached."""
        if not self._settings:
            return {}
        connection = Connection(self._settings, Session())
        request = pb.BatchGetImagesRequest(
            collection=self._collection, ids=ids, include_thumbnail=True, consistency=pb.CONSISTENCY_ANY
        )
        try:
            return {image.id: image.thumbnail for image in all_images(connection, request, retries=0) if image.thumbnail}
        except OmmaError:
            return {}
        finally:
            connection.close()
