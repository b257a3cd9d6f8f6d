"""Tests file metadata."""

from __future__ import annotations

import io
from datetime import UTC, datetime

from PIL import Image

import omma


def test_user_attributes_override_file_metadata(db: omma.Client) -> None:
    exif = Image.Exif()
    file = io.BytesIO()
    exif[0x010F] = "Apple"
    exif[0x0110] = "iPhone 15"
    exif.get_ifd(0x8769)[0x9003] = "2024:05:01 12:30:00"
    exif.get_ifd(0x8825).update({1: "S", 2: (33.0, 51.0, 36.0), 3: "E", 4: (151.0, 12.0, 0.0)})
    Image.radial_gradient("L").save(file, "JPEG", exif=exif)
    photos = db.collection("what-files-know", create=True, keep_gps=True)

    try:
        photos.upsert("a", file.getvalue(), {"camera": "mine"})
        (hit,) = photos.search(file.getvalue(), filter="taken >= 2024-01-01 and place within 1 km of (-33.86, 151.2)")
        assert (hit.attributes, hit["camera"]) == ({"camera": "mine"}, "mine")
        assert hit.file_attributes["camera"] == "Apple iPhone 15"
        assert photos.get("a")["taken"] == datetime(2024, 5, 1, 12, 30, tzinfo=UTC) and photos.info().keep_gps
    finally:
        db.delete_collection(photos.name)


def test_downscaled_image_reports_its_original_size(db: omma.Client) -> None:
    photos = db.collection("sizes", create=True)
    try:
        photos.upsert("large", Image.radial_gradient("L").resize((3000, 2500)))
        assert (photos.get("large")["width"], photos.get("large")["height"]) == (3000, 2500)
    finally:
        db.delete_collection(photos.name)
