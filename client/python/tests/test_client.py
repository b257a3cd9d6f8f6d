"""Tests the API with a real server."""

import asyncio
import io
import threading
from collections.abc import Callable
from datetime import UTC, date, datetime
from typing import Any

import numpy as np
import pytest
from google.protobuf import any_pb2
from google.protobuf.message import Message
from PIL import Image

import omma
from omma import errors
from omma._proto import api_pb2 as pb
from omma._sync._connection import Connection
from tests.drawing import draw, jpeg
from tests.hints import expect_hint


def pack_any(message: Message) -> Any:
    packed = any_pb2.Any()
    packed.Pack(message)
    return packed


def test_upsert_and_search(photos: omma.Collection) -> None:
    for number in range(5):
        assert photos.upsert(f"{number}.jpg", draw(number), {"number": number, "even": number % 2 == 0}) == "created"
    assert photos.upsert("0.jpg", draw(0), {"number": 0, "even": True}) == "unchanged"
    assert photos.upsert("0.jpg", draw(0), {"number": 0.5, "even": True}) == "updated"

    hits = photos.search(jpeg(draw(3), quality=90), k=3)
    assert (hits[0].id, hits[0]["number"], len(hits)) == ("3.jpg", 3, 3)
    assert hits[0].score > hits[1].score + 0.05
    assert {hit.id for hit in photos.search(draw(3), filter="even = true and number >= 2")} == {"2.jpg", "4.jpg"}
    with pytest.warns(UserWarning, match="no image has an attribute 'numer'"):
        assert photos.search(draw(3), filter="even = true and not numer < 2 and numer = 3") == []
    assert "3.jpg" not in {hit.id for hit in photos.search(image_id="3.jpg")}
    assert photos.search(draw(3), min_score=0.95)[0].id == "3.jpg"
    assert photos.search(text="a zebra") and not photos.search(text="a zebra", min_relevance=0.5)
    assert photos.search_many([{"text": "a zebra"}], min_relevance=0.5) == [[]]


def test_search_accepts_all_image_input_types(photos: omma.Collection) -> None:
    data = jpeg(draw(1), quality=95)
    photos.upsert("a", data)
    with io.BytesIO(data) as file:
        forms: list[Any] = [data, bytearray(data), file, Image.open(io.BytesIO(data)), draw(1), draw(1) / 255.0]
        for form in forms:
            assert photos.search(form)[0].score > 0.9, type(form)

    embedding = photos.get("a", embeddings=True).embedding
    assert embedding is not None
    for vector in (embedding, list(embedding), np.asarray(embedding)):
        assert photos.search(vector)[0].score == pytest.approx(1)
        assert photos.search(embedding=vector)[0].score == pytest.approx(1)
    with pytest.raises(errors.InvalidArgumentError, match=r"'a.jpg' does not exist in the folder.*text=.*image_id="):
        photos.search("a.jpg")
    with pytest.raises(errors.InvalidArgumentError, match=r"the query is empty"):
        photos.search()


