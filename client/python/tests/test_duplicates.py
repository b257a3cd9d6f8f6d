"""Tests duplicates and copies with a real server."""

import asyncio
import io

import numpy as np
import pytest
from numpy.typing import NDArray
from PIL import Image

import omma
from omma import errors
from omma._proto import api_pb2 as pb
from omma._sync import _duplicates
from omma.results import DuplicateCount, Relation
from tests.drawing import draw, jpeg


def scene(seed: int) -> NDArray[np.uint8]:
    """An image of 512 x 384 pixels with enough corners for verification. Each seed has its own colors, so that a
    crop is more similar to its original than to other scenes.
    """
    rng = np.random.default_rng(seed)
    image = draw(seed, 384, 512)
    for _ in range(150):
        y = rng.integers(0, 380)
        x = rng.integers(0, 508)
        (height, width) = rng.integers(6, 40, 2)
        image[y : y + height, x : x + width] = rng.integers(0, 256)

    tint = [(1, 0.2, 0.2), (0.2, 1, 0.2), (0.2, 0.3, 1), (1, 1, 0.2), (1, 1, 1)][seed % 5]
    tinted: NDArray[np.uint8] = (image * np.array(tint)).astype(np.uint8)
    return tinted


def downscaled_copy(seed: int) -> bytes:
    file = io.BytesIO()
    Image.fromarray(scene(seed)).resize((384, 288)).save(file, "JPEG")
    return file.getvalue()


def crop(seed: int) -> bytes:
    return jpeg(scene(seed)[48:336, 128:448])


@pytest.fixture
def album(photos: omma.Collection) -> omma.Collection:
    """Three groups, one of each kind, and an image without copies."""
    originals = [(name, jpeg(scene(seed))) for seed, name in enumerate("abcd")]
    photos.ingest([*originals, ("a-again", jpeg(scene(0))), ("b-small", downscaled_copy(1)), ("c-crop", crop(2))])
    photos.duplicates.find()
    return photos


def groups(photos: omma.Collection) -> dict[str, tuple[list[str], list[str]]]:
    return {group.id: (group.kept, group.redundant) for group in photos.duplicates.groups()}


def search_ids(photos: omma.Collection, *, collapse_duplicates: bool = False, include_hidden: bool = False) -> set[str]:
    return {
        hit.id for hit in photos.search(scene(0), collapse_duplicates=collapse_duplicates, include_hidden=include_hidden)
    }


def test_groups_are_found_and_listed(db: omma.Client, album: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_duplicates, "_PAGE_SIZE", 1)
    assert groups(album) == {"a": (["a"], ["a-again"]), "b": (["b", "b-small"], []), "c": (["c", "c-crop"], [])}
    assert [group.needs_review for group in album.duplicates.groups()] == [[], ["b-small"], ["c-crop"]]

    images = [image for group in album.duplicates.groups() for image in group.images]
    assert [(image.kind, image.reason, image.decision) for image in images[::2]] == [(None, None, None)] * 3
    expected = [("identical", "first_id"), ("same_image", "more_pixels"), ("part_of", "not_cropped")]
    assert [(image.kind, image.reason) for image in images[1::2]] == expected
    assert images[3].file_attributes["width"] == 384
    assert [group.id for group in album.duplicates.groups("part_of")] == ["c"]

    one = DuplicateCount(1, 0)
    none = DuplicateCount(0, 0)
    assert album.duplicates.counts() == {"identical": one, "same_image": one, "part_of": one, "similar_shot": none}

    album.upsert("d-again", jpeg(scene(3)))
    started = album.duplicates.find(wait=False)
    assert (started.kind, started.ended) == ("find_duplicates", None)

    job = db.jobs.wait(started)
    assert (job.state, job.done_count) == ("done", 1) and f"duplicates in {album.name}: done" in repr(job)
    assert groups(album)["d"] == (["d"], ["d-again"])


def test_decisions_persist_until_reset(album: omma.Collection) -> None:
    initial_groups = groups(album)
    duplicates = album.duplicates
    duplicates.keep("b-small")
    duplicates.not_duplicates(["c", "c-crop"])
    expected_groups = {"a": initial_groups["a"], "b": (["b", "b-small"], [])}
    assert groups(album) == expected_groups

    duplicates.find()
    assert groups(album) == expected_groups
    [group] = duplicates.groups("same_image")
    assert {image.id: (image.reason, image.decision) for image in group.images} == {
        "b": (None, None),
        "b-small": (None, "kept"),
    }

    duplicates.reset("b-small", ["c", "c-crop"])
    duplicates.find()
    assert groups(album) == initial_groups


