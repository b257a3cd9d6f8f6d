"""Converts pictures to the bytes that are sent."""

from __future__ import annotations

import errno
import io
import os
import struct
import zlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeAlias

from omma._boxes import boxes_in
from omma._proto import api_pb2 as pb
from omma._values import attributes_to_proto, check_text
from omma.errors import invalid_argument, missing_file

# Default limits of the server.
_MAX_BYTES = 16 << 20
_MAX_PIXELS = 64_000_000
# Smaller files are sent without a look at their number of pixels.
_CHECK_ABOVE_BYTES = 512 << 10
# What fits into a message.
_MAX_SENT_BYTES = 31 << 20
# Shorter side of a picture that is scaled down. Models see only about 224 x 224 pixels.
_SHORT_SIDE = 1024


_BASE64 = "if this is a picture in base64, pass base64.b64decode(…)"


class File(Protocol):
    """An open binary file."""

    def read(self) -> bytes:
        """Returns the rest of the file."""


class Array(Protocol):
    """A NumPy array, or an object that NumPy can convert to one."""

    @property
    def shape(self) -> Any:
        """The dimensions of the array."""


class PillowImage(Protocol):
    """An image of the library Pillow."""

    @property
    def mode(self) -> str:
        """The pixel format."""


Picture: TypeAlias = str | os.PathLike[str] | bytes | bytearray | memoryview | File | PillowImage | Array | Sequence[float]
"""A picture or an embedding:

- a path;
- the bytes of a picture file;
- an open binary file;
- a Pillow image;
- an array of shape (height, width, channels) with 1, 3 or 4 channels, of integers from 0 to 255 or floats from 0 to 1; or
  of shape (height, width), of such integers;
- an embedding: a list or a one-dimensional array of floats.

An array that could be either is an error: a matrix of floats, or a single row or column of numbers."""


def new_image(id: str, picture: Any, *attributes: Mapping[str, Any] | None) -> pb.NewImage:
    """Returns an image to store. A dict that is called `embeddings` is no attribute: it has embeddings by the names of their
    models, and then there need be no picture. Nor is a list of rectangles that is called `boxes`. Raises
    InvalidArgumentError for unsupported pictures and attributes.
    """
    image = pb.NewImage(id=check_text("the id", id))
    for some in attributes:
        if embeddings := embeddings_in(some):
            for name, values in embeddings.items():
                image.embeddings[check_text("the name of a model", name)].CopyFrom(to_embedding(values))
        if some is not None:
            others = {**some, "embeddings": None} if embeddings else some
            if (boxes := boxes_in(some)) is not None:
                image.boxes.extend(boxes)
                others = {**others, "boxes": None}
            for name, value in attributes_to_proto(others).items():
                image.attributes[name].CopyFrom(value)
    if picture is not None or not image.embeddings:
        content = to_content(picture)
        image.MergeFrom(pb.NewImage(picture=content) if isinstance(content, bytes) else pb.NewImage(embedding=content))
    if hasattr(picture, "getexif") and min(picture.size) > 2 * _SHORT_SIDE:
        # It was scaled down, and must not pass for the smaller of two copies. Orientations from 5 on swap the sides.
        size = picture.size[::-1] if picture.getexif().get(0x0112) in (5, 6, 7, 8) else picture.size
        image.file_attributes["width"].integer_value, image.file_attributes["height"].integer_value = size
    return image


def embeddings_in(attributes: Any) -> Mapping[Any, Any]:
    """Returns the named embeddings among the attributes of an image."""
    embeddings = attributes.get("embeddings") if hasattr(attributes, "get") else None
    return embeddings if isinstance(embeddings, Mapping) else {}


def to_embedding(values: Any) -> pb.Embedding:
    """Raises InvalidArgumentError unless these are floats: a list, or an array of shape (n,) or (1, n)."""
    match tuple(getattr(values, "shape", ())):
        case (1, _):
            import numpy as np

            values = np.asarray(values)[0]
        case (_, _, *_) as shape:
            message = f"an embedding needs the shape (n,) or (1, n), not {shape}"
            raise invalid_argument(f"{message}; search_many and ingest take a matrix with one in each row")
    try:
        if values is None or isinstance(values, (str, bytes, bytearray, Mapping)):
            raise TypeError(f"this is {values!r:.30}")
        if packed := _packed(values):
            return pb.Embedding.FromString(packed)
        return pb.Embedding(values=values.tolist() if hasattr(values, "tolist") else values)
    except (TypeError, ValueError) as error:
        hint = "pass pictures one by one, or use search_many or ingest"
        raise invalid_argument(f"a list must be an embedding, with floats only: {error}; {hint}") from None


