"""Decodes a file to a model's input with Pillow and libvips, with every shortcut that they offer."""

import io
import time
from collections.abc import Callable

import pillow_heif
import pyvips
from PIL import Image, ImageOps, UnidentifiedImageError, features

INPUT_SIDE = 224

pillow_heif.register_heif_opener()
# libvips would otherwise answer a repeated operation from its cache.
pyvips.cache_set_max(0)


def decode_with_pillow(content: bytes) -> None:
    with Image.open(io.BytesIO(content)) as image:
        # For JPEG, this scales while decoding. pillow-heif would substitute an embedded preview.
        if image.format in ("JPEG", "MPO"):
            image.draft("RGB", (INPUT_SIDE, INPUT_SIDE))
        ImageOps.exif_transpose(image, in_place=True)
        colors = image if image.mode == "RGB" else image.convert("RGB")
        colors.resize((INPUT_SIDE, INPUT_SIDE), Image.Resampling.BILINEAR, reducing_gap=2)


def decode_with_libvips(content: bytes) -> None:
    pyvips.Image.thumbnail_buffer(content, INPUT_SIDE, height=INPUT_SIDE, size="force").write_to_memory()


DECODERS = {"Pillow": decode_with_pillow, "libvips": decode_with_libvips}


def measure_cpu_ms(decode: Callable[[bytes], None], content: bytes) -> float | None:
    """Returns None if the library lacks the file's codec."""
    before = time.process_time()
    try:
        decode(content)
    except (pyvips.Error, UnidentifiedImageError):
        return None
    return 1000 * (time.process_time() - before)


def describe_versions() -> str:
    codecs = [f"{name} {features.version(name)}" for name in ("libjpeg_turbo", "zlib_ng", "webp", "avif")]
    codecs += [f"libheif {pillow_heif.libheif_version()}", *pillow_heif.libheif_info()["decoders"].values()]
    libvips = ".".join(str(pyvips.version(part)) for part in range(3))
    return f"Pillow {features.version('pil')} has {'; '.join(codecs)}. libvips {libvips} has its own codecs."
