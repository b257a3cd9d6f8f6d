"""Tests the dataset exploration methods."""

import pickle
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import numpy as np
import pytest

import omma
from omma.errors import AccessError, AlreadyExistsError, InvalidArgumentError
from tests.drawing import draw

AXES = np.eye(8)
TAGS = {"cat": 5 * AXES[0], "dog": AXES[1]}


@pytest.fixture
def pets(db: omma.Client, request: pytest.FixtureRequest) -> omma.Collection:
    """30 cats, of which one is labeled as a dog, 30 dogs, and an outlier without a label."""
    images = db.collection(request.node.name[-40:].strip("_"), create=True, dimension=8)
    noise = np.random.default_rng(0).normal(0, 0.05, (30, 8))
    images.ingest(
        (f"{kind}-{n}", AXES[axis] + noise[n], {"kind": kind}) for axis, kind in enumerate(TAGS) for n in range(30)
    )
    images.update_attributes("cat-7", {"kind": "dog"})
    images.upsert("stranger", AXES[7])
    return images


def test_images_get_the_best_matching_tag(pets: omma.Collection) -> None:
    tags = pets.tags(TAGS, min_score=0.5).set_index("id")["tag"]
    assert [*tags.index[tags.isna()]] == ["stranger"]
    assert all(str(id).startswith(tag) for id, tag in tags.dropna().items())

    field = pets.info().fields["tags"]
    assert (field.tags, field.min_score, field.input) == (("cat", "dog"), 0.5, "default")
    pets.upsert("new", AXES[1])
    assert pets.tags(["cat", "dog"], filter="not exists(kind)")["tag"].fillna("").tolist() == ["dog", ""]
    assert pets.tags(TAGS, name="always")["tag"].notna().all()
    assert [*pets.tags(TAGS, name="always").tag] == [*pets.classify(TAGS).labels.values()]
    with pytest.raises(InvalidArgumentError, match="embedding of 8 dimensions"):
        pets.tags({"cat": [1.0, 0.0]}, name="short")


def test_tags_agree_with_classify(photos: omma.Collection) -> None:
    photos.ingest((str(n), draw(n)) for n in range(4))
    inputs: dict[str, Any] = {
        "names": ["zzqx", "flag", "envelope"],
        "phrases": ["zzqx flag", "envelope"],
        "described": {"odd": "zzqx", "banner": "a flag", "mail": photos.embed(text="envelope")},
    }

    # The second round finds existing fields.
    for name, classes in 2 * [*inputs.items()]:
        with pytest.warns(UserWarning, match="zzqx") as caught:
            tags = photos.tags(classes, name=name, min_score=-1)
            labels = photos.classify(classes).labels
        assert [*tags.tag] == [*labels.values()]
        assert len({(str(warning.message), warning.filename) for warning in caught}) == 1

    with pytest.raises(AlreadyExistsError):
        photos.tags({"banner": "a cup", "mail": "a cat"}, name="described")
    for method in (photos.tags, photos.classify):
        with pytest.warns(UserWarning, match="never assigned"), pytest.raises(InvalidArgumentError, match="knows none"):
            method(["zzqx"])


def render(table: Any) -> str:
    return str(table._repr_html_())


def test_notebooks_show_thumbnails(photos: omma.Collection) -> None:
    photos.ingest((f"<{n}>", draw(n), {"kind": n % 2}) for n in range(4))
    for table in (photos.outliers(), photos.mislabeled("kind")):
        assert render(table).count("<img") == 4 and "&lt;3&gt;" in render(table)
        assert render(table.query("score >= 0").set_index("id").head(2)).count("<img") == 2
        for plain in (table.describe(), table.T, table.head(0), pickle.loads(pickle.dumps(table))):
            assert "<table" in render(plain) and "<img" not in render(plain)


def test_field_with_different_settings_is_not_replaced(pets: omma.Collection) -> None:
    pets.add_field("tags", tags=TAGS, min_score=0.3)
    pets.add_field("mislabeled", labels="kind")
    pets.add_field("outlier", dimension=2)
    before = pets.info().fields
    assert (before["mislabeled"].labels, before["mislabeled"].attributes[0]) == ("kind", "mislabeled.score")

    calls: dict[str, Callable[[], object]] = {
        r"tags=\('cat', 'dog'\)": lambda: pets.tags(["dog", "cat"]),
        "min_score=0.3": lambda: pets.tags(TAGS, min_score=0.4),
        "labels='kind'": lambda: pets.mislabeled("other", refresh=True),
        "input='default'": lambda: pets.mislabeled("kind", input="outlier", refresh=True),
        "source='supplied'": lambda: pets.outliers(refresh=True),
    }

    for message, call in calls.items():
        with pytest.raises(AlreadyExistsError, match=message):
            call()
    assert pets.info().fields == before
    assert len(pets.tags(TAGS, min_score=0.3)) == 61


