"""Tests the conversion and validation of arguments. These tests need no server."""

import inspect
import io
import itertools
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import numpy as np
import pandas
import pytest
from PIL import Image

import omma
import omma.aio
from omma import _images, _sources, errors
from omma._settings import RetryState, Settings
from tests.drawing import draw, jpeg

GRAY = np.full((4, 5), 128, np.uint8)
PILLOW = Image.fromarray(draw(1))


def read(file: Any, times: int = 1) -> Any:
    for _ in range(times):
        file.read()
    return file


@pytest.mark.parametrize(
    "image",
    [
        GRAY,
        GRAY[:, :, None],
        GRAY[:, :, None] / 255,
        GRAY > 0,
        np.dstack([GRAY] * 3),
        np.dstack([GRAY / np.float32(255)] * 4),
    ],
)
def test_arrays_are_encoded_as_images(image: Any) -> None:
    data = _images.to_bytes_or_embedding(image)
    assert isinstance(data, bytes)
    pixels = np.asarray(Image.open(io.BytesIO(data)).convert("L"))
    assert pixels.shape == (4, 5) and pixels[0, 0] in (128, 255)


@pytest.mark.parametrize("mode", ["1", "L", "LA", "P", "PA", "RGB", "RGBA", "CMYK", "YCbCr", "LAB", "HSV", "I", "I;16", "F"])
def test_pillow_images_of_all_modes(mode: str) -> None:
    assert _images.to_bytes_or_embedding(Image.new(mode, (5, 4))).startswith(b"\x89PNG")  # type: ignore[union-attr]


INVALID_IMAGES: dict[str, tuple[Any, str]] = {
    "none": (None, "NoneType is not a supported image type; pass a path"),
    "attributes": ({"price": 1}, "dict is not a supported image type.*Attributes come after the image"),
    "folder": (Path("/"), "/ is a folder, not an image; ingest stores all"),
    "url": ("https://example.com/a.jpg", "is a URL; download the image"),
    "missing": ("a.jpg", r"'a.jpg' does not exist in the folder /[^:]* \[FILE_NOT_FOUND\]$"),
    "data url": ("data:image/png;base64,iVBORw0KGgo", r"is not a path; if .* base64.b64decode"),
    "base64": ("iVBORw0KGgo" * 99, r"is too long for a path; if .* base64.b64decode"),
    "no bytes": (b"", "the image is empty"),
    "read": (read(io.BytesIO(b"x")), r"at its end; if it was read before, call seek\(0\)"),
    "text file": (io.StringIO("x"), "open it with mode 'rb'"),
    "channels first": (np.zeros((3, 9, 9)), r"the channels must be last: array.transpose\(1, 2, 0\)"),
    "many": (np.zeros((2, 9, 9, 3)), "pass the images one by one"),
    "list": ([PILLOW, PILLOW], "pass images one by one, or use search_many or ingest"),
    "texts": (np.array([["a"]]), "an array of numbers, not of <U1"),
    "range": (GRAY[:, :, None] * 1.0, "floats from 0 to 1; this array of float64 has values from 128 to 128"),
    "row": (np.full((1, 1280), 0.1), r"\(1, 1280\) may be embeddings or a grayscale image.*array.ravel\(\)"),
    "quantized row": (np.ones((1, 1280), np.uint8), "may be embeddings"),
    "pooled": (np.full((1280, 1, 1), 0.1), "may be embeddings"),
    "matrix": (np.full((240, 1280), 0.1), r"search_many and ingest take a whole matrix.*array\[:, :, None\]"),
    "too large": (bytes(32 << 20), "the image has 34 MB.*Pillow installed"),
}


@pytest.mark.parametrize("name", INVALID_IMAGES)
def test_invalid_images_raise_helpful_errors(name: str) -> None:
    image, message = INVALID_IMAGES[name]
    with pytest.raises(errors.InvalidArgumentError, match=message):
        _images.to_bytes_or_embedding(image)


def test_closed_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "a").touch()
    with (tmp_path / "a").open("rb") as file:
        pass
    with pytest.raises(errors.InvalidArgumentError, match="cannot read the open file: read of closed file"):
        _images.to_bytes_or_embedding(file)


def ids(source: Any) -> list[str]:
    return [item.error or item.id for item in _sources.open_source(source).items]


