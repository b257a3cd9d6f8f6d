"""Reads and computes the embeddings of a collection."""

from __future__ import annotations

import math
import os
import warnings
from asyncio import to_thread
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import TYPE_CHECKING

from omma._filters import Filter
from omma._matrices import stack
from omma._pictures import Picture, to_content
from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._queries import batches
from omma._values import check_names
from omma.aio._batches import settle
from omma.aio._calls import CollectionCalls
from omma.errors import from_status, invalid_argument
from omma.results import Classification, Embeddings, Field, unknown_words_message

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


class CollectionMatrices(CollectionCalls):
    """The methods of a `Collection` that give embeddings. Those of two fields cannot be compared, and an array does not know
    its field. So `embeddings`, `embed` and `embed_many` need the name of the `field` if the collection has several.
    """

    async def embeddings(self, filter: Filter | None = None, *, field: str = "") -> Embeddings:
        """Returns the ids and the matrix of the images that satisfy the filter. Warns of images that lack the field."""
        import numpy as np

        parts = [part async for part in self._matrices(filter, await self._vector_field(field))]
        return Embeddings([id for part in parts for id in part.ids], np.concatenate([part.matrix for part in parts]))

    async def embed(
        self, picture: Picture | None = None, /, *, text: str | None = None, field: str = ""
    ) -> NDArray[np.float32]:
        """Returns the embedding of a picture or a text, of the shape (dimension,). See `embed_many`."""
        pictures, texts = None if picture is None else [picture], None if text is None else [text]
        return (await self.embed_many(pictures, texts=texts, field=field)).ravel()

    async def embed_many(
        self, pictures: Iterable[Picture] | None = None, /, *, texts: Iterable[str] | None = None, field: str = ""
    ) -> NDArray[np.float32]:
        """Returns a row of length 1 for each of any number of pictures or texts, and stores nothing. A text that names
        nothing that the model knows gets a row of NaN, and a warning. Raises the error of the first one that fails.
        """
        if (pictures is None) == (texts is None):
            raise invalid_argument("pass either pictures or texts")
        if isinstance(pictures, (str, bytes, os.PathLike)) or len(getattr(pictures, "shape", ())) in (2, 3):
            raise invalid_argument("pass a list of pictures; embed takes a single one")
        inputs = _texts(texts) if pictures is None else map(_picture, pictures)
        return (await self._embed(inputs, await self._vector_field(field)))[0]

    async def classify(
        self, classes: Iterable[str] | Mapping[str, str], *, filter: Filter | None = None, field: str = ""
    ) -> Classification:
        """Scores each image that satisfies the filter for each class, without any labels (zero-shot). Stores nothing.

        - `classes`: their names, or a dict from names to descriptions: `{"outwear": "a jacket or a coat"}`. One that the
          model does not know gets no image, and a warning. Raises InvalidArgumentError if it knows none.
        - `field`: default: the one that a search by words uses.
        """
        import numpy as np

        described = classes if isinstance(classes, Mapping) else {name: name for name in check_names("classes", classes)}
        texts, chosen = await self._embed(_texts(described.values()), await self._vector_field(field) if field else None)
        if np.isnan(texts).all():
            raise invalid_argument(f"{chosen.name} knows none of the classes; describe them in other words")
        parts = [(ids, matrix @ texts.T) async for ids, matrix in self._matrices(filter, chosen)]
        return Classification([id for ids, _ in parts for id in ids], [*described], np.concatenate([s for _, s in parts]))

    async def to_parquet(
        self, path: str | os.PathLike[str], filter: Filter | None = None, *, progress: bool | None = None
    ) -> int:
        """Writes the images that satisfy the filter to a file that `ingest` reads. Returns their number. Requires pyarrow.

        The columns are `id`, `embedding` for the first field and `embeddings` (a struct) for others, and the attributes,
        including those of the pictures' files. What an image lacks is null. An attribute that is named like one of the first
        is in a column such as `attribute_id`, and one with several types in `price_float` and `price_integer`. This warns of
        them, and `ingest` restores them. Thumbnails, colors and duplicates are left out, and with a warning regions and
        learned and computed fields: `omma backup` keeps everything.

        Memory stays constant; the disk needs about twice the file's size meanwhile. The file appears, or replaces an older
        one, only when it is complete.
        """
        from omma._export import export_to

        info = await self._info()
        learned = {field.name for field in info.fields.values() if field.source == "projection"}
        line = ProgressLine(progress)
        try:
            with export_to(path) as export:
                async for page in self._pages(filter, embeddings=True):
                    await to_thread(export.add, page, info.embedding_field, learned)
                    line.show(f"{export.count:,} images")
                renamed = await to_thread(export.write)
        finally:
            line.clear()
        if computed := [field.name for field in info.fields.values() if field.name in learned or field.kind != "vector"]:
            warnings.warn(f"the file lacks the fields that `ingest` cannot store: {', '.join(computed)}", stacklevel=2)
        if renamed:
            message = f"attributes with several types or reserved names have other columns: {', '.join(renamed)}"
            warnings.warn(message, stacklevel=2)
        return export.count

    async def _vector_field(self, name: str) -> Field:
        """Returns the field of this name; without a name, the only one with embeddings."""
        fields = [field for field in (await self._info()).fields.values() if field.kind == "vector"]
        if len(named := [field for field in fields if name in ("", field.name)]) != 1:
            raise invalid_argument(f"pass field= with one of {', '.join(repr(field.name) for field in fields)}")
        return named[0]

    async def _matrices(self, filter: Filter | None, field: Field) -> AsyncIterator[Embeddings]:
        lacking = 0
        async for page in self._pages(filter, embeddings=True):
            rows = {image.id: image.embeddings[field.name] for image in page.images if field.name in image.embeddings}
            lacking += len(page.images) - len(rows)
            yield Embeddings([*rows], stack([*rows.values()], field.dimension))
        if lacking:
            warnings.warn(f"{lacking:,} images lack {field.name}, and were left out", stacklevel=4)

    async def _embed(self, inputs: Iterable[pb.EmbedInput], field: Field | None) -> tuple[NDArray[np.float32], Field]:
        """Without a field, the server chooses it."""
        request, all_batches = pb.EmbedRequest(collection=self.name, field=field.name if field else ""), batches(inputs)
        results: list[pb.EmbedResult] = []
        # Reading and encoding pictures would hold up other tasks.
        while batch := await to_thread(next, all_batches, None):
            for given, result in zip(batch, await settle(self._connection, request, batch), strict=True):
                if error := from_status(result.error):
                    error.add_note(f"Input {len(results)} failed.")
                    raise error
                if not result.embedding.values:
                    warnings.warn(f"{given.text!r} names nothing that the model knows: its numbers are NaN", stacklevel=3)
                elif result.unknown_words:
                    warnings.warn(unknown_words_message(result.unknown_words), stacklevel=3)
                results.append(result)
        field = field or await self._vector_field(request.field)
        unknown = pb.Embedding(values=[math.nan] * field.dimension)
        return stack([one.embedding if one.embedding.values else unknown for one in results], field.dimension), field


def _texts(texts: Iterable[str] | None) -> list[pb.EmbedInput]:
    return [pb.EmbedInput(text=text) for text in check_names("the texts", texts)]


def _picture(picture: Picture) -> pb.EmbedInput:
    if not isinstance(content := to_content(picture), bytes):
        raise invalid_argument("this is an embedding already; embed_many takes a list of pictures")
    return pb.EmbedInput(picture=content)
