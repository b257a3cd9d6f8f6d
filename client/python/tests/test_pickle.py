"""Tests that clients and collections can be sent to other processes, as Ray and Spark do."""

import asyncio
import multiprocessing
import pickle
from concurrent.futures import ProcessPoolExecutor

import omma


def test_a_collection_works_in_another_process(db: omma.Client) -> None:
    vectors = db.collection("pickled", create=True, dimension=2)
    vectors.upsert("a", [1.0, 0.0])
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        assert pool.submit(vectors.count).result() == 1


def test_closing_a_copy_keeps_the_local_server_running(db: omma.Client) -> None:
    with pickle.loads(pickle.dumps(db)) as copy:
        assert copy.address == db.address
    db.collections()


def test_a_copy_keeps_the_settings_and_the_session(db: omma.Client) -> None:
    async def check() -> None:
        async with omma.aio.connect(db.address, api_key="secret", timeout=60, consistency="session") as client:
            vectors = await client.collection("pickled-async", create=True, dimension=2)
            await vectors.upsert("a", [1.0, 0.0])

            async with pickle.loads(pickle.dumps(client)) as copy:
                assert copy._connection.settings == client._connection.settings
                assert copy._connection.session.tokens() == client._connection.session.tokens() != []
                assert await (await copy.collection(vectors.name)).count() == 1

    asyncio.run(check())