def test_ids_of_sources() -> None:
    table = pandas.DataFrame({"path": ["a.jpg"] * 3, "id": [7, None, 8]})
    assert ids(table) == ["7", "it has no ID", "8"], "pandas converts these integers to floats"
    assert ids(table[["path"]]) == ["a.jpg"] * 3
    assert ids(table.set_index("id")) == ids(table)
    assert "an embedding needs the shape" in ids([{"embedding": GRAY}])[0]
    assert ids(enumerate([PILLOW, GRAY])) == ["0", "1"]
    assert ids({"x": PILLOW, "y": GRAY}.items()) == ["x", "y"]
    assert ids((f"{number}", GRAY) for number in itertools.islice(itertools.count(), 2)) == ["0", "1"]


INVALID_SOURCES: dict[str, tuple[Any, str]] = {
    "one image": (PILLOW, "type Image; pass a folder.*`upsert` stores one image"),
    "dict": ({"x": PILLOW}, r"type dict; pass its items\(\)"),
    "images": ([GRAY], r"entry 0 .* is of type ndarray.*enumerate\(images\) to generate IDs"),
    "attributes": ([("a", GRAY, "red")], r"entry 0 .*\(id, image, attributes\)"),
    "grayscale image": (GRAY, "a matrix needs floats"),
    "results": (pandas.DataFrame({"id": ["a"], "cluster": [1]}), r"use update_many\(table\)"),
    "twice": (pandas.DataFrame([["a", 1, 2]], columns=["path", "n", "n"]), "several columns with one name"),
    "bucket": ("s3://bucket/images", "`omma index` reads buckets"),
    "pattern": ("*.jpg", r"pass the paths: Path\('.'\).glob"),
    "folder": ("Pictres", r"'Pictres' does not exist in the folder /[^:]* \[FILE_NOT_FOUND\]$"),
    "table": (pandas.DataFrame({"photo": ["a.jpg"]}), r"table.rename\(columns={'photo': 'path'}\)"),
}


@pytest.mark.parametrize("name", INVALID_SOURCES)
def test_invalid_sources_raise_helpful_errors(name: str) -> None:
    source, message = INVALID_SOURCES[name]
    with pytest.raises(errors.InvalidArgumentError, match=message):
        ids(source)


def test_large_images_are_scaled_down() -> None:
    noise = np.random.default_rng(1).integers(0, 256, (2600, 2600, 3), np.uint8)
    exif = Image.Exif()
    exif[0x0110] = "Box"
    exif[0x0112] = 6
    data = _images.to_bytes_or_embedding(jpeg(noise, quality=100, exif=exif.tobytes()) + bytes(12 << 20))
    assert isinstance(data, bytes) and Image.open(io.BytesIO(data)).size == (1024, 1024)
    assert dict(Image.open(io.BytesIO(data)).getexif()) == {0x0110: "Box"}, (
        "the orientation is applied, and the camera model is kept"
    )


INVALID_ARGUMENTS: dict[str, tuple[Callable[[Any], Any], str]] = {
    "swapped": (lambda photos: photos.upsert(PILLOW, "a"), "the ID must be a string, not <PIL"),
    "attributes": (lambda photos: photos.upsert("a", PILLOW, ["red"]), r"must be a dict, such as .*, not \['red'\]"),
    "numbers": (
        lambda photos: photos.upsert("a", PILLOW, {"sizes": np.array([2**53 + 1])}),
        "lists of strings or of numbers",
    ),
    "image as embedding": (lambda photos: photos.search(embedding=draw(1)), r"\(n,\) or \(1, n\), not \(96, 128, 3\)"),
    "path as embedding": (lambda photos: photos.search(embedding=__file__), "must be an embedding"),
    "too few ids": (lambda photos: photos.ingest(np.eye(3), ids=["a", "b"]), "3 rows, but ids= has 2"),
    "no value": (lambda photos: photos.update_attributes("a", {"price": None}), r"pass remove=\['price'\]"),
    "function": (lambda photos: photos.ingest([], attributes={"a": 1}), r"a function of an ID: lambda id: {'a': 1}"),
    "number as id": (lambda photos: photos.get(5), "the ID must be a string, not 5"),
    "one id": (lambda photos: photos.get_many("a.jpg"), "pass a list of IDs, not 'a.jpg'"),
    "ids": (lambda photos: photos.search(image_id=["a.jpg"]), r"image_id= must be a string, not \['a.jpg'\]"),
    "number": (lambda photos: photos.search(image_id="a", k="5"), "k must be a number from 1 to 1000, not '5'"),
    "query": (lambda photos: photos.search_many([PILLOW]), r"a query must be a dict, such as {'image': …}, not <PIL"),
    "part": (lambda photos: photos.search(targets=[PILLOW]), "a target must be a dict"),
    "hit": (lambda photos: photos.search(omma.Hit("a.jpg", 1, {})), "search for similar ones with image_id='a.jpg'"),
    "comparison": (lambda photos: photos.count({"price": {"$lt": 10}}), 'pass an expression such as "price < 10"'),
    "group": (lambda photos: photos.search(image_id="a", group_size=2), "group_size= needs group_by="),
    "order": (lambda photos: photos.page(order="asc"), "'newest' or 'oldest', not 'asc'; order_by="),
    "size": (lambda photos: photos.page(size=0), "size must be a number from 1 to 1000, not 0"),
    "dimension": (lambda _: omma.connect().collection("a", create=True, dimension=0), "from 1 to 8192, not 0"),
    "precision": (lambda _: omma.connect().collection("a", quantization="int8"), "one of i16, i8, not 'int8'"),  # type: ignore[arg-type]
    "name": (lambda _: omma.connect().collection(5), "the name must be a string, not 5"),  # type: ignore[arg-type]
    "port": (lambda _: omma.connect("localhost:abc"), "'localhost:abc' is not a valid endpoint"),
}


