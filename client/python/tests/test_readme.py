"""Runs all Python code of the README."""

import asyncio
import re
from pathlib import Path

import pytest

from tests.drawing import draw, jpeg


def test_readme_examples_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    text = (Path(__file__).resolve().parents[1] / "README.md").read_text()
    blocks = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    assert len(blocks) == 18

    monkeypatch.chdir(tmp_path)
    (tmp_path / "Pictures").mkdir()
    for number, name in enumerate(["Pictures/cat.jpg", "Pictures/dog.jpg", "Pictures/bird.jpg", "query.jpg"]):
        (tmp_path / name).write_bytes(jpeg(draw(number)))

    namespace: dict[str, object] = {}
    for block in blocks:
        exec(compile(block, "README.md", "exec"), namespace)

    photos = namespace["photos"]
    find = namespace["find"]
    assert len(asyncio.run(find(photos._connection.settings.target))) == 1  # type: ignore[operator,attr-defined]

    photos._connection.settings.server.stop()  # type: ignore[attr-defined]


def test_readme_has_no_relative_links() -> None:
    text = (Path(__file__).resolve().parents[1] / "README.md").read_text()
    assert not re.findall(r"\]\((?!https://|#)[^)]*\)", text), "relative links break on PyPI"
