"""Tests labels, recommendations and subscriptions."""

import asyncio
import threading
import time
import warnings
from datetime import timedelta
from pathlib import Path

import numpy as np
import pytest

import omma
from omma import errors
from tests.drawing import draw


def test_what_differs_within_classes_is_learned_away(db: omma.Client, tmp_path: Path) -> None:
    things, rng = db.collection("labeled", create=True, dimension=20), np.random.default_rng(1)
    centers, spread = rng.normal(size=(10, 20)), np.array([6] * 3 + [0.4] * 17)
    things.ingest((str(n), centers[n % 10] + spread * rng.normal(size=20), {"kind": n % 10}) for n in range(200))
    with pytest.warns(UserWarning, match="1 ids are of no image, such as 'gone'"):
        tried = things.learn({str(n): n % 10 for n in range(200)} | {"gone": 1}, dry_run=True)
    assert (tried.field, tried.job_id, tried.images, len(things.info().fields)) == ("", None, 200, 1)
    assert "a real run would add a field" in repr(tried)
    learned = things.learn("kind")
    with pytest.warns(UserWarning, match="'learned' was learned from labels"):
        assert "far too high" in repr(things.evaluate("kind", queries=8))
    assert not things.evaluate("kind", queries=8, fields="default").warnings
    assert not things.evaluate("kind", queries=8, held_back=True).warnings
    before, after = (learned.new_classes[method].mean_average_precision for method in ("none", learned.method))
    assert after > before + 0.2 and f"{after:.3f}" in repr(learned)
    model = things.info().fields[things.info().default_field]
    assert (model.name, model.input, model.source) == ("learned", "default", "projection")
    assert {hit["kind"] for hit in things.search(image_id="3")} == {3}

    own = things.get("3", embeddings=True).embeddings["default"]
    assert {hit["kind"] for hit in things.search(embedding=own)} == {3}
    with pytest.warns(UserWarning, match="the file lacks .*: learned"):
        things.to_parquet(tmp_path / "all.parquet")
    again = things.ingest(tmp_path / "all.parquet")
    assert (again.processed, again.failed) == (200, [])

    hits = things.recommend(["1", "11", "2"], ["21"], k=6)
    assert {(hit["kind"], int(hit.seed_id) % 10) for hit in hits} == {(1, 1), (2, 2)}
    assert list(hits.to_pandas()["seed_id"]) == [hit.seed_id for hit in hits]
    assert len({hit["kind"] for hit in things.search(image_id="3", k=3, diversity=1)}) > 1
    with pytest.raises(errors.InvalidArgumentError, match="learning needs 40"):
        things.learn({"1": "a", "2": "a"})


def test_an_evaluation_has_the_figures_that_one_gets_by_hand(db: omma.Client) -> None:
    things = db.collection("evaluated", create=True, dimension=2)
    # Points on a circle, by their angles. The last cat is among the dogs.
    kinds = {0: "cat", 5: None, 10: "cat", 50: "dog", 60: "dog", 75: "cat"}
    things.ingest((f"{a:02}", [np.cos(np.radians(a)), np.sin(np.radians(a))], {"kind": kind}) for a, kind in kinds.items())
    found = things.evaluate("kind", k=2)
    average = (2 * (1 + 2 / 4) / 2 + 2 + (1 / 3 + 2 / 4) / 2) / 5
    assert (found.precision, found.recall, found.mean_average_precision) == pytest.approx((0.4, 0.6, average))
    assert found.confusion_matrix().to_numpy().tolist() == [[2, 1], [0, 2]]
    assert [*found.by_class()["queries"].items()] == [("cat", 3), ("dog", 2)]
    assert things.evaluate("kind", filter="id != '75'").mean_average_precision == 1
    with pytest.warns(UserWarning, match="1 labels were left out|1 images are the only ones"):
        assert len(things.evaluate({"00": 1, "10": 1, "50": 2, "gone": 2}).warnings) == 2


def test_a_waiting_reader_gets_a_new_image(db: omma.Client, photos: omma.Collection) -> None:
    photos.put("old", draw(1))
    created = photos.subscriptions.create("ones", draw(1), min_score=0.99, filter={"camera": 1})
    assert photos.subscriptions.list() == [created] and created.keep == timedelta(days=7)
    writer = threading.Timer(0.3, lambda: photos.ingest((f"{n}", draw(1 + n // 2), {"camera": n % 2}) for n in range(4)))
    writer.start()
    event = next(photos.subscriptions.events("ones"))
    writer.join()
    assert (event.image_id, event.after_gap, [*photos.subscriptions.events("ones", event.cursor, wait=False)]) == (
        "1",
        False,
        [],
    )

    async def read() -> list[str]:
        async with omma.aio.connect(db.address) as other:
            return [
                event.image_id
                async for event in (await other.collection(photos.name)).subscriptions.events("ones", wait=False)
            ]

    assert asyncio.run(read()) == ["1"]
    photos.subscriptions.delete("ones")
    with pytest.raises(errors.NotFoundError, match="no subscription"):
        next(photos.subscriptions.events("ones"))


def test_a_late_reader_is_told_what_it_has_missed(db: omma.Client) -> None:
    things = db.collection("short-lived", create=True, dimension=2)
    things.subscriptions.create("all", [1.0, 0.0], min_score=-1, retention=timedelta(seconds=3))
    things.put("read", [1.0, 0.0])
    cursor, deadline = next(things.subscriptions.events("all")).cursor, time.monotonic() + 60
    things.put("missed", [1.0, 0.0])
    with warnings.catch_warnings(action="error"):
        while [*things.subscriptions.events("all", wait=False)]:
            assert time.monotonic() < deadline
            time.sleep(0.2)
    things.put("new", [1.0, 0.0])
    with pytest.warns(UserWarning, match="were missed"):
        assert [(e.image_id, e.after_gap) for e in things.subscriptions.events("all", cursor, wait=False)] == [("new", True)]
