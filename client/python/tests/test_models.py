"""Tests several models in a collection, and jobs, with a real server and tiny models."""

import asyncio
import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest

import omma
from omma import _model_files, errors
from omma._proto import api_pb2 as pb
from tests.drawing import draw, jpeg

REPOSITORY = Path(__file__).resolve().parents[3]
TINY_MODELS = REPOSITORY / "shard/encoder/models/fixtures/publishers"
BUILT_IN_MODELS, COMPACT = _model_files.BUILT_IN_MODELS


def test_model_upload_backfill_selection_and_drop(
    db: omma.Client, photos: omma.Collection, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Use small chunks, so that uploading the weights takes several requests.
    monkeypatch.setattr(_model_files, "CHUNK_BYTES", 30_000)
    photos.ingest((number, draw(number)) for number in range(6))
    job = photos.add_model(TINY_MODELS / "dinov2")
    assert (job.state, job.kind, job.field, job.done_count, job.progress) == ("done", "backfill", "dinov2", 6, 1)
    assert db.jobs.list(photos.name) == [db.jobs.get(job.id)] and "dinov2" in db.status().nodes[0].models

    info = photos.info()
    assert [(field.name, field.ready, field.images) for field in info.fields.values()] == [
        (BUILT_IN_MODELS, True, 6),
        ("dinov2", True, 6),
    ]
    assert (info.default_field, photos.search(image_id="0").fields) == ("dinov2", ("dinov2",))
    assert photos.search(text="a zebra").fields == (BUILT_IN_MODELS,), "text queries use a model with a text encoder"

    def scores(model: omma.Fields) -> dict[str, float]:
        return {hit.id: hit.score for hit in photos.search(image_id="0", fields=model)}

    old = scores(BUILT_IN_MODELS)
    new = scores("dinov2")
    assert old != pytest.approx(new, abs=0.02)
    assert scores({BUILT_IN_MODELS: 100, "dinov2": 0.001}) == pytest.approx(old, abs=0.01)
    assert photos.search_many([{"image_id": "0"}], fields=[BUILT_IN_MODELS, "dinov2"])[0].fields == (
        BUILT_IN_MODELS,
        "dinov2",
    )
    assert {*photos.get("0", embeddings=True).embeddings} == {BUILT_IN_MODELS, "dinov2"}
    with pytest.raises(errors.PreconditionError, match="JOB_ENDED"):
        db.jobs.pause(job)

    # Another collection needs only the name.
    other = db.collection("begins-with-two", create=True, models=["dinov2", BUILT_IN_MODELS])
    assert ([*other.info().fields], other.info().default_field) == (["dinov2", BUILT_IN_MODELS], "dinov2")
    assert photos.update(default_field=BUILT_IN_MODELS).default_field == BUILT_IN_MODELS
    assert photos.drop_field(BUILT_IN_MODELS).default_field == "dinov2"
    with pytest.raises(errors.NotFoundError, match="FIELD_NOT_FOUND"):
        photos.search(image_id="0", fields=BUILT_IN_MODELS)
    with pytest.raises(errors.PreconditionError, match="FIELD_IN_USE"):
        photos.drop_field("dinov2")


def test_ingest_sends_the_images_that_a_new_model_needs(db: omma.Client, tmp_path: Path) -> None:
    photos = db.collection("no-thumbnails-new-model", create=True, thumbnails=False)
    for number in range(3):
        (tmp_path / f"{number}.jpg").write_bytes(jpeg(draw(number)))

    photos.ingest(tmp_path)
    with pytest.warns(UserWarning, match="has no value for 3 images, which have no usable thumbnail"):
        job = photos.add_model(COMPACT)
    assert (job.state, job.skipped_count, photos.get("0.jpg").needs_content) == ("waiting", 3, True)
    assert list(db.jobs.skipped(job)) == [(f"{number}.jpg", "no_thumbnail") for number in range(3)]
    assert photos.search(draw(0), fields=COMPACT).missing_counts == {COMPACT: 3}
    assert db.jobs.pause(job).state == "paused"
    with pytest.raises(errors.DeadlineError, match=rf"paused.*db\.jobs\.wait\({job.id}\)"):
        db.jobs.wait(job, timeout=0)
    assert photos.ingest(tmp_path).unchanged == 3

    hits = photos.search(draw(0), fields=COMPACT)
    assert (hits[0].id, hits.missing_counts, photos.get("0.jpg").needs_content) == ("0.jpg", {}, False)
    assert db.jobs.resume(job).state != "paused"


def test_background_model_embeds_new_images_until_cancelled(db: omma.Client, photos: omma.Collection) -> None:
    async def add() -> omma.Job:
        async with omma.aio.connect(db.address) as client:
            job = await (await client.collection(photos.name)).add_model(COMPACT, background=True, wait=False)
            return await client.jobs.wait(job)

    job = asyncio.run(add())
    assert job.state == "waiting" and photos.info().fields[COMPACT].background
    photos.upsert("early", draw(2))
    assert db.jobs.wait(job).state == "waiting" and photos.search(draw(2), fields=COMPACT).missing_counts == {}

    photos.delete("early")
    assert db.jobs.cancel(job).state == db.jobs.wait(job).state == "cancelled"
    photos.upsert("a", draw(1))
    hits = photos.search(draw(1), fields=COMPACT)
    assert (hits, [*hits.missing_counts.values()]) == ([], [1]) and "has no value for 1 of" in hits._repr_html_()


def test_field_with_supplied_embeddings(photos: omma.Collection) -> None:
    photos.upsert("a", draw(1), {"price": 5})
    assert photos.add_field("mine", 2).fields["mine"].source == "supplied"
    photos.update_embeddings("mine", {"a": np.array([1.0, 0.0])})
    photos.upsert("b", draw(2), embeddings={"mine": [0, 1]})
    photos.upsert("c", None, embeddings={"mine": [1, 1]})
    rows = [{"id": "d", "embeddings": {"mine": [-1, 0]}}, {"id": "b", "image": draw(2), "embeddings": {"mine": [-1, 1]}}]
    assert not photos.ingest(rows).failed

    hits = photos.search([1, 0], fields="mine")
    assert [(hit.id, round(hit.score, 1)) for hit in hits] == [("a", 1), ("c", 0.7), ("b", -0.7), ("d", -1)]
    assert [hit.attributes for hit in hits] == [{"price": 5}, {}, {}, {}] and photos.thumbnail("a")
    with pytest.raises(errors.NotFoundError, match="IMAGE_NOT_FOUND") as raised:
        photos.update_embeddings("mine", [("a", [1, 0]), ("nobody", [1, 0])])
    assert raised.value.__notes__ == ["The image 'nobody' failed."]


def test_add_model_validates_local_files_and_never_downloads(
    photos: omma.Collection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OMMA_CACHE", str(tmp_path))
    with pytest.raises(errors.NotFoundError, match=r"`omma model get someone/Tiny\.Clip`"):
        photos.add_model("someone/Tiny.Clip")
    with pytest.raises(errors.InvalidArgumentError, match="is not a model"):
        photos.add_model(tmp_path)

    model_folder = shutil.copytree(TINY_MODELS / "clip", tmp_path / "models/someone/Tiny.Clip")
    (model_folder / "omma-model.json").write_text("{}")
    assert photos.add_model("someone/Tiny.Clip").field == "tiny-clip"
    with pytest.raises(errors.AlreadyExistsError, match="another name"):
        photos.add_model(shutil.copytree(TINY_MODELS / "siglip", tmp_path / "tiny-clip"))
    with pytest.raises(errors.InvalidArgumentError, match=r"tokenizer\.json is a link to"):
        photos.add_model(TINY_MODELS / "siglip")

    damaged = shutil.copytree(TINY_MODELS / "dinov2", tmp_path / "damaged")
    (damaged / "model.safetensors").write_bytes(b"no weights")
    with pytest.raises(errors.PreconditionError, match="UNUSABLE_MODEL"):
        photos.add_model(damaged)


@pytest.mark.parametrize("in_hub_cache", [False, True])
@pytest.mark.parametrize(
    "digest",
    [
        "git:ce013625030ba8dba906f756967f9e9ca394464a",
        "sha256:5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03",
    ],
)
def test_damaged_model_file_is_rejected(tmp_path: Path, digest: str, in_hub_cache: bool) -> None:
    weights = tmp_path / "model.safetensors"
    if in_hub_cache:
        (tmp_path / "blobs").mkdir()
        weights.symlink_to(tmp_path / "blobs" / digest.partition(":")[2])
    else:
        (tmp_path / "omma-model.json").write_text(json.dumps({"files": {weights.name: digest}}))

    weights.write_bytes(b"hello\n")
    assert len(_model_files.list_model_files(tmp_path)) == 1
    weights.write_bytes(b"hallo\n")
    with pytest.raises(errors.InvalidArgumentError, match=r"model\.safetensors is missing or damaged"):
        _model_files.list_model_files(tmp_path)


def test_only_model_files_are_uploaded(tmp_path: Path) -> None:
    repository = tmp_path / "models--someone--Tiny.CLIP"
    blobs = shutil.copytree(TINY_MODELS / "clip", repository / "blobs")
    snapshot = repository / "snapshots/c0"
    snapshot.mkdir(parents=True)
    names = sorted(path.name for path in blobs.iterdir())

    for name in names:
        (snapshot / name).symlink_to(blobs / name)
    for stray in ("notes.json", "old.safetensors", ".token"):
        (snapshot / stray).touch()
    assert [file.path for file in _model_files.list_model_files(snapshot)] == names
    assert _model_files.name_in_cluster(snapshot) == "tiny-clip"


def test_model_names_match_the_cli() -> None:
    source = (REPOSITORY / "common/src/models.rs").read_text()
    assert dict(re.findall(r'name: "(.+)",\s+repository: "(.+)"', source)) == _model_files.RECOMMENDED_MODELS
    layout_source = (REPOSITORY / "shard/encoder/src/model/layout.rs").read_text().split("#[cfg(test)]")[0]
    names = re.findall(r'"(?:[\w/]+/)?(\w+\.(?:onnx|json))"', layout_source)
    assert len(names) > 20 and [name for name in names if not _model_files._MODEL_FILE_PATTERN.fullmatch(name)] == []
    for path, name in [("x/google/siglip2-base-patch16-224/", "siglip2"), ("_My Model.v2", "my-model-v2"), ("/", "model")]:
        assert _model_files.name_in_cluster(path) == name


def test_job_reports_progress() -> None:
    message = pb.Job(job_id=7, collection="photos", field="siglip2", state=pb.JOB_STATE_RUNNING, images_per_second=12.4)
    message.done_count = 1000
    message.remaining_count = 3000
    message.time_left.seconds = 242
    job = omma.Job._from_proto(message)
    assert repr(job) == "job 7, siglip2 for photos: running, 1,000 of 4,000 images, 12/s, 0:04:02 left"
    assert job.progress == 0.25