@pytest.mark.parametrize("name", INVALID_ARGUMENTS)
def test_invalid_arguments_raise_helpful_errors(name: str) -> None:
    call, message = INVALID_ARGUMENTS[name]
    with pytest.raises(errors.InvalidArgumentError, match=message):
        call(omma.connect("127.0.0.1:1").collection("photos"))


def test_endpoints() -> None:
    endpoints = ["localhost", "localhost:1", "http://localhost", "https://localhost", "[::1]:5"]
    assert [omma.connect(endpoint).address for endpoint in endpoints] == [
        "localhost:7700",
        "localhost:1",
        "localhost:80",
        "localhost:443",
        "[::1]:5",
    ]


def test_empty_folder_warns_and_csv_file_is_rejected(tmp_path: Path) -> None:
    with pytest.warns(UserWarning, match="has no images"):
        assert ids(tmp_path) == []
    (tmp_path / "products.csv").touch()
    with pytest.raises(errors.InvalidArgumentError, match="is a table; read it first"):
        ids(tmp_path / "products.csv")


def test_threads_share_one_channel(monkeypatch: pytest.MonkeyPatch) -> None:
    channels = []

    def open_slowly(*_: Any) -> object:
        time.sleep(0.02)
        channels.append(object())
        return channels[-1]

    monkeypatch.setattr(grpc, "insecure_channel", open_slowly)
    connection = omma.connect("127.0.0.1:1")._connection
    with ThreadPoolExecutor(4) as threads:
        assert len({id(channel) for channel in threads.map(lambda _: connection._channel, range(4))}) == len(channels) == 1


def test_attributes_may_be_a_row_of_a_table() -> None:
    row: Any = pandas.Series({"price": 5, "taken": pandas.Timestamp("2024-05-01"), "file": Path("a.jpg"), "none": None})
    stored = _images.new_image("a", GRAY, row, None).attributes
    assert (stored["price"].integer_value, stored["file"].string_value, len(stored)) == (5, "a.jpg", 3)
    (item,) = _sources.open_source([("a", GRAY, row)]).items
    assert item.attributes is row


def test_overloaded_server_is_retried_until_the_deadline() -> None:
    def count_retries(reason: str) -> int:
        state = RetryState(Settings.create("127.0.0.1", None, None, 1e9, "any"), 7)
        error = errors.OverloadedError("full", code="RESOURCE_EXHAUSTED", reason=reason, retry_after=0)
        for number in range(50):
            try:
                state.next_delay(error)
            except errors.OmmaError:
                return number
        return 50

    assert (count_retries("OVERLOADED"), count_retries("GROUP_UNAVAILABLE"), count_retries("DISK_FULL")) == (50, 7, 0)


@pytest.mark.parametrize("collection_class", [omma.Collection, omma.aio.Collection])
def test_no_method_takes_arbitrary_keywords(collection_class: type) -> None:
    """Such a method would store a misplaced or misspelled option, such as `condition=`, as an attribute."""
    methods = inspect.getmembers(collection_class, inspect.isfunction)
    assert {"upsert", "upsert_if"} <= {name for name, _ in methods}

    for name, method in methods:
        kinds = [parameter.kind for parameter in inspect.signature(method).parameters.values()]
        assert name.startswith("_") or inspect.Parameter.VAR_KEYWORD not in kinds, name
