"""The classes of zero-shot classification, as `classify` and `tags` accept them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias

from omma._proto import api_pb2 as pb
from omma._values import to_string_list
from omma.errors import invalid_argument
from omma.results import Field, unknown_words_message

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

Classes: TypeAlias = Iterable[str] | Mapping[str, Any]
"""Class names, or a dict from each name to a description or an embedding."""

_LOWEST_COSINE_SIMILARITY = -1


@dataclass(frozen=True)
class ClassEmbeddings:
    """Classes with their embeddings in the vector space of `field`."""

    field: Field
    names: list[str]
    matrix: NDArray[np.float32]
    """One unit-length row for each name. It is NaN for a class outside the model's vocabulary."""
    has_ignored_words: bool
    """Whether the model knows only some of the words of a class."""

    def to_tag_settings(self, classes: Classes) -> pb.TagSettings:
        """Returns the settings of a tags field with the known classes. `classes` is the argument that was embedded."""
        import numpy as np

        known = {name: row for name, row in zip(self.names, self.matrix, strict=True) if not np.isnan(row).any()}
        settings = pb.TagSettings(names=[*known])
        # The server embeds plain names itself, and then chooses a minimum score that suits the model.
        if isinstance(classes, Mapping) or self.has_ignored_words:
            # The server subtracts the first row from image embeddings. With zeros, the scores are cosine similarities.
            settings.embeddings.data = np.vstack([np.zeros(self.field.dimension), *known.values()]).astype("<f4").tobytes()
            settings.min_score = _LOWEST_COSINE_SIMILARITY
        return settings


def to_definitions(classes: Classes) -> dict[str, Any]:
    """Returns the description or the embedding of each class. Raises InvalidArgumentError if there are no classes."""
    names = to_string_list("the classes", classes)
    if not names:
        raise invalid_argument("pass at least one class, such as ['cat', 'dog']")
    return dict(classes) if isinstance(classes, Mapping) else {name: name for name in names}


def vocabulary_warning(name: str, text: str, result: pb.EmbedResult) -> str | None:
    """Returns a warning if the model does not know all words of `text`, which describes the class `name`."""
    if not result.embedding.values:
        advice = f"describe it in other words, as in {{{name!r}: 'a …'}}"
        return f"{text!r} is outside the model's vocabulary, so {name!r} is never assigned: {advice}"
    return unknown_words_message(result.unknown_words) if result.unknown_words else None


def combine_embeddings(
    definitions: Mapping[str, Any], text_results: Mapping[str, pb.EmbedResult], field: Field
) -> ClassEmbeddings:
    """Combines the supplied embeddings with those of the descriptions. Both dicts are keyed by class name.

    Raises InvalidArgumentError if a supplied embedding is invalid, or if the model knows none of the classes.
    """
    import numpy as np

    matrix = np.full((len(definitions), field.dimension), np.nan, np.float32)
    for row, (name, definition) in enumerate(definitions.items()):
        if name not in text_results:
            matrix[row] = _normalize(name, definition, field.dimension)
        elif values := text_results[name].embedding.values:
            matrix[row] = values
    if np.isnan(matrix).all():
        raise invalid_argument(f"{field.name} knows none of the classes; describe them in other words")

    has_ignored_words = any(result.unknown_words and result.embedding.values for result in text_results.values())
    return ClassEmbeddings(field, [*definitions], matrix, has_ignored_words)


def _normalize(name: str, values: Any, dimension: int) -> NDArray[np.float32]:
    import numpy as np

    error = invalid_argument(f"{name!r} needs a description, or a finite, nonzero embedding of {dimension} dimensions")
    try:
        embedding = np.array(values, np.float32)
    except (TypeError, ValueError):
        raise error from None
    if embedding.shape != (dimension,) or not np.isfinite(embedding).all() or not embedding.any():
        raise error
    embedding /= np.linalg.norm(embedding)
    return embedding