def test_corrected_and_reviewed_labels_need_no_review(pets: omma.Collection) -> None:
    suspects = pets.mislabeled("kind")
    assert suspects.iloc[0].to_dict() == {
        "id": "cat-7",
        "label": "dog",
        "suggested_label": "cat",
        "score": suspects.score.max(),
        "needs_review": True,
    }
    assert suspects.score[0] > 0.9 > 0.5 > suspects.score[1]

    for attributes, expected_ids in [
        ({"kind": "cat"}, []),
        ({"kind": "dog", "kind_reviewed": "dog"}, []),
        ({"kind": "bird", "kind_reviewed": "dog"}, ["cat-7"]),
        ({"kind": "bird", "kind_reviewed": "bird"}, []),
    ]:
        pets.update_attributes("cat-7", attributes)
        suspects = pets.mislabeled("kind")
        assert [*suspects.id[suspects.needs_review]] == [*suspects.id[suspects.score > 0.5]] == expected_ids
    assert pets.mislabeled("kind", refresh=True).score[0] < 0.5


@pytest.mark.parametrize(("dog_votes", "needs_review"), [(5, False), (7, True)])
def test_review_requires_a_margin_of_two_to_one(db: omma.Client, dog_votes: int, needs_review: bool) -> None:
    # The embeddings are equal, so all votes have the same weight. Each cat gets the votes of the three other cats.
    images = db.collection(f"votes-{dog_votes}", create=True, dimension=8)
    kinds = ["cat"] * 4 + ["dog"] * dog_votes
    images.ingest((str(n), AXES[0], {"kind": kind}) for n, kind in enumerate(kinds))

    cats = images.mislabeled("kind").query("label == 'cat'")
    assert [*cats.suggested_label] == ["dog"] * 4
    assert [*cats.needs_review] == [needs_review] * 4


def test_outliers_cover_new_images_and_warn_about_missing_input(pets: omma.Collection) -> None:
    assert pets.outliers().id[0] == "stranger"
    pets.upsert("opposite", -AXES[0] - AXES[1] - AXES[7])
    assert [*pets.outliers().id[:2]] == ["opposite", "stranger"]
    pets.add_field("mine", dimension=2)
    pets.update_embeddings("mine", {"cat-1": [1.0, 0.0], "cat-2": [0.0, 1.0]})
    with pytest.warns(UserWarning, match="no value for 60 images, which lack mine") as caught:
        assert pets.outliers(name="odd", input="mine").score.count() == 2
    assert caught[0].filename == __file__


def test_similar_images_are_close_on_the_map(pets: omma.Collection) -> None:
    table = pets.map(filter="exists(kind)")
    assert [*table] == ["id", "x", "y", "cluster"] and {*table.cluster} <= {*pets.info().fields["map"].cluster_names}
    points = table[["x", "y"]].to_numpy()
    is_cat = table.id.str.startswith("cat").to_numpy()
    nearest = np.linalg.norm(points[:, None] - points, axis=2).argsort(axis=1)[:, 1]
    assert (is_cat[nearest] == is_cat).all() and 0 <= points.min() < points.max() <= 1
    assert pets.map(filter="exists(kind)").equals(table)

    assert render(table[is_cat]).count("<circle") == 30
    assert render(table).count("<text") == table.cluster.nunique()
    assert render(table.sample(6000, replace=True)).count("<circle") == 5000
    assert "<svg" not in render(table.describe())


def test_quality_scores_and_tags_from_image_files(photos: omma.Collection) -> None:
    photos.ingest((str(n), draw(n) // (8 if n == 2 else 1)) for n in range(4))
    assert photos.quality().set_index("id").darkness.idxmax() == "2"
    for _ in range(2):
        assert {*photos.tags(["cat", "dog"], min_score=-1).tag} <= {"cat", "dog"}


def test_a_map_keeps_its_names_until_it_is_refreshed(photos: omma.Collection) -> None:
    photos.ingest((str(n), draw(n)) for n in range(4))
    cluster_names = ["cat", "envelope", "dog", "boot", "cup"]
    table = photos.map(cluster_names)
    with pytest.warns(UserWarning, match="pass refresh=True"):
        assert photos.map([*cluster_names, "hat"]).equals(table)
    assert all(name.startswith(("flag", "cluster")) for name in photos.map(["flag"], refresh=True).cluster)


def test_read_only_client_gets_existing_values(pets: omma.Collection, monkeypatch: pytest.MonkeyPatch) -> None:
    def reject(*_: object) -> None:
        raise AccessError("this call needs the role admin", code="PERMISSION_DENIED", reason="PERMISSION_DENIED")

    pets.add_field("mine", dimension=2)
    pets.update_embeddings("mine", {"cat-1": [1.0, 0.0], "cat-2": [0.0, 1.0]})
    pets.add_field("outlier", input="mine")
    monkeypatch.setattr(pets, "_add", reject)
    with pytest.warns(UserWarning, match="no value for 59 images so far"):
        assert pets.outliers().score.count() == 2
    with pytest.raises(AccessError):
        pets.outliers(name="another")
    with pytest.raises(AccessError):
        pets.outliers(refresh=True)


def test_shuffled_lists_and_counts_by_period(pets: omma.Collection) -> None:
    ids = [image.id for image in pets.list(order="shuffled", page_size=25)]
    assert ids != sorted(ids) == [image.id for image in pets.list()]
    pets.update_many({f"cat-{n}": {"seen": datetime(2024, 1 + n // 2, 5 + n)} for n in range(3)})
    assert pets.facet("seen", period="month") == [(datetime(2024, m, 1, tzinfo=UTC), 3 - m) for m in (1, 2)]
    with pytest.raises(InvalidArgumentError, match="period= must be"):
        pets.facet("seen", period="week")  # type: ignore[arg-type]
