"""A LangChain vector store. Requires `pip install 'omma[langchain]'`."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Iterable, Sequence
from typing import Any, Self

from omma import Collection, Hit, Hits, Image
from omma._images import to_embedding
from omma._proto import api_pb2 as pb
from omma._values import attributes_to_proto, check_string
from omma.errors import invalid_argument

try:
    from langchain_core.documents import Document
    from langchain_core.embeddings import Embeddings
    from langchain_core.vectorstores import VectorStore
except ImportError as error:
    raise ImportError("the vector store needs LangChain: pip install 'omma[langchain]'") from error

__all__ = ["OmmaVectorStore"]

_DOCUMENTS_PER_REQUEST = 64


class OmmaVectorStore(VectorStore):
    """Presents a collection as a vector store. A document's metadata are the image's attributes.

    - `embedding`: the model that embeds documents and queries. Without it, Omma embeds the queries, and the store
      retrieves the images that are in the collection.
    - `content_attribute`: the attribute that holds `page_content`. For an image without it, `page_content` is the ID.

    All searches accept the options of `Collection.search`, such as `filter`.
    """

    def __init__(
        self, collection: Collection, embedding: Embeddings | None = None, *, content_attribute: str = "page_content"
    ) -> None:
        if not isinstance(collection, Collection):
            raise invalid_argument("pass a synchronous collection, such as omma.connect().collection(name)")
        self.collection = collection
        self._embedding = embedding
        self._content_attribute = content_attribute

    @classmethod
    def from_texts(
        cls,
        texts: list[str],
        embedding: Embeddings,
        metadatas: list[dict[str, Any]] | None = None,
        *,
        ids: list[str] | None = None,
        **kwargs: Any,
    ) -> Self:
        """Creates a store for the existing collection `collection=`, and adds texts to it."""
        store = cls(embedding=embedding, **kwargs)
        store.add_texts(texts, metadatas, ids=ids)
        return store

    @property
    def embeddings(self) -> Embeddings | None:
        """The embedding model, or None if Omma embeds the queries."""
        return self._embedding

    def add_texts(
        self,
        texts: Iterable[str],
        metadatas: list[dict[str, Any]] | None = None,
        *,
        ids: Sequence[str | None] | None = None,
        **kwargs: Any,
    ) -> list[str]:
        """Upserts texts, and returns their IDs. Raises the first error, in which case some texts may have been stored."""
        if self._embedding is None:
            raise invalid_argument("pass embedding= to the store to add texts, or add images with store.collection.ingest")

        texts = list(texts)
        metadatas = metadatas or [{}] * len(texts)
        all_ids = [id or str(uuid.uuid4()) for id in ids or [None] * len(texts)]
        if not len(texts) == len(metadatas) == len(all_ids):
            raise invalid_argument(f"there are {len(texts)} texts, but {len(metadatas)} metadatas and {len(all_ids)} IDs")
        if not texts:
            return []

        # Build the messages here, because `ingest` gives metadata keys such as `boxes` a special meaning.
        images = [*map(self._to_image, all_ids, texts, metadatas)]
        for image, vector in zip(images, self._embedding.embed_documents(texts), strict=True):
            image.embedding.CopyFrom(to_embedding(vector))
        for begin in range(0, len(images), _DOCUMENTS_PER_REQUEST):
            self.collection._upsert_many(images[begin : begin + _DOCUMENTS_PER_REQUEST])
        return all_ids

    def get_by_ids(self, ids: Sequence[str], /) -> list[Document]:
        """Returns the documents that exist."""
        return [self._to_document(image) for image in self.collection.get_many(ids)]

    def delete(self, ids: list[str] | None = None, **kwargs: Any) -> bool:
        """Deletes documents by ID, or by `filter=`. Raises InvalidArgumentError if neither is given."""
        if ids is None:
            self.collection.delete(**kwargs)
        else:
            self.collection.delete(ids, **kwargs)
        return True

    def similarity_search(self, query: str, k: int = 4, **kwargs: Any) -> list[Document]:
        """Returns the `k` best documents for a query."""
        return [self._to_document(hit) for hit in self._search(query, k, **kwargs)]

    def similarity_search_with_score(self, query: str, k: int = 4, **kwargs: Any) -> list[tuple[Document, float]]:
        """Returns the `k` best documents, each with its `Hit.score`. Higher is better."""
        return [(self._to_document(hit), hit.score) for hit in self._search(query, k, **kwargs)]

    def similarity_search_by_vector(self, embedding: list[float], k: int = 4, **kwargs: Any) -> list[Document]:
        """Returns the `k` best documents for an embedding."""
        return [self._to_document(hit) for hit in self.collection.search(embedding=embedding, k=k, **kwargs)]

    def max_marginal_relevance_search(
        self, query: str, k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        """Returns diverse documents for a query. Ignores `fetch_k`: the server chooses the number of candidates."""
        return self.similarity_search(query, k, diversity=1 - lambda_mult, **kwargs)

    def max_marginal_relevance_search_by_vector(
        self, embedding: list[float], k: int = 4, fetch_k: int = 20, lambda_mult: float = 0.5, **kwargs: Any
    ) -> list[Document]:
        """Returns diverse documents for an embedding. Ignores `fetch_k`: the server chooses the number of candidates."""
        return self.similarity_search_by_vector(embedding, k, diversity=1 - lambda_mult, **kwargs)

    def _similarity_search_with_relevance_scores(
        self, query: str, k: int = 4, **kwargs: Any
    ) -> list[tuple[Document, float]]:
        return [(self._to_document(hit), _relevance(hit)) for hit in self._search(query, k, **kwargs)]

    async def _asimilarity_search_with_relevance_scores(
        self, query: str, k: int = 4, **kwargs: Any
    ) -> list[tuple[Document, float]]:
        return await asyncio.to_thread(self._similarity_search_with_relevance_scores, query, k, **kwargs)

    def _search(self, query: str, k: int, **options: Any) -> Hits:
        if self._embedding is None:
            return self.collection.search(text=query, k=k, **options)
        return self.collection.search(embedding=self._embedding.embed_query(query), k=k, **options)

    def _to_image(self, id: str, text: str, metadata: dict[str, Any]) -> pb.NewImage:
        if self._content_attribute in metadata:
            advice = "rename the key, or choose another content_attribute="
            raise invalid_argument(f"the metadata key {self._content_attribute!r} is used for the text; {advice}")
        attributes = attributes_to_proto({**metadata, self._content_attribute: text})
        return pb.NewImage(id=check_string("an ID", id), attributes=attributes)

    def _to_document(self, image: Hit | Image) -> Document:
        metadata: dict[str, Any] = dict(image.attributes)
        content = metadata.pop(self._content_attribute, image.id)
        if image.thumbnail:
            metadata["thumbnail"] = image.thumbnail
        return Document(id=image.id, page_content=str(content), metadata=metadata)


def _relevance(hit: Hit) -> float:
    """Returns the calibrated relevance if the model has one, and otherwise the score, limited to the range 0 to 1."""
    return min(max(hit.score, 0.0), 1.0) if hit.relevance is None else hit.relevance
