"""Draws test images, and finds real ones."""

import io
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

ROOT = Path(__file__).resolve().parents[3]
PHOTOS = ROOT / "integration-tests/tests/cluster/real_models"


def draw(seed: int, height: int = 96, width: int = 128) -> NDArray[np.uint8]:
    """Returns an RGB image of shape (height, width, 3): a gradient with rectangles that depends on the seed."""
    rng = np.random.default_rng(seed)
    top, bottom = rng.integers(0, 256, (2, 3))
    fraction = np.linspace(0, 1, height)[:, None, None]
    image = np.broadcast_to(top * (1 - fraction) + bottom * fraction, (height, width, 3)).astype(np.uint8)

    for _ in range(6):
        y = rng.integers(0, height - 10)
        x = rng.integers(0, width - 10)
        h = rng.integers(10, height // 2)
        w = rng.integers(10, width // 2)
        image[y : y + h, x : x + w] = rng.integers(0, 256, 3)
    return image


def jpeg(image: NDArray[np.uint8], quality: int = 85, exif: bytes = b"") -> bytes:
    """Encodes an image."""
    file = io.BytesIO()
    Image.fromarray(image).save(file, "JPEG", quality=quality, exif=exif)
    return file.getvalue()