def matrix_rows(value: Any) -> Any:
    """Returns an array's embeddings as a NumPy matrix, and None if it is no array of numbers. Raises InvalidArgumentError
    unless it has the shape (images, n) and floats.
    """
    if not hasattr(value, "shape") or hasattr(value, "columns") or not hasattr(value, "__array__"):
        return None
    import numpy as np

    matrix = np.asarray(value)
    if matrix.dtype.kind not in "buif":
        return None
    if matrix.ndim != 2 or matrix.dtype.kind != "f":
        raise invalid_argument(f"a matrix needs floats and an embedding in each row, not {matrix.dtype} {matrix.shape}")
    return matrix


def _packed(values: Any) -> bytes | None:
    """Serializes a buffer of float32 as an Embedding, without a Python float for each number. None for all else."""
    try:
        view = memoryview(values)
    except (TypeError, ValueError, BufferError):
        return None
    if view.format != "f" or view.ndim != 1:
        return None
    # Field 1 and its length, 7 bits in each byte. All supported machines are little-endian, like protobuf.
    head, length = bytearray(b"\x0a"), view.nbytes
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + view.tobytes()


def to_content(picture: Any) -> bytes | pb.Embedding:
    """Returns the bytes of a picture file, or an embedding. Raises InvalidArgumentError for unsupported objects."""
    if isinstance(picture, pb.Embedding):
        return picture
    shape = getattr(picture, "shape", None)
    if (shape is not None and len(shape) == 1) or isinstance(picture, (list, tuple)) or type(picture).__name__ == "array":
        return to_embedding(picture)
    data = _scale_if_too_large(_encode(picture))
    if not data:
        raise invalid_argument("the picture is empty", reason="INVALID_IMAGE")
    if len(data) > _MAX_SENT_BYTES:
        message = f"the picture has {len(data) / 1e6:.0f} MB"
        raise invalid_argument(message, reason="IMAGE_TOO_LARGE")
    return data


def _encode(picture: Any) -> bytes:
    if isinstance(picture, (str, os.PathLike)):
        return _read_file(picture)
    if isinstance(picture, (bytes, bytearray, memoryview)):
        return bytes(picture)
    if isinstance(picture, Mapping) and ("bytes" in picture or "path" in picture):
        # Hugging Face datasets store pictures like this.
        return bytes(picture["bytes"]) if picture.get("bytes") else _read_file(picture["path"])
    if hasattr(picture, "read"):
        try:
            data = picture.read()
        except ValueError as error:
            raise invalid_argument(f"cannot read the open file: {error}") from None
        if data == b"":
            raise invalid_argument("the open file is at its end; if it was read before, call seek(0)")
        if isinstance(data, bytes):
            return data
        raise invalid_argument("the file is open in text mode; open it with mode 'rb'")
    if hasattr(picture, "mode") and hasattr(picture, "save"):
        return _encode_pillow(picture)
    if hasattr(picture, "shape") or hasattr(picture, "__array__"):
        return _encode_array(picture)
    supported = "a path, bytes, an open file, a Pillow image or an array"
    hint = ". Attributes come after the picture" if isinstance(picture, Mapping) else ""
    raise invalid_argument(f"{type(picture).__name__} is not a type of pictures; pass {supported}{hint}")


def _read_file(path: str | os.PathLike[str]) -> bytes:
    try:
        return Path(path).expanduser().read_bytes()
    except FileNotFoundError:
        if str(path).startswith(("http://", "https://")):
            raise invalid_argument(f"{path} is a URL; download the picture and pass its bytes") from None
        if str(path).startswith("data:"):
            raise invalid_argument(f"{str(path)[:40]}… is not a path; {_BASE64}") from None
        raise missing_file(path) from None
    except IsADirectoryError:
        raise invalid_argument(f"{path} is a folder, not a picture; ingest stores all pictures of a folder") from None
    except (OSError, ValueError) as error:
        if getattr(error, "errno", None) == errno.ENAMETOOLONG:
            raise invalid_argument(f"{str(path)[:40]}… is too long for a path; {_BASE64}") from None
        message = f"cannot read {path}: {getattr(error, 'strerror', None) or error}"
        raise invalid_argument(message, reason="FILE_NOT_READABLE") from None


