"""Measures which files `omma duplicates clean` moves, among real photos and copies of them.

Usage: redundant.py OMMA DATA_FOLDER [--originals N] [--seed N]. It starts its own server, and needs Pillow.

Each original gets a JPEG quality from 13 to 98, and every second one is compressed twice. Each has an identical copy, a
downscaled one, and three of its own size: at a higher quality, at a lower quality, and as PNG or WebP. Half as many
further originals have only one copy, which is upscaled and in most cases sharpened. File names are shuffled numbers.
The script prints a Markdown table. It fails if any file other than an identical or downscaled copy is moved, or if less
than 0.9 of those are.
"""

import argparse
import contextlib
import csv
import io
import os
import random
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from PIL import Image, ImageFilter

MIN_FREED_FRACTION = 0.9
STARTUP_TIMEOUT_SECONDS = 300
COMMAND_TIMEOUT_SECONDS = 3000

DOWNSCALE_FACTORS = (0.25, 0.33, 0.5, 0.6, 0.67, 0.75, 0.8)
UPSCALE_FACTORS = (1.05, 1.2, 1.3, 1.5, 2)
RESIZED_QUALITIES = (50, 60, 75, 80, 85, 90, 95)
SMOOTH_FILTERS = (Image.Resampling.BILINEAR, Image.Resampling.BICUBIC, Image.Resampling.LANCZOS)
SHARPENERS = {
    "no sharpening": None,
    "a mild unsharp mask": ImageFilter.UnsharpMask(radius=1, percent=50, threshold=0),
    "a strong unsharp mask": ImageFilter.UnsharpMask(radius=1, percent=200, threshold=0),
    "an unsharp mask with a threshold": ImageFilter.UnsharpMask(radius=2, percent=150, threshold=3),
    "a 3 x 3 kernel": ImageFilter.SHARPEN,
}
REDUNDANT_KINDS = ("identical", "downscaled")


@dataclass
class TestFile:
    """An original or one of its copies."""

    kind: str
    description: str
    extension: str
    content: bytes
    name: str = ""


def encode(image: Image.Image, file_format: str, quality: int) -> bytes:
    """Returns the bytes of an image file. PNG ignores the quality."""
    output = io.BytesIO()
    image.save(output, file_format, quality=quality, compress_level=1)
    return output.getvalue()


def decode(content: bytes) -> Image.Image:
    """Returns the RGB pixels of an image file."""
    return Image.open(io.BytesIO(content)).convert("RGB")


