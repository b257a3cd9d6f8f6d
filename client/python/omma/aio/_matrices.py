"""Reads and computes the embeddings of a collection."""

from __future__ import annotations

import math
import os
import warnings
from asyncio import to_thread
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import TYPE_CHECKING

from omma._filters import Filter
from omma._images import ImageInput, to_bytes_or_embedding
from omma._matrices import stack_embeddings
from omma._progress import ProgressLine
from omma._proto import api_pb2 as pb
from omma._queries import split_into_batches
from omma._values import to_string_list
from omma.aio._base import CollectionBase
from omma.aio._batches import send_batch
from omma.errors import from_status, invalid_argument
from omma.results import Classification, Embeddings, Field, unknown_words_message

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


class CollectionEmbeddings(CollectionBase):
    """The `Collection` methods that return embeddings.

    Embeddings from different fields are not comparable, so `embeddings`, `embed` and `embed_many` require `field` if
    the collection has several vector fields.
    """

    async def embeddings(self, filter: Filter | None = None, *, field: str = "") -> Embeddings:
        """Returns the IDs and embeddings of the images that match the filter. Warns about images that lack the field."""
        import numpy as np

        parts = [part async for part in self._embedding_pages(filter, await self._vector_field(field))]
        return Embeddings([id for part in parts for id in part.ids], np.concatenate([part.matrix for part in parts]))

    async def embed(
        self, image: ImageInput | None = None, /, *, text: str | None = None, field: str = ""
    ) -> NDArray[np.float32]:
        """Returns the embedding of an image or a text, of the shape (dimension,). See `embed_many`."""
        images = None if image is None else [image]
        texts = None if text is None else [text]
        return (await self.embed_many(images, texts=texts, field=field)).ravel()

    async def embed_many(
        self, images: Iterable[ImageInput] | None = None, /, *, texts: Iterable[str] | None = None, field: str = ""
    ) -> NDArray[np.float32]:
        """Returns one unit-length row for each image or text, without storing anything.

        Text that is entirely outside the model's vocabulary yields a row of NaN and a warning. Raises the first error.
        """
        if (images is None) == (texts is None):
            raise invalid_argument("pass either images or texts")
        if isinstance(images, (str, bytes, os.PathLike)) or len(getattr(images, "shape", ())) in (2, 3):
            raise invalid_argument("pass a list of images; embed takes a single one")
        inputs = _text_inputs(texts) if images is None else map(_image_input, images)
        return (await self._embed(inputs, await self._vector_field(field)))[0]

    async def classify(
        self, classes: Iterable[str] | Mapping[str, str], *, filter: Filter | None = None, field: str = ""
    ) -> Classification:
        """Scores each image that matches the filter for each class, without any labels (zero-shot). Stores nothing.

        - `classes`: class names, or a dict from names to descriptions: `{"outerwear": "a jacket or a coat"}`. A class
          outside the model's vocabulary is never assigned, and causes a warning. Raises InvalidArgumentError if all
          classes are unknown.
        - `field`: the field to use. Default: the same field as for text search.
        """
        import numpy as np

        descriptions = (
            classes if isinstance(classes, Mapping) else {name: name for name in to_string_list("classes", classes)}
        )
        class_embeddings, vector_field = await self._embed(
            _text_inputs(descriptions.values()), await self._vector_field(field) if field else None
        )
        if np.isnan(class_embeddings).all():
            raise invalid_argument(f"{vector_field.name} knows none of the classes; describe them in other words")
        parts = [(ids, matrix @ class_embeddings.T) async for ids, matrix in self._embedding_pages(filter, vector_field)]
        return Classification(
            [id for ids, _ in parts for id in ids], [*descriptions], np.concatenate([scores for _, scores in parts])
        )

    async def to_parquet(
        self, path: str | os.PathLike[str], filter: Filter | None = None, *, progress: bool | None = None
    ) -> int:
        """Writes the images that match the filter to a file that `ingest` reads. Returns their number. Requires
        pyarrow.

        The columns are `id`, `embedding` (the first field), `embeddings` (a struct of other fields), the attributes and
        the file metadata. Missing values are null. An attribute with a reserved name gets a column such as
        `attribute_id`, and one with several types gets columns such as `price_float` and `price_integer`. Both cause a
        warning, and `ingest` restores the names.

        Thumbnails, colors, duplicates, regions and computed fields are not exported. Use `omma backup` to keep
        everything.

        The export uses constant memory, and temporarily needs about twice the file's size on disk. The file is created
        or replaced atomically.
        """
        from omma._export import export_to

        info = await self._info()
        projection_fields = {field.name for field in info.fields.values() if field.source == "projection"}
        progress_line = ProgressLine(progress)
        try:
            with export_to(path) as export:
                async for page in self._list_pages(filter, embeddings=True):
                    await to_thread(export.add, page, info.embedding_field, projection_fields)
                    progress_line.show(f"{export.count:,} images")
                renamed = await to_thread(export.write)
        finally:
            progress_line.clear()

        if computed := [
            field.name for field in info.fields.values() if field.name in projection_fields or field.kind != "vector"
        ]:
            warnings.warn(f"the file lacks the fields that `ingest` cannot store: {', '.join(computed)}", stacklevel=2)
        if renamed:
            message = (
                f"attributes with several types or reserved names were written to renamed columns: {', '.join(renamed)}"
            )
            warnings.warn(message, stacklevel=2)
        return export.count

    async def _vector_field(self, name: str) -> Field:
        """Returns the vector field `name`. If `name` is empty, the collection must have exactly one vector field."""
        fields = [field for field in (await self._info()).fields.values() if field.kind == "vector"]
        if len(candidates := [field for field in fields if name in ("", field.name)]) != 1:
            raise invalid_argument(f"pass field= with one of {', '.join(repr(field.name) for field in fields)}")
        return candidates[0]

    async def _embedding_pages(self, filter: Filter | None, field: Field) -> AsyncIterator[Embeddings]:
        missing_count = 0
        async for page in self._list_pages(filter, embeddings=True):
            rows = {image.id: image.embeddings[field.name] for image in page.images if field.name in image.embeddings}
            missing_count += len(page.images) - len(rows)
            yield Embeddings([*rows], stack_embeddings([*rows.values()], field.dimension))
        if missing_count:
            warnings.warn(f"{missing_count:,} images lack {field.name}, and were left out", stacklevel=4)

    async def _embed(self, inputs: Iterable[pb.EmbedInput], field: Field | None) -> tuple[NDArray[np.float32], Field]:
        """Returns the embeddings of `inputs` and the field that was used. If `field` is None, the server chooses it."""
        request = pb.EmbedRequest(collection=self.name, field=field.name if field else "")
        all_batches = split_into_batches(inputs)
        results: list[pb.EmbedResult] = []

        # Reading and encoding images would block the event loop.
        while batch := await to_thread(next, all_batches, None):
            for embed_input, result in zip(batch, await send_batch(self._connection, request, batch), strict=True):
                if error := from_status(result.error):
                    error.add_note(f"Input {len(results)} failed.")
                    raise error
                if not result.embedding.values:
                    warnings.warn(
                        f"{embed_input.text!r} is outside the model's vocabulary: its embedding is NaN", stacklevel=3
                    )
                elif result.unknown_words:
                    warnings.warn(unknown_words_message(result.unknown_words), stacklevel=3)
                results.append(result)

        field = field or await self._vector_field(request.field)
        nan_embedding = pb.Embedding(values=[math.nan] * field.dimension)
        embeddings = [result.embedding if result.embedding.values else nan_embedding for result in results]
        return stack_embeddings(embeddings, field.dimension), field


def _text_inputs(texts: Iterable[str] | None) -> list[pb.EmbedInput]:
    return [pb.EmbedInput(text=text) for text in to_string_list("the texts", texts)]


def _image_input(image: ImageInput) -> pb.EmbedInput:
    if not isinstance(content := to_bytes_or_embedding(image), bytes):
        raise invalid_argument("this is an embedding already; embed_many takes a list of images")
    return pb.EmbedInput(image=content)
