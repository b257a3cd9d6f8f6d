"""Compares the pixels from Omma's decoders with those from reference decoders.

Usage: formats.py PIXELS [FOLDER…], where PIXELS is the example program `pixels`. Without folders, it generates a file
for each format variant, and adds pydicom's test files. Prints a table and each file that differs. Fails if a generated
file differs. Needs the packages in formats.txt.
"""

import collections
import itertools
import json
import pathlib
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Iterator

import imagecodecs
import numpy as np
import pillow_heif
import pydicom
from PIL import Image, ImageOps

# The maximum mean difference per channel, out of 255. Decoders differ in rounding and chroma upsampling. Confusing the
# full and limited ranges causes a difference of about 9.
MAX_DIFFERENCE = 3.0
FORMATS = {
    "jpg": "JPEG", "jpeg": "JPEG", "png": "PNG", "webp": "WebP", "tif": "TIFF", "heic": "HEIC", "heif": "HEIC", "hif": "HEIC",
    "avif": "AVIF", "jxl": "JPEG XL", "dcm": "DICOM",
}  # fmt: skip


def sample_image(alpha: bool = False) -> Image.Image:
    """Returns an asymmetric test image that covers the full range of grays and colors."""
    y, x = np.mgrid[0:1:200j, 0:1:312j]
    colors = np.where((y < 0.4)[..., None], np.dstack([x, x, x]), np.dstack([x, y, (1 - x) * y]))
    return Image.fromarray((255 * np.dstack([colors, *[np.clip(2 * x, 0, 1)] * alpha])).round().astype(np.uint8))


def generate_files(folder: pathlib.Path) -> None:
    """Writes each format in all its orientations, ranges, bit depths, chroma subsamplings and alpha modes."""
    for number, extension in itertools.product(range(1, 9), ["jpg", "png", "webp", "tif", "heic", "avif"]):
        exif = Image.Exif()
        exif[0x0112] = number
        sample_image().save(folder / f"orientation-{number}.{extension}", exif=exif.tobytes())
    for number in range(1, 9):
        # JPEG XL inherits the orientation of a transcoded JPEG.
        jpeg = (folder / f"orientation-{number}.jpg").read_bytes()
        (folder / f"orientation-{number}.jxl").write_bytes(imagecodecs.jpegxl_encode_jpeg(jpeg))
    for chroma, progressive in itertools.product(["4:2:0", "4:2:2", "4:4:4"], [False, True]):
        sample_image().save(
            folder / f"{chroma.replace(':', '')}-{progressive}.jpg", subsampling=chroma, progressive=progressive
        )
    for mode, extension in itertools.product(["L", "CMYK"], ["jpg", "tif"]):
        sample_image().convert(mode).save(folder / f"{mode}.{extension}")
    for extension in ["png", "webp", "tif"]:
        sample_image(alpha=True).save(folder / f"alpha.{extension}")
    for order in [1, 2]:
        sample_image().convert("1").save(folder / f"fax-{order}.tif", compression="group4", tiffinfo={266: order})
    for big in [False, True]:
        pages = [sample_image().rotate(90, expand=True), sample_image().convert("1")]
        sample_image().save(folder / f"pages-{big}.tif", save_all=True, append_images=pages, big_tiff=big)
    for bits, alpha in itertools.product([8, 10], [False, True]):
        generate_bit_depth_variants(folder, bits, alpha)


def generate_bit_depth_variants(folder: pathlib.Path, bits: int, alpha: bool) -> None:
    """Writes HEIC, AVIF and JPEG XL files with the given bit depth."""
    image = sample_image(alpha)
    pixels_8_bit = np.asarray(image)
    pixels = pixels_8_bit if bits == 8 else (pixels_8_bit * (1023 / 255)).round().astype(np.uint16)
    for chroma, full in itertools.product(["420", "422", "444"], [0, 1]):
        name = f"{bits}-{chroma}-full{full}-alpha{alpha:d}"
        mode, data = (
            (image.mode, pixels_8_bit) if bits == 8 else (f"{image.mode};16", pixels_8_bit.astype(np.uint16) * 257)
        )
        heif = pillow_heif.from_bytes(mode, image.size, data.tobytes())
        heif.save(folder / f"{name}.heic", quality=90, chroma=chroma, full_range_flag=full, matrix_coefficients=6)
        if bits == 8:
            image.save(
                folder / f"{name}.avif", quality=90, subsampling=":".join(chroma), range=["limited", "full"][full]
            )
        elif full:
            avif = imagecodecs.avif_encode(pixels, level=90, bitspersample=bits, pixelformat=f"yuv{chroma}")
            (folder / f"{name}.avif").write_bytes(avif)
    for lossless in [False, True]:
        jxl = imagecodecs.jpegxl_encode(
            pixels, lossless=lossless, bitspersample=bits, **({} if lossless else {"distance": 1})
        )
        (folder / f"{bits}-alpha{alpha:d}-{lossless}.jxl").write_bytes(jxl)