def make_family(photo: Path, is_compressed_twice: bool, rng: random.Random) -> list[TestFile]:
    """Returns an original, its identical copy, and its other copies, in this order."""
    source = decode(photo.read_bytes())
    # Cropping shifts the block grid, so that the photo's own compression does not count as a first one.
    source = source.crop((3, 3, *source.size))
    history = ""
    if is_compressed_twice:
        first_quality = rng.randint(40, 95)
        source = decode(encode(source, "JPEG", first_quality))
        history = f" after {first_quality}"

    quality = rng.randint(13, 98)
    original = encode(source, "JPEG", quality)
    pixels = decode(original)
    origin = f"{photo.name} at quality {quality}{history}"

    def resave(kind: str, file_format: str, new_quality: int) -> TestFile:
        description = f"{file_format} {new_quality} of {origin}"
        return TestFile(kind, description, file_format.lower(), encode(pixels, file_format, new_quality))

    def resize(kind: str, factor: float, resampling: Image.Resampling) -> TestFile:
        new_quality = rng.choice(RESIZED_QUALITIES)
        resized = pixels.resize((round(factor * pixels.width), round(factor * pixels.height)), resampling)
        description = f"{factor} x, {resampling.name}, quality {new_quality}, of {origin}"
        return TestFile(kind, description, "jpeg", encode(resized, "JPEG", new_quality))

    return [
        TestFile("original", origin, "jpeg", original),
        TestFile("identical", origin, "jpeg", original),
        resize("downscaled", rng.choice(DOWNSCALE_FACTORS), rng.choice(SMOOTH_FILTERS)),
        resave("re-saved at a higher quality", "JPEG", rng.randint(quality + 1, 100)),
        resave("re-saved at a lower quality", "JPEG", rng.randint(quality // 2, quality - 1)),
        resave("converted to PNG or WebP", rng.choice(("PNG", "WEBP")), rng.randint(60, 95)),
    ]


def make_upscaled_pair(photo: Path, rng: random.Random) -> list[TestFile]:
    """Returns an original and an upscaled copy.

    The server may take such a copy for the original. No file of its group is moved then, so the pair has no other
    copies.
    """
    original = make_family(photo, rng.choice((False, True)), rng)[0]
    pixels = decode(original.content)
    factor = rng.choice(UPSCALE_FACTORS)
    sharpener = rng.choice(list(SHARPENERS))
    quality = rng.choice(RESIZED_QUALITIES)
    resampling = rng.choice((*SMOOTH_FILTERS, Image.Resampling.NEAREST))

    upscaled = pixels.resize((round(factor * pixels.width), round(factor * pixels.height)), resampling)
    if SHARPENERS[sharpener]:
        upscaled = upscaled.filter(SHARPENERS[sharpener])

    description = f"{factor} x, {resampling.name}, {sharpener}, quality {quality}, of {original.description}"
    original.kind = "original of an upscaled copy"
    return [original, TestFile("upscaled", description, "jpeg", encode(upscaled, "JPEG", quality))]


def write_files(files: list[TestFile], folder: Path, rng: random.Random) -> None:
    """Gives the files random names, and writes them in the order of those names."""
    folder.mkdir(parents=True)
    for number, file in enumerate(rng.sample(files, len(files))):
        file.name = f"IMG_{number:05}.{file.extension}"
        (folder / file.name).write_bytes(file.content)


def free_address() -> str:
    """Returns a loopback address with an unused port."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


@contextlib.contextmanager
def running_server(omma: str, folder: Path) -> Iterator[str]:
    """Runs `omma serve` with its data in `folder`, and yields its endpoint."""
    address = free_address()
    log = folder / "server.log"
    command = [
        omma,
        "serve",
        f"--data={folder / 'data'}",
        f"--listen={address}",
        f"--shard-listen={free_address()}",
        "--http=off",
    ]

    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as server:
        try:
            deadline = time.monotonic() + STARTUP_TIMEOUT_SECONDS
            while "Omma is listening" not in log.read_text():
                if server.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"The server did not start:\n{log.read_text()}")
                time.sleep(0.2)
            yield f"http://{address}"
        finally:
            server.kill()


def clean_duplicates(omma: str, photos: Path, scratch: Path) -> dict[str, str]:
    """Indexes `photos`, finds the duplicates and removes them. Returns the server's verdict for each file name."""
    with running_server(omma, scratch) as endpoint:
        environment = {
            **os.environ,
            "OMMA_ENDPOINT": endpoint,
            "OMMA_COLLECTION": "photos",
            "OMMA_CACHE": str(scratch / "cache"),
        }

        def run(*arguments: str) -> str:
            return subprocess.check_output(
                [omma, *arguments], env=environment, text=True, timeout=COMMAND_TIMEOUT_SECONDS
            )

        run("index", str(photos))
        rows = csv.DictReader(io.StringIO(run("duplicates", "--csv")))
        verdicts = {row["id"]: row["verdict"] for row in rows}
        run("duplicates", "clean", "--to", str(scratch / "moved"), "--yes")
        return verdicts


def report(
    families: list[list[TestFile]], files: list[TestFile], verdicts: dict[str, str], remaining: set[str]
) -> bool:
    """Prints the counts, and the files that were handled incorrectly. Returns whether the goals are met."""
    for original, identical, *_ in families:
        # Either of two files with the same bytes is the original, so the one that was treated better counts as such.
        if identical.name in remaining and (
            original.name not in remaining or verdicts.get(original.name) == "redundant"
        ):
            original.name, identical.name = identical.name, original.name

    called_redundant = Counter(file.kind for file in files if verdicts.get(file.name) == "redundant")
    moved = Counter(file.kind for file in files if file.name not in remaining)

    print("\n| file | count | called redundant | moved |\n|---|--:|--:|--:|")
    for kind, count in Counter(file.kind for file in files).items():
        print(f"| {kind} | {count} | {called_redundant[kind]} | {moved[kind]} |")

    print()

    wrongly_moved = [file for file in files if file.kind not in REDUNDANT_KINDS and file.name not in remaining]
    for file in wrongly_moved:
        print(f"WRONGLY MOVED: {file.kind}: {file.description}")
    for file in files:
        if file.kind in REDUNDANT_KINDS and file.name in remaining:
            print(f"Left with the verdict {verdicts.get(file.name)}: {file.kind}: {file.description}")

    freed_fraction = sum(moved[kind] for kind in REDUNDANT_KINDS) / (len(REDUNDANT_KINDS) * len(families))
    print(f"\n{freed_fraction:.3f} of the identical and downscaled copies were moved.")
    return not wrongly_moved and freed_fraction >= MIN_FREED_FRACTION


def main() -> None:
    """Generates the files, removes the duplicates, and checks the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("omma", help="the omma program")
    parser.add_argument("data", type=Path, help="the folder of the test data")
    # With 200 originals, sampling error alone moves the result by more than 0.02 in about one run of ten.
    parser.add_argument("--originals", type=int, default=900)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    arguments = parser.parse_args()
    print(f"Repeat this run with --seed {arguments.seed}", flush=True)

    rng = random.Random(arguments.seed)
    sources = rng.sample(sorted(arguments.data.glob("photos/*/*/*")), arguments.originals * 3 // 2)
    families = [make_family(photo, index % 2 == 1, rng) for index, photo in enumerate(sources[: arguments.originals])]
    upscaled_pairs = [make_upscaled_pair(photo, rng) for photo in sources[arguments.originals :]]
    files = [file for group in families + upscaled_pairs for file in group]

    with tempfile.TemporaryDirectory() as library, tempfile.TemporaryDirectory() as scratch:
        photos = Path(library, "photos")
        write_files(files, photos, rng)
        verdicts = clean_duplicates(arguments.omma, photos, Path(scratch))
        remaining = {path.name for path in photos.iterdir()}

    if not report(families, files, verdicts, remaining):
        sys.exit(
            f"FAILED: only identical and downscaled copies may be moved, and at least {MIN_FREED_FRACTION} of them must be"
        )
    print("all checks passed")


if __name__ == "__main__":
    main()
