"""The tools. Their docstrings and descriptions are what the assistant reads."""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any, TypeAlias

from mcp.server.mcpserver import Image
from mcp.server.mcpserver.exceptions import ToolError
from pydantic import Field

import omma

Content: TypeAlias = list[str | dict[str, Any] | Image]

# An assistant has little room, and an image may have 64 KiB of attributes.
_MAX_IMAGES = 20
_MAX_CHARACTERS = 200
_MAX_VALUES = 30
_MAX_ATTRIBUTES = 100
_MAX_FILE_BYTES = 64 << 20

_FILTER = (
    "Such as: price < 10 and color in ('red', 'blue') and taken >= 2024-05-01 and not exists(sold). It also has or, !=, "
    "parentheses, id = 'a.jpg', title has words 'red kettle' (whole words in any order), folder begins with '2024/', "
    "and: place within 5 km of (48.14, 11.58)"
)
_Filter: TypeAlias = Annotated[str, Field(description=_FILTER)]
_Limit: TypeAlias = Annotated[int, Field(ge=1, le=_MAX_IMAGES, description="The most images to return")]
_Token: TypeAlias = Annotated[str, Field(description="next_page_token of the last answer, with the same other arguments")]


class Tools:
    """Each method only reads."""

    def __init__(self, db: omma.Client, pictures: Path | None) -> None:
        self._db, self._pictures = db, pictures

    def list_collections(self) -> Content:
        """Lists the collections of images."""
        return [{"collections": [info.name for info in self._db.collections()]}]

    def describe_collection(
        self,
        collection: str,
        filter: _Filter = "",
        count_by: Annotated[str, Field(description="An attribute, whose most frequent values are counted")] = "",
    ) -> Content:
        """Counts the images that satisfy a filter, or all. Names the models, and the attributes of the first 50 images with
        an example each.
        """
        images = self._db.collection(collection)
        examples = {name: value for image in images.page(filter, size=50) for name, value in _attributes(image).items()}
        answer = {
            "image_count": images.count(filter),
            "models": [field.model for field in images.info().fields.values() if field.source == "model"],
            "example_attributes": {name: _short(examples[name]) for name in [*examples][:_MAX_ATTRIBUTES]},
        }
        if count_by:
            facet = images.facet(count_by, filter=filter, limit=_MAX_VALUES)
            answer |= {"counts": [(_short(value), count) for value, count in facet], "has_more_values": facet.truncated}
        return [answer]

    def search_images(
        self,
        collection: str,
        text: Annotated[str, Field(description="What the pictures show, in English, and when: a red bicycle 2019")] = "",
        image_id: Annotated[str, Field(description="A stored image that the hits should look like")] = "",
        picture_path: Annotated[str, Field(description="A file of the user that the hits should look like")] = "",
        filter: _Filter = "",
        limit: _Limit = 6,
        thumbnails: bool = True,
        page_token: _Token = "",
    ) -> Content:
        """Finds the images that best match a text, a stored image, a file, or several of these together. Returns them best
        first, each followed by its thumbnail. A hit with a relevance below 0.5 is probably no match.
        """
        if not (text or image_id or picture_path):
            raise ToolError("pass text, image_id or picture_path; list_images finds images by a filter alone")
        hits = self._db.collection(collection).search(
            self._allowed(picture_path) if picture_path else None,
            text=text or None,
            image_id=image_id or None,
            filter=filter,
            k=limit,
            thumbnail=thumbnails,
            after=page_token,
        )
        unseen = {"images_not_searched": dict(hits.missing_counts)} if hits.missing_counts else {}
        return [{"count": len(hits), "next_page_token": hits.next_page, **unseen}, *_show(hits)]

    def list_images(
        self,
        collection: str,
        filter: _Filter = "",
        order_by: Annotated[str, Field(description="An attribute with numbers or times; -taken is the newest first")] = "",
        limit: _Limit = _MAX_IMAGES,
        thumbnails: bool = False,
        page_token: _Token = "",
    ) -> Content:
        """Lists the images that satisfy a filter, in the order of their ids or of an attribute."""
        images = self._db.collection(collection)
        page = images.page(filter, size=limit, after=page_token, order_by=order_by, thumbnail=thumbnails)
        return [{"count": len(page), "next_page_token": page.next_page}, *_show(page)]

    def get_image(self, collection: str, image_id: str) -> Content:
        """Returns the thumbnail of an image, and its attributes in full. The other tools shorten long values."""
        image = self._db.collection(collection).get(image_id, thumbnail=True)
        picture = Image(data=image.thumbnail, format="jpeg") if image.thumbnail else "This image has no thumbnail."
        return [{"id": image.id, "attributes": _attributes(image)}, picture]

    def _allowed(self, name: str) -> Path:
        """A stored text could talk the assistant into sending any file to the server, so the user names the folder."""
        if not self._pictures:
            raise ToolError("to search by files, the user must start this server with --pictures FOLDER")
        path = (self._pictures / Path(name).expanduser()).resolve()
        if not (path.is_relative_to(self._pictures) and path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES):
            raise ToolError(f"{name} is no file of up to {_MAX_FILE_BYTES >> 20} MiB below {self._pictures}")
        return path


def _attributes(record: omma.Hit | omma.Image) -> dict[str, Any]:
    return record.file_attributes | record.fields | record.attributes


def _short(value: Any) -> Any:
    return value if len(text := str(value)) <= _MAX_CHARACTERS else f"{text[:_MAX_CHARACTERS]}…"


def _show(records: Iterable[omma.Hit | omma.Image]) -> Content:
    content: Content = []
    for record in records:
        scores = {"score": record.score, "relevance": record.relevance} if isinstance(record, omma.Hit) else {}
        rounded = {name: round(score, 3) for name, score in scores.items() if score is not None}
        attributes = {name: _short(value) for name, value in _attributes(record).items()}
        content.append({"id": record.id, **rounded, "attributes": attributes})
        if record.thumbnail:
            content.append(Image(data=record.thumbnail, format="jpeg"))
    return content