def dicom_frames(path: pathlib.Path) -> Iterator[np.ndarray]:
    """Yields the frames, scaled by the file's display window, or otherwise by their minimum and maximum."""
    data = pydicom.dcmread(path)
    for frame in data.pixel_array if int(data.get("NumberOfFrames") or 1) > 1 else [data.pixel_array]:
        if data.PhotometricInterpretation == "PALETTE COLOR":
            colors = pydicom.pixels.apply_color_lut(frame, data)
            yield colors / (257 if colors.dtype == np.uint16 else 1)
        elif frame.ndim == 3:
            yield frame / (2**data.BitsStored - 1) * 255
        else:
            values = pydicom.pixels.apply_modality_lut(frame, data).astype(float)
            extremes = np.array([-1e12, 1e12]) if "WindowCenter" in data else np.array([values.min(), values.max()])
            if "WindowCenter" in data:
                values, extremes = (pydicom.pixels.apply_windowing(numbers, data) for numbers in (values, extremes))
            gray = (values - extremes[0]) / max(extremes[1] - extremes[0], 1e-9)
            yield np.dstack([255 * (1 - gray if data.PhotometricInterpretation == "MONOCHROME1" else gray)] * 3)


def decode_with_reference(path: pathlib.Path) -> Iterator[np.ndarray]:
    """Yields the upright pixels of each page, composited on white."""
    if path.suffix == ".dcm":
        yield from dicom_frames(path)
        return
    if path.suffix == ".jxl":
        pixels = imagecodecs.jpegxl_decode(path.read_bytes())
        white = 255 if pixels.dtype == np.uint8 else 1023 if pixels.max() < 1024 else 65535
        image = Image.fromarray((pixels * (255 / white)).round().astype(np.uint8))
    else:
        image = Image.open(path)

    for page in range(image.n_frames if image.format == "TIFF" else 1):
        if page:
            image.seek(page)
        upright = ImageOps.exif_transpose(image)
        # Pillow would clip values above 255.
        upright = (upright.point(lambda value: value / 257) if upright.mode == "I;16" else upright).convert("RGBA")
        yield np.asarray(Image.alpha_composite(Image.new("RGBA", upright.size, "white"), upright).convert("RGB"))


def compare(program: str, path: pathlib.Path, folder: pathlib.Path) -> tuple[str, float | str]:
    """Returns the verdict, and either the largest difference of any page or an error message."""
    try:
        expected = list(itertools.islice(decode_with_reference(path), 3))
    except Exception as error:  # noqa: BLE001
        return "the reference fails", str(error)

    names = [f"{path}#{page + 1}" for page in range(len(expected))]
    lines = subprocess.run([program, folder, *names], check=True, capture_output=True, text=True).stdout.splitlines()
    if errors := [record["error"] for record in map(json.loads, lines) if "error" in record]:
        return "rejected", errors[0]

    pairs = [
        (np.asarray(Image.open(folder / f"{n}.ppm"), np.float32), reference) for n, reference in enumerate(expected)
    ]
    difference = max(
        np.abs(actual - reference).mean() if actual.shape == reference.shape else np.inf for actual, reference in pairs
    )
    return "equal" if difference <= MAX_DIFFERENCE else "different", float(difference)


def main() -> None:
    """Prints the table."""
    pillow_heif.register_heif_opener()
    warnings.simplefilter("ignore")
    Image.MAX_IMAGE_PIXELS = None
    verdicts = collections.defaultdict(collections.Counter)
    max_differences = collections.defaultdict(float)
    has_failed = False

    with tempfile.TemporaryDirectory() as temporary:
        generated_folder = pathlib.Path(temporary)
        folders = [*map(pathlib.Path, sys.argv[2:])] or [
            generated_folder,
            pathlib.Path(pydicom.__file__).parent / "data/test_files",
        ]
        if generated_folder in folders:
            generate_files(generated_folder)
        for path in sorted(path for folder in folders for path in folder.rglob("*")):
            if name := FORMATS.get(path.suffix[1:].lower()):
                verdict, detail = compare(sys.argv[1], path, generated_folder)
                verdicts[name][verdict] += 1
                if verdict == "equal":
                    max_differences[name] = max(max_differences[name], detail)
                elif verdict != "the reference fails":
                    print(f"{verdict}: {path.name}: {detail}", flush=True)
                    has_failed |= path.parent == generated_folder

    print("| format | equal | greatest mean difference | different | rejected | the reference fails |")
    for name, counts in sorted(verdicts.items()):
        others = " | ".join(str(counts[verdict]) for verdict in ["different", "rejected", "the reference fails"])
        print(f"| {name} | {counts['equal']} | {max_differences[name]:.1f} | {others} |")
    if has_failed:
        raise AssertionError("a decoder differs from its reference")


if __name__ == "__main__":
    main()
