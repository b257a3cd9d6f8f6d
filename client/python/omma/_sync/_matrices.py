# Generated from omma/aio/_matrices.py by `generate`. Do not edit.
"""Reads and computes the embeddings of a collection."""

from __future__ import annotations

import math
import os
import warnings
from collections.abc import Iterator, Iterable
from typing import TYPE_CHECKING

from omma._classes import ClassEmbeddings, Classes, combine_embeddings, to_definitions, vocabulary_warning
from omma._filters import Filter
from omma._images import ImageInput, to_bytes_or_embedding
from omma._matrices import stack_embeddings
from omma._proto import api_pb2 as pb
from omma._queries import split_into_batches
from omma._values import to_string_list
from omma._sync._base import CollectionBase
from omma._sync._batches import send_batch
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

    def embeddings(self, filter: Filter | None = None, *, field: str = "") -> Embeddings:
        """Returns the IDs and embeddings of the images that match the filter. Warns about images that lack the field."""
        import numpy as np

        parts = [part for part in self._embedding_pages(filter, self._vector_field(field))]
        return Embeddings([id for part in parts for id in part.ids], np.concatenate([part.matrix for part in parts]))

    def embed(
        self, image: ImageInput | None = None, /, *, text: str | None = None, field: str = ""
    ) -> NDArray[np.float32]:
        """Returns the embedding of an image or a text, of the shape (dimension,). See `embed_many`."""
        images = None if image is None else [image]
        texts = None if text is None else [text]
        return (self.embed_many(images, texts=texts, field=field)).ravel()

    def embed_many(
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
        vector_field = self._vector_field(field)
        request = pb.EmbedRequest(collection=self.name, field=vector_field.name)
        nan_embedding = pb.Embedding(values=[math.nan] * vector_field.dimension)

        embeddings = []
        for text, result in self._embed(request, inputs):
            if not result.embedding.values:
                warnings.warn(f"{text!r} is outside the model's vocabulary: its embedding is NaN", stacklevel=2)
            elif result.unknown_words:
                warnings.warn(unknown_words_message(result.unknown_words), stacklevel=2)
            embeddings.append(result.embedding if result.embedding.values else nan_embedding)
        return stack_embeddings(embeddings, vector_field.dimension)

    def classify(self, classes: Classes, *, filter: Filter | None = None, field: str = "") -> Classification:
        """Scores each image that matches the filter for each class, without any labels (zero-shot). Stores nothing.

        - `classes`: class names, or a dict from names to descriptions: `{"outerwear": "a jacket or a coat"}`. If you
          run the model yourself, pass embeddings instead of descriptions. A class outside the model's vocabulary is
          never assigned, and causes a warning. Raises InvalidArgumentError if all classes are unknown.
        - `field`: the field to use. Default: the same field as for text search.
        """
        import numpy as np

        embedded = self._embed_classes(classes, field)
        parts = [(ids, matrix @ embedded.matrix.T) for ids, matrix in self._embedding_pages(filter, embedded.field)]
        return Classification(
            [id for ids, _ in parts for id in ids], embedded.names, np.concatenate([scores for _, scores in parts])
        )

    def _vector_field(self, name: str) -> Field:
        """Returns the vector field `name`. If `name` is empty, the collection must have exactly one vector field."""
        fields = [field for field in (self._info()).fields.values() if field.kind == "vector"]
        if len(candidates := [field for field in fields if name in ("", field.name)]) != 1:
            raise invalid_argument(f"pass field= with one of {', '.join(repr(field.name) for field in fields)}")
        return candidates[0]

    def _embedding_pages(self, filter: Filter | None, field: Field) -> Iterator[Embeddings]:
        missing_count = 0
        for page in self._list_pages(filter, embeddings=True):
            rows = {image.id: image.embeddings[field.name] for image in page.images if field.name in image.embeddings}
            missing_count += len(page.images) - len(rows)
            yield Embeddings([*rows], stack_embeddings([*rows.values()], field.dimension))
        if missing_count:
            warnings.warn(f"{missing_count:,} images lack {field.name}, and were left out", stacklevel=4)

    def _embed_classes(self, classes: Classes, field: str, stacklevel: int = 3) -> ClassEmbeddings:
        """Embeds the classes, and warns about unknown words. If `field` is empty, uses the field of text searches."""
        definitions = to_definitions(classes)
        texts = {name: text for name, text in definitions.items() if isinstance(text, str)}
        request = pb.EmbedRequest(collection=self.name, field=field)

        text_results = {}
        for name, (text, result) in zip(texts, self._embed(request, _text_inputs(texts.values())), strict=True):
            if warning := vocabulary_warning(name, text, result):
                warnings.warn(warning, stacklevel=stacklevel)
            text_results[name] = result
        return combine_embeddings(definitions, text_results, self._vector_field(request.field))

    def _embed(self, request: pb.EmbedRequest, inputs: Iterable[pb.EmbedInput]) -> list[tuple[str, pb.EmbedResult]]:
        """Returns the text, if any, and the result of each input. Sets an empty `request.field` to the server's choice."""
        all_batches = split_into_batches(inputs)
        results: list[tuple[str, pb.EmbedResult]] = []

        # Reading and encoding images would block the event loop.
        while batch := next(all_batches, None):
            for embed_input, result in zip(batch, send_batch(self._connection, request, batch), strict=True):
                if error := from_status(result.error):
                    error.add_note(f"Input {len(results)} failed.")
                    raise error
                results.append((embed_input.text, result))
        return results


def _text_inputs(texts: Iterable[str] | None) -> list[pb.EmbedInput]:
    return [pb.EmbedInput(text=text) for text in to_string_list("the texts", texts)]


def _image_input(image: ImageInput) -> pb.EmbedInput:
    if not isinstance(content := to_bytes_or_embedding(image), bytes):
        raise invalid_argument("this is an embedding already; embed_many takes a list of images")
    return pb.EmbedInput(image=content)
