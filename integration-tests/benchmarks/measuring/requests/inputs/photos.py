"""Selects small photos, and generates large ones from them."""

import itertools
import random
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pillow_heif
from PIL import Image, ImageOps

from ..cache import cached_folder
from ..settings import Settings

# The 12 megapixels of a phone's camera.
LARGE_SIZE = (4032, 3024)
# The tiles are larger than a small photo, so that the files are about as large as a camera's.
TILE_SIZE = (672, 756)
LARGE_JPEG = "mosaic.jpg"
# Pillow's options for each generated file. A phone stores HEIC in tiles of 512 pixels.
LARGE_FILES: dict[str, dict[str, Any]] = {
    LARGE_JPEG: {"quality": 92},
    "mosaic-progressive.jpg": {"quality": 92, "progressive": True},
    "mosaic.png": {"compress_level": 6},
    "mosaic.webp": {"quality": 85},
    "mosaic.heic": {"quality": 55, "tile_size": 512, "enc_params": {"preset": "fast"}},
    "mosaic.avif": {"quality": 70, "speed": 9},
}

pillow_heif.register_heif_opener()


def shuffled_photos(photos: Sequence[Path]) -> Iterator[Path]:
    """Repeats the photos endlessly, in a fixed order that mixes their folders."""
    return itertools.cycle(random.Random(1).sample(photos, len(photos)))


def build_mosaic(photos: Iterator[Path]) -> Image.Image:
    mosaic = Image.new("RGB", LARGE_SIZE)
    for left in range(0, mosaic.width, TILE_SIZE[0]):
        for top in range(0, mosaic.height, TILE_SIZE[1]):
            with Image.open(next(photos)) as photo:
                mosaic.paste(ImageOps.fit(photo.convert("RGB"), TILE_SIZE), (left, top))
    return mosaic


def large_photos(settings: Settings) -> Path:
    """Returns a folder with LARGE_FILES, which all show the same mosaic of photos."""

    def fill(folder: Path) -> None:
        mosaic = build_mosaic(shuffled_photos(settings.photos))
        for name, options in LARGE_FILES.items():
            mosaic.save(folder / name, **options)

    return cached_folder(settings, "large-photos", fill)