def test_search_collapses_and_hides_duplicates(album: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    all_ids = search_ids(album)
    redundant = ["a-again", "b-small", "c-crop"]
    assert len(all_ids) == 7 and sorted(id[0] for id in search_ids(album, collapse_duplicates=True)) == [*"abcd"]

    monkeypatch.setattr(_duplicates, "_MAX_IDS_PER_DECISION", 2)
    album.duplicates.hide("a-again", redundant)
    assert (search_ids(album), search_ids(album, include_hidden=True), album.count()) == ({*"abcd"}, all_ids, 7)
    assert [len(hits) for hits in album.search_many([{"image_id": "d"}, {"image_id": "d", "include_hidden": True}])] == [
        3,
        6,
    ]
    assert album.duplicates.counts()["identical"] == DuplicateCount(1, 1)
    assert next(album.duplicates.groups()).images[1].decision == "hidden"

    album.duplicates.reset(redundant)
    assert search_ids(album) == all_ids


def test_search_duplicates_of_one_image(photos: omma.Collection) -> None:
    photos.ingest([("a", jpeg(scene(0))), ("b", jpeg(scene(1))), ("b-crop", crop(1))])
    [whole] = photos.duplicates.search(crop(0))
    assert (whole.id, whole.kind, whole.relation.is_whole, whole.relation.is_copy) == ("a", "part_of", True, True)
    assert whole.relation.box == pytest.approx((0.25, 0.125, 0.625, 0.75), abs=0.02) and 0 < whole.score < 1

    [mirrored] = photos.duplicates.search(scene(0)[:, ::-1])
    assert (mirrored.kind, mirrored.relation.box) == ("same_image", None) and "mirrored" in mirrored.relation.differences
    assert mirrored.relation.transform == pytest.approx((-1, 0, 0, 1, 1, 0), abs=0.02)
    assert [(copy.id, copy.relation.is_whole) for copy in photos.duplicates.search(image_id="b")] == [("b-crop", False)]
    assert photos.duplicates.search(scene(2)) == [] and photos.count() == 3


def test_writes_report_duplicates_on_request(photos: omma.Collection) -> None:
    assert photos.upsert("a", jpeg(scene(0)), find_duplicates=True).duplicates == []
    result = photos.upsert("a-again", jpeg(scene(0)), {"price": 1}, find_duplicates=True)
    assert (result.effect, [(copy.id, copy.kind) for copy in result.duplicates]) == ("created", [("a", "identical")])
    assert photos.get("a-again").attributes == {"price": 1}
    assert photos.upsert("b", jpeg(scene(1))) == "created"

    report = photos.ingest([("b-small", downscaled_copy(1)), ("c", jpeg(scene(2)))], find_duplicates=True)
    assert {id: [(c.id, c.kind) for c in copies] for id, copies in report.duplicates.items()} == {
        "b-small": [("b", "same_image")]
    }
    assert report.created == 2 and "1 with copies" in repr(report)
    assert photos.ingest([("c-small", downscaled_copy(2))]).duplicates == {}


def test_copies_in_another_collection(db: omma.Client, photos: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_duplicates, "_PAGE_SIZE", 1)
    training = db.collection("training", create=True)
    training.ingest((seed, jpeg(scene(seed))) for seed in range(3))
    photos.ingest([("a", downscaled_copy(0)), ("b", jpeg(scene(3))), ("c", crop(2))])
    leaks = photos.duplicates.compare(training)
    expected = [("a", [("0", "same_image")]), ("c", [("2", "part_of")])]
    assert [(id, [(copy.id, copy.kind) for copy in copies]) for id, copies in leaks] == expected
    assert (leaks.checked_count, leaks.incomplete_count) == (3, 0)

    photos.upsert("bare", photos.get("b", embeddings=True).embedding)
    with pytest.warns(UserWarning, match="1 of 4 images could not be compared fully"):
        assert [id for id, _ in leaks] == ["a", "c"]
    assert (leaks.checked_count, leaks.incomplete_count) == (4, 1)
    with pytest.raises(errors.NotFoundError):
        list(photos.duplicates.compare("misspelled"))


def test_missing_thumbnails_cause_incomplete_results(db: omma.Client, photos: omma.Collection) -> None:
    training = db.collection("no-thumbnails", create=True, thumbnails=False)
    assert training.upsert("a", jpeg(scene(0)), find_duplicates=True).incomplete
    assert training.ingest([("b", jpeg(scene(1)))], find_duplicates=True).duplicates_incomplete == 1

    photos.upsert("a", downscaled_copy(0))

    with pytest.warns(UserWarning, match="thumbnail"):
        assert list(photos.duplicates.compare(training)) == []
    with pytest.warns(UserWarning, match="thumbnail"):
        assert training.duplicates.search(downscaled_copy(0)) == []


def test_invalid_duplicate_requests_are_rejected(photos: omma.Collection) -> None:
    duplicates = photos.duplicates
    with pytest.raises(errors.InvalidArgumentError, match="same_image"):
        list(duplicates.groups("same"))  # type: ignore[arg-type]
    with pytest.raises(errors.InvalidArgumentError, match="either"):
        duplicates.search(draw(1), image_id="a")
    with pytest.raises(errors.InvalidArgumentError, match="embedding"):
        duplicates.search([0.5, 0.5])
    with pytest.raises(errors.InvalidArgumentError, match="collapse_duplicates"):
        photos.search(draw(1), collapse_duplicates=True, group_by="folder")
    with pytest.raises(errors.NotFoundError):
        duplicates.search(image_id="missing")
    with pytest.raises(errors.NotFoundError):
        duplicates.hide("missing")

    duplicates.hide([])


def test_unknown_duplicate_kind_is_not_a_copy() -> None:
    relation = Relation._from_proto(pb.Relation.FromString(b"\x08\x63"))
    assert (str(relation.kind), relation.is_copy) == ("unspecified", False)


def test_the_asynchronous_api(db: omma.Client, photos: omma.Collection) -> None:
    async def run_async() -> None:
        async with omma.aio.connect(db.address) as client:
            collection = await client.collection(photos.name)
            reference = await client.collection("known", create=True)
            await asyncio.gather(collection.upsert("a", draw(1)), reference.upsert("known", draw(1)))
            assert (
                (await collection.upsert("b", draw(1), find_duplicates=True)).duplicates
                == await collection.duplicates.search(image_id="b")
                != []
            )
            assert (await collection.duplicates.find()).state == "done"
            assert [group.redundant async for group in collection.duplicates.groups()] == [["b"]]
            assert [id async for id, _ in collection.duplicates.compare(reference)] == ["a", "b"]

            await collection.duplicates.hide("b")
            assert [hit.id for hit in await collection.search(draw(1))] == ["a"]

    asyncio.run(run_async())
