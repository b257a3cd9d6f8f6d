"""Starts the MCP server as an assistant does, and talks to it with the official client."""

import asyncio
import base64
import json
import re
import shutil
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from mcp import Client, StdioServerParameters
from mcp.server.mcpserver.exceptions import ToolError

import omma
from omma.mcp._tools import Tools
from tests.drawing import PHOTOS, ROOT
from tests.hints import HINT_TIMEOUT_SECONDS

PAGE = (ROOT / "docs/clients/integrations.md").read_text().partition("## MCP server")[2]


async def exercise_tools(client: Client, photos: omma.Collection) -> None:
    async def call(tool: str, **arguments: Any) -> list[Any]:
        result: Any = await client.call_tool(tool, {"collection": photos.name, **arguments})
        if result.is_error:
            raise ToolError(result.content[0].text)
        parts = [
            (block.mime_type, base64.b64decode(block.data)) if block.type == "image" else block.text
            for block in result.content
        ]
        return [json.loads(part) if isinstance(part, str) and part[0] == "{" else part for part in parts]

    tools = (await client.list_tools()).tools
    assert [tool.name for tool in tools] == re.findall(r"^\| `(\w+)`", PAGE, re.MULTILINE)
    assert all(tool.description and tool.annotations and tool.annotations.read_only_hint for tool in tools)
    assert photos.name in (await call("list_collections"))[0]["collections"]

    [description] = await call("describe_collection", filter="price > 1", count_by="price")
    assert (description["image_count"], description["counts"], description["example_attributes"]["price"]) == (
        1,
        [[2, 1]],
        2,
    )

    page, hit, thumbnail = await call("search_images", text="a cat", limit=1)
    assert (hit["id"], thumbnail) == ("1", ("image/jpeg", photos.thumbnail("1"))) and len(hit["attributes"]["story"]) == 201
    image, fetched_thumbnail = await call("get_image", image_id="1")
    assert fetched_thumbnail == thumbnail and len(image["attributes"]["story"]) == 500

    _, hit = await call("search_images", text="a cat", page_token=page["next_page_token"], thumbnails=False)
    assert hit["id"] == "2"
    summary, *_ = await call("search_images", image_path="cup.jpg", count_by="price", order_by="price")
    assert (summary["total_matches"], summary["counts"]) == ("1", [[2, 1]])
    assert (await call("search_images", image_id="1"))[1]["id"] == "2"
    assert (await call("search_images", image_path="cup.jpg"))[1]["id"] == "2"
    assert [image["id"] for image in (await call("list_images", order_by="-price"))[1:]] == ["2", "1"]

    deadline = time.monotonic() + HINT_TIMEOUT_SECONDS
    for _ in range(2):
        while (await call("list_images", filter="prize = 1"))[-1] != "Warning: no image has an attribute 'prize'":
            assert time.monotonic() < deadline, "the warning is missing"
    with pytest.raises(ToolError, match="IMAGE_NOT_FOUND"):
        await call("get_image", image_id="gone")
    with pytest.raises(ToolError, match="limit"):
        await call("search_images", text="a cat", limit=21)

    for path in ("../cat.jpg", "link.jpg", str(PHOTOS / "cat.jpg")):
        with pytest.raises(ToolError, match="is not a file"):
            await call("search_images", image_path=path)


def test_an_assistant_searches_and_sees_images(db: omma.Client, photos: omma.Collection, tmp_path: Path) -> None:
    photos.ingest([(1, PHOTOS / "cat.jpg", {"price": 1, "story": "x" * 500}), (2, PHOTOS / "cup.jpg", {"price": 2})])
    (folder := tmp_path / "Pictures").mkdir()
    shutil.copy(PHOTOS / "cup.jpg", folder)
    (folder / "link.jpg").symlink_to(shutil.copy(PHOTOS / "cat.jpg", tmp_path))
    [settings] = re.findall(r"```json\n(.*?)```", PAGE, re.DOTALL)
    arguments = json.loads(settings.replace("localhost:7700", db.address))["mcpServers"]["omma"]["args"]
    variables = {"HOME": str(tmp_path), "PYTHONPYCACHEPREFIX": sys.pycache_prefix or ""}
    server = StdioServerParameters(command=sys.executable, args=arguments, env=variables, cwd=ROOT / "client/python")

    async def run() -> None:
        async with Client(server, read_timeout_seconds=120) as client:
            await exercise_tools(client, photos)

    asyncio.run(run())


def test_no_file_is_read_unless_the_user_allows_it(db: omma.Client) -> None:
    with pytest.raises(ToolError, match="--image-dir"):
        Tools(db, None).search_images("photos", image_path=str(PHOTOS / "cat.jpg"))