def _encode_pillow(picture: Any) -> bytes:
    from PIL import ImageOps

    upright = ImageOps.exif_transpose(picture)
    if upright.mode not in ("1", "L", "LA", "P", "RGB", "RGBA", "I;16"):
        upright = upright.convert("RGB")
    if min(upright.size) > 2 * _SHORT_SIDE:
        # Encoding a large PNG takes seconds, and no model sees so many pixels.
        upright = upright.convert("RGB")
        upright.thumbnail(_scaled_size(*upright.size))
    file = io.BytesIO()
    upright.save(file, "PNG", compress_level=1)
    return file.getvalue()


def _scaled_size(width: int, height: int) -> tuple[int, int]:
    scale = _SHORT_SIDE / min(width, height)
    return max(1, round(width * scale)), max(1, round(height * scale))


def _encode_array(picture: Any) -> bytes:
    """Encodes an array as PNG, without Pillow."""
    import numpy as np

    array = np.asarray(picture)
    if array.dtype.kind not in "buif":
        raise invalid_argument(f"a picture needs an array of numbers, not of {array.dtype}")
    is_line = array.size > 4 and array.size in array.shape
    if is_line or (array.ndim == 2 and array.dtype.kind == "f"):
        one = "array.ravel()" if is_line else "a row; search_many and ingest take a whole matrix"
        picture_hint = "a Pillow image" if is_line else "array[:, :, None]"
        doubt = f"an array of {array.dtype} with the shape {array.shape} may be embeddings or a grey picture"
        raise invalid_argument(f"{doubt}. For an embedding, pass {one}. For a picture, pass {picture_hint}")
    if array.ndim == 2:
        array = array[:, :, None]
    if array.ndim != 3 or array.shape[2] not in (1, 3, 4) or 0 in array.shape:
        expected = "(height, width), (height, width, 3) or (height, width, 4)"
        hints = {3: "; the channels must be last: array.transpose(1, 2, 0)", 4: "; pass the pictures one by one"}
        raise invalid_argument(f"a picture needs the shape {expected}, not {tuple(array.shape)}{hints.get(array.ndim, '')}")
    lowest, highest = float(array.min()), float(array.max())
    maximum = 1 if array.dtype.kind in "fb" else 255
    if not (lowest >= 0 and highest <= maximum):
        values = f"this array of {array.dtype} has values from {lowest:g} to {highest:g}"
        raise invalid_argument(f"pixels must be integers from 0 to 255 or floats from 0 to 1; {values}")
    pixels = np.rint(array * 255.0) if maximum == 1 else array
    height, width, channels = array.shape
    # Each row begins with its filter type, 0 for none.
    rows = np.zeros((height, 1 + width * channels), np.uint8)
    rows[:, 1:] = pixels.reshape(height, -1)
    header = struct.pack(">IIBBBBB", width, height, 8, {1: 0, 3: 2, 4: 6}[channels], 0, 0, 0)
    chunks = ((b"IHDR", header), (b"IDAT", zlib.compress(rows.tobytes(), 1)), (b"IEND", b""))
    return b"\x89PNG\r\n\x1a\n" + b"".join(_png_chunk(kind, data) for kind, data in chunks)


def _png_chunk(kind: bytes, data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))


def _scale_if_too_large(data: bytes) -> bytes:
    """Scales down a picture that the server would refuse. Requires Pillow; without it, returns the picture unchanged."""
    if len(data) <= _CHECK_ABOVE_BYTES:
        return data
    try:
        from PIL import Image, ImageOps
    except ImportError:
        return data
    try:
        picture: Any = Image.open(io.BytesIO(data))
        width, height = picture.size
        if len(data) <= _MAX_BYTES and width * height <= _MAX_PIXELS:
            return data
        # Decodes a JPEG at a smaller size.
        picture.draft("RGB", _scaled_size(width, height))
        picture = ImageOps.exif_transpose(picture).convert("RGB")
        picture.thumbnail(_scaled_size(*picture.size))
        file = io.BytesIO()
        # The server reads time, camera and keywords from these. Each must fit into one segment of a JPEG.
        known = {name: picture.info[name] for name in ("exif", "xmp") if 0 < len(picture.info.get(name) or b"") < 65_000}
        picture.save(file, "JPEG", quality=90, **known)
        return file.getvalue()
    except (OSError, ValueError, Image.DecompressionBombError):
        return data
