"""Result types that hold NumPy matrices. `omma.results` re-exports them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from omma._proto import api_pb2 as pb
from omma._tables import BASE_NAMESPACE, to_frame

_FLOAT32_BYTES = 4
if TYPE_CHECKING:
    import numpy as np
    import pandas
    from numpy.typing import NDArray


def stack_embeddings(embeddings: list[pb.Embedding], dimension: int) -> NDArray[np.float32]:
    """Returns a matrix of shape (embeddings, dimension)."""
    import numpy as np

    # The last bytes of a serialized Embedding are its packed float32 values, which NumPy can use directly.
    packed = bytearray().join(embedding.SerializeToString()[-_FLOAT32_BYTES * dimension :] for embedding in embeddings)
    return np.frombuffer(packed, np.float32).reshape(len(embeddings), dimension)


class Embeddings(NamedTuple):
    """The embeddings of one field: `ids, X = photos.embeddings()`."""

    ids: list[str]
    """The image IDs, in ascending order."""
    matrix: NDArray[np.float32]
    """The unit-length embeddings, with shape (images, dimension)."""


@dataclass(frozen=True, repr=False, eq=False)
class Classification:
    """The result of `CollectionEmbeddings.classify`."""

    ids: list[str]
    classes: list[str]
    scores: NDArray[np.float32]
    """Cosine similarities, with shape (images, classes). NaN for classes outside the model's vocabulary."""

    @property
    def labels(self) -> dict[str, str]:
        """The best class of each image, by its ID."""
        import numpy as np

        return {id: self.classes[best] for id, best in zip(self.ids, np.nanargmax(self.scores, axis=1), strict=True)}

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a row for each image, with its `id`, the `label` and `score` of its best class, and a column
        `score_NAME` for each class. Requires pandas.
        """
        import numpy as np
        import pandas

        table = to_frame(
            ({BASE_NAMESPACE: {"id": id, "label": label}} for id, label in self.labels.items()), ["id", "label"]
        )
        table["score"] = np.nanmax(self.scores, axis=1)
        return table.join(pandas.DataFrame(self.scores, columns=[f"score_{name}" for name in self.classes]))

    def __repr__(self) -> str:
        counts = Counter(self.labels.values()).most_common()
        return "\n".join(f"{count:>7,}  {name}" for name, count in counts) or "no images"
