"""Runs LangChain's standard suite for vector stores, and tests what it does not cover."""

import asyncio
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from langchain_tests.integration_tests.vectorstores import EMBEDDING_SIZE, VectorStoreIntegrationTests

import omma
from omma.errors import InvalidArgumentError
from omma.langchain import OmmaVectorStore
from tests.drawing import draw
from tests.integrations.support import python_blocks


@pytest.fixture
def store(db: omma.Client) -> Iterator[OmmaVectorStore]:
    collection = db.collection(uuid.uuid4().hex, create=True, dimension=EMBEDDING_SIZE)
    yield OmmaVectorStore.from_texts([], VectorStoreIntegrationTests.get_embeddings(), collection=collection)
    db.delete_collection(collection.name)


class TestStandardSuite(VectorStoreIntegrationTests):
    @pytest.fixture
    def vectorstore(self, store: OmmaVectorStore) -> OmmaVectorStore:
        return store


def test_retrievers(store: OmmaVectorStore) -> None:
    store.add_texts(["a", "b", "c"], [{"page": 1}, {"page": 2}, {"page": 3}])
    diverse = store.as_retriever(search_type="mmr", search_kwargs={"filter": "page > 1"})
    assert [document.page_content for document in diverse.invoke("c")] == ["c", "b"]

    strict = store.as_retriever(search_type="similarity_score_threshold", search_kwargs={"score_threshold": 0.99})
    assert [document.page_content for document in asyncio.run(strict.ainvoke("a"))] == ["a"]


def test_metadata_is_replaced_or_rejected(store: OmmaVectorStore) -> None:
    store.add_texts(["a"], [{"old": 1}], ids=["1"])
    store.add_texts(["a"], [{"external_version": 2}], ids=["1"])
    with pytest.raises(InvalidArgumentError, match="'nested'"):
        store.add_texts(["a"], [{"nested": {"page": 1}}], ids=["1"])
    assert store.get_by_ids(["1"])[0].metadata == {"external_version": 2}


def test_delete_needs_ids_or_a_filter(store: OmmaVectorStore) -> None:
    store.add_texts(["a", "b"], [{"page": 1}, {"page": 2}])
    with pytest.raises(InvalidArgumentError):
        store.delete()
    store.delete([])
    store.delete(filter={"page": 1})
    assert store.collection.count() == 1


def test_the_guide(db: omma.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OMMA_ENDPOINT", db.address)
    db.collection("photos", create=True).upsert("a.jpg", draw(1), {"price": 5})
    namespace: dict[str, Any] = {"embeddings": VectorStoreIntegrationTests.get_embeddings()}
    exec("\n".join(python_blocks("clients/integrations.md", "LangChain")), namespace)

    [document] = namespace["documents"]
    assert document.page_content == "a.jpg"
    assert document.metadata["thumbnail"].startswith(b"\xff\xd8")
    db.delete_collection("photos")
