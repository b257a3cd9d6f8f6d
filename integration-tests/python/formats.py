"""Compares Omma's decoders with their references, by pixels.

Usage: formats.py PIXELS [FOLDER…], where PIXELS is the example program `pixels`. Without folders it makes a file of each kind,
and takes the DICOM files that pydicom ships. Prints a table, and each file that differs. Ends with an error if one of the
files that it has made does. Needs the packages of formats.txt.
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

#: Most mean difference of a channel, of 255. Decoders round and enlarge colors differently; a wrong range costs about 9.
MOST_DIFFERENCE = 3.0
FORMATS = {
    "jpg": "JPEG", "jpeg": "JPEG", "png": "PNG", "webp": "WebP", "tif": "TIFF", "heic": "HEIC", "heif": "HEIC", "hif": "HEIC",
    "avif": "AVIF", "jxl": "JPEG XL", "dcm": "DICOM",
}  # fmt: skip


def sample(alpha: bool = False) -> Image.Image:
    """Has the whole range of grays and colors, and no symmetry."""
    y, x = np.mgrid[0:1:200j, 0:1:312j]
    colors = np.where((y < 0.4)[..., None], np.dstack([x, x, x]), np.dstack([x, y, (1 - x) * y]))
    return Image.fromarray((255 * np.dstack([colors, *[np.clip(2 * x, 0, 1)] * alpha])).round().astype(np.uint8))


def make(folder: pathlib.Path) -> None:
    """Writes each format with all that it has of orientations, ranges, depths, chroma forms and alpha."""
    for number, extension in itertools.product(range(1, 9), ["jpg", "png", "webp", "tif", "heic", "avif"]):
        exif = Image.Exif()
        exif[0x0112] = number
        sample().save(folder / f"orientation-{number}.{extension}", exif=exif.tobytes())
    for number in range(1, 9):
        # JPEG XL takes the orientation over from a JPEG.
        jpeg = (folder / f"orientation-{number}.jpg").read_bytes()
        (folder / f"orientation-{number}.jxl").write_bytes(imagecodecs.jpegxl_encode_jpeg(jpeg))
    for chroma, progressive in itertools.product(["4:2:0", "4:2:2", "4:4:4"], [False, True]):
        sample().save(folder / f"{chroma.replace(':', '')}-{progressive}.jpg", subsampling=chroma, progressive=progressive)
    for mode, extension in itertools.product(["L", "CMYK"], ["jpg", "tif"]):
        sample().convert(mode).save(folder / f"{mode}.{extension}")
    for extension in ["png", "webp", "tif"]:
        sample(alpha=True).save(folder / f"alpha.{extension}")
    for order in [1, 2]:
        sample().convert("1").save(folder / f"fax-{order}.tif", compression="group4", tiffinfo={266: order})
    for big in [False, True]:
        pages = [sample().rotate(90, expand=True), sample().convert("1")]
        sample().save(folder / f"pages-{big}.tif", save_all=True, append_images=pages, big_tiff=big)
    for bits, alpha in itertools.product([8, 10], [False, True]):
        make_deep(folder, bits, alpha)


def make_deep(folder: pathlib.Path, bits: int, alpha: bool) -> None:
    """The formats that have ranges and depths."""
    picture = sample(alpha)
    eight = np.asarray(picture)
    own = eight if bits == 8 else (eight * (1023 / 255)).round().astype(np.uint16)
    for chroma, full in itertools.product(["420", "422", "444"], [0, 1]):
        name = f"{bits}-{chroma}-full{full}-alpha{alpha:d}"
        mode, data = (picture.mode, eight) if bits == 8 else (f"{picture.mode};16", eight.astype(np.uint16) * 257)
        heif = pillow_heif.from_bytes(mode, picture.size, data.tobytes())
        heif.save(folder / f"{name}.heic", quality=90, chroma=chroma, full_range_flag=full, matrix_coefficients=6)
        if bits == 8:
            picture.save(folder / f"{name}.avif", quality=90, subsampling=":".join(chroma), range=["limited", "full"][full])
        elif full:
            avif = imagecodecs.avif_encode(own, level=90, bitspersample=bits, pixelformat=f"yuv{chroma}")
            (folder / f"{name}.avif").write_bytes(avif)
    for lossless in [False, True]:
        jxl = imagecodecs.jpegxl_encode(own, lossless=lossless, bitspersample=bits, **({} if lossless else {"distance": 1}))
        (folder / f"{bits}-alpha{alpha:d}-{lossless}.jxl").write_bytes(jxl)


def dicom_frames(path: pathlib.Path) -> Iterator[np.ndarray]:
    """By the file's window, or from its least value to its greatest."""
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


def reference(path: pathlib.Path) -> Iterator[np.ndarray]:
    """The upright pixels of each page, on white."""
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
        # Pillow would cut off what is above 255.
        upright = (upright.point(lambda value: value / 257) if upright.mode == "I;16" else upright).convert("RGBA")
        yield np.asarray(Image.alpha_composite(Image.new("RGBA", upright.size, "white"), upright).convert("RGB"))


def compare(program: str, path: pathlib.Path, folder: pathlib.Path) -> tuple[str, float | str]:
    """The verdict, and the greatest difference of a page or Omma's error."""
    try:
        expected = list(itertools.islice(reference(path), 3))
    except Exception as error:  # noqa: BLE001
        return "the reference fails", str(error)
    names = [f"{path}#{page + 1}" for page in range(len(expected))]
    lines = subprocess.run([program, folder, *names], check=True, capture_output=True, text=True).stdout.splitlines()
    if errors := [told["error"] for told in map(json.loads, lines) if "error" in told]:
        return "refused", errors[0]
    pairs = [(np.asarray(Image.open(folder / f"{n}.ppm"), np.float32), theirs) for n, theirs in enumerate(expected)]
    difference = max(np.abs(ours - theirs).mean() if ours.shape == theirs.shape else np.inf for ours, theirs in pairs)
    return "equal" if difference <= MOST_DIFFERENCE else "different", float(difference)


def main() -> None:
    """Prints the table."""
    pillow_heif.register_heif_opener()
    warnings.simplefilter("ignore")
    Image.MAX_IMAGE_PIXELS = None
    verdicts, greatest, is_wrong = collections.defaultdict(collections.Counter), collections.defaultdict(float), False
    with tempfile.TemporaryDirectory() as temporary:
        made = pathlib.Path(temporary)
        folders = [*map(pathlib.Path, sys.argv[2:])] or [made, pathlib.Path(pydicom.__file__).parent / "data/test_files"]
        if made in folders:
            make(made)
        for path in sorted(path for folder in folders for path in folder.rglob("*")):
            if name := FORMATS.get(path.suffix[1:].lower()):
                verdict, detail = compare(sys.argv[1], path, made)
                verdicts[name][verdict] += 1
                if verdict == "equal":
                    greatest[name] = max(greatest[name], detail)
                elif verdict != "the reference fails":
                    print(f"{verdict}: {path.name}: {detail}", flush=True)
                    is_wrong |= path.parent == made
    print("| format | equal | greatest mean difference | different | refused | the reference fails |")
    for name, counts in sorted(verdicts.items()):
        others = " | ".join(str(counts[verdict]) for verdict in ["different", "refused", "the reference fails"])
        print(f"| {name} | {counts['equal']} | {greatest[name]:.1f} | {others} |")
    if is_wrong:
        raise AssertionError("a decoder differs from its reference")


if __name__ == "__main__":
    main()
