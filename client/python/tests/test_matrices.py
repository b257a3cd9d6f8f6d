"""Tests embeddings as matrices, and runs the manual's page about them."""

import asyncio
import re
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import omma
from omma import errors
from tests.drawing import PHOTOS, ROOT, draw


def test_matrices_go_in_and_come_out(db: omma.Client) -> None:
    things, matrix = db.collection("matrices", create=True, dimension=8), np.random.default_rng(1).random((70, 8))
    assert things and len(things) == 0 and things.embeddings().matrix.shape == (0, 8)
    assert things.ingest(matrix, ids=np.arange(10, 80)).created == len(things) == 70
    ids, stored = things.embeddings()
    assert np.allclose(stored, matrix / np.linalg.norm(matrix, axis=1, keepdims=True), atol=1e-4) and stored.flags.writeable
    assert things.search(embedding=stored[:1]) == things.search(stored[0])
    best = things.search_many(matrix, k=2).to_pandas().query("rank == 1")
    assert ([*best["query"]], [*best["id"]]) == ([*range(70)], ids)

    things.add_field("other", 8)
    things.update_embeddings("other", {"11": matrix[:1]})
    with pytest.raises(errors.InvalidArgumentError, match="field= with one of 'default', 'other'"):
        things.embeddings()
    with pytest.warns(UserWarning, match="69 images lack other"):
        assert things.embeddings(field="other").ids == ["11"]
    assert [*things.to_pandas(embeddings=True)] == ["id", "embedding_default", "embedding_other"]


def test_pictures_and_texts_are_embedded_without_storing(db: omma.Client, photos: omma.Collection) -> None:
    photos.ingest((name, PHOTOS / f"{name}.jpg") for name in ("cat", "cup"))
    stored = photos.embeddings().matrix
    assert photos.embed(PHOTOS / "cat.jpg") @ stored[0] > 0.999 and len(photos) == 2
    seen = photos.search(text="a cat", text_weight=0)[0]
    assert photos.embed(text="a cat") @ stored[0] == pytest.approx(seen.score, abs=1e-3)
    assert (photos.embed_many(texts=["a cat"] * 64 + ["a cup"]) @ stored.T).argmax(axis=1).tolist() == [0] * 64 + [1]
    with pytest.raises(errors.InvalidArgumentError, match="Input 1 failed"):
        photos.embed_many([draw(1), b"no picture"])
    with pytest.warns(UserWarning, match="zzqx"):
        assert photos.search(text="zzqx") == []

    async def classify() -> omma.results.Classification:
        async with omma.aio.connect(db.address) as other:
            return await (await other.collection(photos.name)).classify({"odd": "zzqx", "drink": "a cup", "pet": "a cat"})

    with pytest.warns(UserWarning, match="'zzqx' names nothing"):
        table = asyncio.run(classify()).to_pandas()
    assert [*table["label"]] == ["pet", "drink"] and table["score_odd"].isna().all()
    assert [*table["score"]] == [table["score_pet"][0], table["score_drink"][1]]


def test_the_page_of_the_manual(db: omma.Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OMMA_ENDPOINT", db.address)
    for name in ("cat", "cup"):
        (folder := tmp_path / "Pictures" / name).mkdir(parents=True)
        for number in (1, 2):
            shutil.copy(PHOTOS / f"{name}.jpg", folder / f"{number}.jpg")
    names: dict[str, Any] = {}
    page = (ROOT / "docs/guides/dataframes-and-arrays.md").read_text()
    exec("".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL)), names)
    assert names["photos"].get("cup/2.jpg")["label"] == "cup" and names["result"].mean_average_precision == 1