def test_queries_with_several_targets(photos: omma.Collection) -> None:
    for number in range(6):
        photos.upsert(str(number), draw(number), {"product": str(number // 2)})

    by_examples = photos.search(more=["1", "2"], less=["3"], k=10)
    assert {hit.id for hit in by_examples} == {"0", "4", "5"}
    weighted = photos.search(targets=[{"image_id": "1"}, {"image_id": "2"}, {"image_id": "3", "weight": -0.5}])
    assert [hit.id for hit in weighted] == [hit.id for hit in by_examples]

    grouped = photos.search(draw(1), group_by="product")
    assert sorted(str(hit["product"]) for hit in grouped) == ["0", "1", "2"]
    batch_hits = photos.search_many(({"image_id": str(number)} for number in range(6)), k=1)
    assert len(batch_hits) == 6 and all(len(hits) == 1 for hits in batch_hits)

    queries: list[omma.Query] = [{"image_id": "1", "more": ["2"], "filter": {"product": "0"}, "k": 5}, {"text": "a cat"}]
    assert [len(hits) for hits in photos.search_many(queries, k=2)] == [1, 2]
    with pytest.raises(errors.InvalidArgumentError, match="a query has no field 'limit'; its fields are image"):
        photos.search_many([{"image_id": "1", "limit": 5}])
    with pytest.warns(UserWarning, match="no image has an attribute 'produkt'"):
        assert len(photos.search(image_id="1", group_by="produkt", accuracy=4)) == 5

    hits = photos.search(text="a cat")
    assert 0 < hits.seconds < 30 and hits.complete and hits.unknown_words == ()


def test_attributes_keep_their_types(photos: omma.Collection) -> None:
    taken = datetime(2024, 5, 1, 12, 30, 0, 250, UTC)
    attributes = {"text": "x", "int": 2**62, "float": 0.5, "yes": True, "taken": taken, "tags": ["b", "a"], "odd name": 1}
    photos.upsert(
        "a", draw(1), {**attributes, "missing": None, "nan": float("nan"), "day": date(2024, 5, 1), "numpy": np.int64(3)}
    )
    stored = photos.get("a").attributes
    assert stored == {**attributes, "day": datetime(2024, 5, 1, tzinfo=UTC), "numpy": 3}
    assert type(stored["yes"]) is bool and type(stored["int"]) is int
    with pytest.raises(errors.InvalidArgumentError, match=r"the attribute 'bad' has the value {}"):
        photos.upsert("a", draw(1), {"bad": {}})


def test_list_count_and_delete(photos: omma.Collection) -> None:
    colors = ["red", "red", "blue"]
    for number, color in enumerate(colors):
        photos.upsert(f"{number}", draw(number), {"color": color, "price": 10 - number})
    assert [image.id for image in photos.list(order_by="price")] == ["2", "1", "0"]
    assert [image.id for image in photos.list("color = 'red'", order_by="-price")] == ["0", "1"]
    assert [image.id for image in photos.get_many(["2", "gone", "0"])] == ["2", "0"]
    assert Image.open(io.BytesIO(photos.thumbnail("1"))).size == (128, 96)
    assert (photos.count(), photos.count("price < 10"), photos.info().images) == (3, 2, 3)
    assert photos.facet("color") == [("red", 2), ("blue", 1)]
    assert photos.facet("color", limit=1).truncated
    with pytest.raises(errors.InvalidArgumentError, match="matches all 3 images"):
        photos.delete(filter="prize != 3")

    page = photos.page({"color": ["red", "blue"]}, size=2, order_by="price")
    assert [
        image.id for image in [*page, *photos.page({"color": ["red", "blue"]}, after=page.next_page, order_by="price")]
    ] == [
        "2",
        "1",
        "0",
    ]
    assert photos.delete([]) == 0
    assert photos.delete(filter={"color": "blue"}) == 1
    assert photos.delete(["0", "gone"], "gone") == 1
    with pytest.raises(errors.NotFoundError) as raised:
        photos.get("0")
    assert raised.value.reason == "IMAGE_NOT_FOUND"


def test_facet_and_order_warn_about_unknown_attributes(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"odd name": 1, "price": 5})
    assert photos.get("a").attributes == {"odd name": 1, "price": 5}
    assert expect_hint("no image has an attribute 'prize'", lambda: photos.facet("prize")) == []
    assert expect_hint("no image has an attribute 'prize'", lambda: photos.page(order_by="-prize")) == []


def test_errors_include_advice(db: omma.Client, photos: omma.Collection) -> None:
    with pytest.raises(errors.InvalidArgumentError) as raised:
        photos.upsert("a", b"these bytes are no picture")
    assert raised.value.reason == "INVALID_IMAGE"
    with pytest.raises(errors.NotFoundError, match=r"create=True"):
        db.collection("nowhere").count()
    with pytest.raises(errors.InvalidArgumentError, match=r"k must be a number from 1 to 1000, not 2000"):
        photos.search(draw(1), k=2000)
    with pytest.raises(errors.InvalidArgumentError) as field:
        photos.upsert("a\n", draw(1))
    assert field.value.fields and "id" in field.value.fields[0].field

    with (
        pytest.raises(errors.UnavailableError, match=r"cannot reach 127.0.0.1:1: .*refused.*omma.local"),
        omma.connect("127.0.0.1:1"),
    ):
        pass
    with pytest.raises(errors.InvalidArgumentError, match="not a valid endpoint"):
        omma.connect("ftp://x")
    with pytest.raises(errors.InvalidArgumentError, match=r"cannot read no.pem: No such file.*must name a PEM file"):
        omma.connect("https://x", ca="no.pem")
    with pytest.raises(errors.InvalidArgumentError, match=r"'Pictres' does not exist in the folder /"):
        photos.ingest("Pictres")
    with pytest.raises(errors.UnavailableError, match="refused"):
        omma.connect("127.0.0.1:1").collection("photos").ingest([("a", draw(1))])


def test_collection_with_supplied_embeddings(db: omma.Client) -> None:
    vectors = db.collection("vectors", create=True, dimension=3, vector_space="mine", image_url="https://example.com/{id}")
    assert db.collection("precise", create=True, dimension=3, quantization="i16").info().quantization == "i16"
    vectors.upsert("x", [1.0, 0.0, 0.0])
    assert [(hit.score, hit.relevance) for hit in vectors.search([2.0, 0.0, 0.0])] == [(1, None)]
    with pytest.raises(errors.PreconditionError, match=r"not calibrated"):
        vectors.search([2.0, 0.0, 0.0], min_relevance=0.5)

    info = vectors.info()
    assert (info.dimension, info.vector_space, info.image_url) == (3, "mine", "https://example.com/{id}")
    assert "vectors" in [entry.name for entry in db.collections()]
    with pytest.raises(errors.InvalidArgumentError, match=r"with dimension 3, not 4"):
        db.collection("vectors", create=True, dimension=4)
    with pytest.raises(errors.PreconditionError):
        vectors.upsert("picture", draw(1))

    db.delete_collection("vectors")
    assert "vectors" not in [entry.name for entry in db.collections()]
    assert db.status().health == "healthy" and db.status().nodes[0].device == "cpu"


def test_a_deleted_collection_can_be_undeleted_until_it_is_purged(db: omma.Client) -> None:
    db.collection("mistake", create=True).upsert("a", draw(1))
    db.delete_collection("mistake")
    [deleted] = [entry for entry in db.deleted_collections() if entry.name == "mistake"]
    assert (deleted.purge_time - deleted.deleted).days == 7
    assert db.undelete_collection("mistake", uid=deleted.uid, new_name="recovered").count() == 1
    db.delete_collection("recovered")
    db.purge_collection("recovered")

    db.collection("recovered", create=True)
    db.delete_collection("recovered", purge=True)
    with pytest.raises(errors.NotFoundError, match="deleted_collections"):
        db.undelete_collection("recovered")


def test_results_render_as_html_text_and_tables(photos: omma.Collection) -> None:
    photos.upsert("<a>", draw(1), {"color": "red"})
    hits = photos.search(draw(1))
    html = hits._repr_html_()
    assert "data:image/jpeg;base64,/9j/" in html and "&lt;a&gt;" in html and "<a>" not in html
    assert repr(hits) == f"{hits[0].score:.3f}  <a>  relevance 0.99  color=red" and repr(hits[:0]) == "no images"
    table = hits.to_pandas()
    assert list(table.columns) == ["id", "score", "relevance", "color", "omma.colors", *hits[0].file_attributes]
    assert "data:image/jpeg" in photos.get_many(["<a>"])[:1]._repr_html_()


def test_overloaded_batch_queries_are_retried(photos: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(6):
        photos.upsert(str(number), draw(number))

    call = Connection.call
    sizes = []

    def reject_after_two(connection: Any, method: str, request: Any, *args: Any) -> Any:
        response: Any = call(connection, method, request, *args)
        sizes.append(len(request.queries))
        for result in response.results[2:]:
            result.error.CopyFrom(
                pb.Status(
                    code=8,
                    message="busy",
                    details=[pack_any(pb.ErrorInfo(reason="OVERLOADED", domain="omma")), pack_any(pb.RetryInfo())],
                )
            )
        return response

    monkeypatch.setattr(Connection, "call", reject_after_two)
    hits = photos.search_many([{"image": draw(number)} for number in range(6)], k=1)
    assert ([result[0].id for result in hits], sizes) == ([*"012345"], [6, 4, 2])

    monkeypatch.undo()
    with pytest.raises(errors.NotFoundError) as raised:
        photos.search_many([{"image_id": "0"}, {"image_id": "gone"}])
    assert raised.value.__notes__ == ["Query 1 failed."]


def test_filters_warn_about_unknown_attributes(photos: omma.Collection) -> None:
    assert photos.count("colur = 'red'") == 0, "an empty collection causes no warning"
    photos.upsert("a", draw(1), {"color": "red"})
    calls: list[Callable[[], Any]] = [
        lambda: photos.search(draw(1), filter="colur = 'red'"),
        lambda: photos.search_many([{"image_id": "a"}, {"image": draw(1), "filter": {"colur": "red"}}]),
        lambda: photos.count("colur = 'red'"),
        lambda: photos.page("colur = 'red'", order_by="color"),
        lambda: [*photos.list("colur = 'red'")],
        lambda: photos.delete(filter="colur = 'red'"),
        lambda: photos.facet("colur"),
    ]

    for call in calls:
        expect_hint("no image has an attribute 'colur'", call)
    assert photos.count("color = 'blue'") == 0


def test_a_date_in_the_text_is_a_filter_only_on_request(photos: omma.Collection) -> None:
    for year in (2019, 2020):
        photos.upsert(str(year), draw(year), {"taken": datetime(year, 7, 1, tzinfo=UTC)})
    with pytest.warns(UserWarning, match="july"):
        literal = photos.search(text="a dog July 2019")
    assert (len(literal), literal.date_filter) == (2, "")
    hits = photos.search(text="July 2019", parse_dates=True)
    assert ([hit.id for hit in hits], hits.date_filter) == (["2019"], "taken >= 2019-07-01 and taken <= 2019-07-31")
    assert "the filter taken" in hits._repr_html_()


def test_search_warns_about_unknown_words(db: omma.Client, photos: omma.Collection) -> None:
    photos.upsert("a", draw(1))
    with pytest.warns(UserWarning, match=r"ignored them: zzqx\. `omma model get siglip2`") as caught:
        hits = photos.search(text="dog zzqx")
    assert caught[0].filename == __file__, "the warning names the caller's line"
    assert hits.unknown_words == ("zzqx",) and len(hits) == 1
    assert "ignored them: zzqx. " in hits._repr_html_()
    with pytest.warns(UserWarning, match="ignored them: zzqx, grblfx[.]") as caught:
        photos.search_many([{"text": "dog zzqx"}, {"text": "cat grblfx"}, {"text": "bird zzqx"}])
    assert (len(caught), caught[0].filename) == (1, __file__)

    async def search() -> None:
        async with omma.aio.connect(db.address) as client:
            await (await client.collection(photos.name)).search(text="dog zzqx")

    with pytest.warns(UserWarning, match="zzqx") as caught:
        asyncio.run(search())
    assert caught[0].filename == __file__
    assert "ignored" not in photos.search(text="dog")._repr_html_()


def test_async_upsert_ingest_and_search(db: omma.Client, photos: omma.Collection) -> None:
    async def run_async() -> None:
        async with omma.aio.connect(db.address) as client:
            collection = await client.collection(photos.name)
            await asyncio.gather(*(collection.upsert(str(number), draw(number), {"number": number}) for number in range(8)))
            report = await collection.ingest((str(number), draw(number)) for number in range(8, 12))
            assert report.created == 4
            assert (await collection.search(draw(5)))[0].id == "5"
            assert [image.id async for image in collection.list("number < 2")] == ["0", "1"]
            assert (await collection.search(draw(5)))._repr_html_().count("<img") == 10
            with pytest.raises(errors.NotFoundError):
                await collection.get("gone")

    asyncio.run(run_async())
    assert photos.count() == 12


def test_images_are_not_read_in_the_event_loop(db: omma.Client, photos: omma.Collection) -> None:
    readers = set()

    class File(io.BytesIO):
        def read(self, size: int | None = -1, /) -> bytes:
            readers.add(threading.current_thread())
            return super().read(size)

    async def run_async() -> None:
        async with omma.aio.connect(db.address) as client:
            collection = await client.collection(photos.name)
            assert await collection.upsert("a", File(jpeg(draw(1)))) == "created"
            assert [hit.id for hit in await collection.search(File(jpeg(draw(1))))] == ["a"]
            assert [len(hits) for hits in await collection.search_many([{"image": File(jpeg(draw(1)))}])] == [1]

    asyncio.run(run_async())
    assert readers and threading.main_thread() not in readers


def test_aliases_expiry_and_the_order_of_insertion(db: omma.Client) -> None:
    for name in ("spring", "summer"):
        db.collection(name, create=True, dimension=1, expiry_attribute="expires")
    assert (db.set_alias("current", "spring"), db.aliases()) == (None, {"current": "spring"})

    images = db.collection("current")
    for number in (2, 1, 3):
        images.upsert(str(number), [1.0], {"price": number})

    images.upsert("old", [1.0], {"expires": datetime(2024, 1, 1, tzinfo=UTC)})
    assert [image.id for image in images.list(order="newest")] == ["3", "1", "2"]
    assert [image.id for image in images.page(order="oldest", size=2)] == ["2", "1"]
    assert isinstance(images.get("1").created, datetime)
    assert db.collection("spring").update(expiry_attribute="").expiry_attribute == ""
    assert db.set_alias("current", "summer") == "spring" and images.count() == 0
    assert db.get_alias("current") == "summer"

    db.delete_alias("current")
    with pytest.raises(errors.NotFoundError, match="ALIAS_NOT_FOUND"):
        db.get_alias("current")
    assert db.aliases() == {}


def test_target_recall_and_measured_recall(db: omma.Client) -> None:
    collection = db.collection("recall", create=True, dimension=2, target_recall=0.9)
    collection.upsert("a", [1, 0])
    assert (collection.info().target_recall, list(collection.info().recalls.values())) == (0.9, [1.0])
    assert collection.update(image_url="").target_recall == 0.9
    assert collection.update(target_recall=0.99).target_recall == 0.99
    with pytest.raises(errors.InvalidArgumentError, match="target_recall"):
        collection.update(target_recall=1.0)


def test_index_type_and_query_sample(db: omma.Client) -> None:
    collection = db.collection("sampled", create=True, dimension=4, index="hnsw", query_sample=np.ones((32, 4)))
    collection.add_field("second", 2, query_sample=[[1, 2]] * 40)
    info = collection.add_field("plain", 2)
    assert info.index == "hnsw"
    assert [field.query_sample_size for field in info.fields.values()] == [32, 40, 0]

    with pytest.raises(errors.InvalidArgumentError, match=r"shape \(queries, 2\)"):
        collection.add_field("wrong", 2, query_sample=np.ones((32, 4)))
    with pytest.raises(errors.InvalidArgumentError, match="at least 32"):
        collection.add_field("short", 2, query_sample=np.ones((31, 2)))
