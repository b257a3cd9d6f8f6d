"""Fetches thumbnails for notebooks, which display results synchronously."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from omma._proto import api_pb2 as pb
from omma._session import Session
from omma._settings import Settings
from omma._sync._batches import fetch_images
from omma._sync._connection import Connection
from omma.errors import OmmaError


class ThumbnailLoader:
    """Fetches thumbnails lazily, when a result is displayed.

    Copies of a result share this object. Pickling drops the connection settings, because they may contain an API key.
    """

    def __init__(self, settings: Settings | None = None, collection: str = "") -> None:
        self._settings = settings
        self._collection = collection

    def __deepcopy__(self, _: Any) -> ThumbnailLoader:
        return self

    def __reduce__(self) -> tuple[type[ThumbnailLoader], tuple[()]]:
        return ThumbnailLoader, ()

    def fetch(self, ids: list[str]) -> Mapping[str, bytes]:
        """Returns the existing thumbnails by image ID; none if the server cannot be reached."""
        if not self._settings:
            return {}

        connection = Connection(self._settings, Session())
        request = pb.BatchGetImagesRequest(
            collection=self._collection, ids=ids, include_thumbnail=True, consistency=pb.CONSISTENCY_ANY
        )

        try:
            return {image.id: image.thumbnail for image in fetch_images(connection, request, retries=0) if image.thumbnail}
        except OmmaError:
            return {}
        finally:
            connection.close()
