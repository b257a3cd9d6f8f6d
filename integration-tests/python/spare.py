"""Which files a running cluster calls spare, and which of those `omma duplicates free` would move.

Usage: spare.py OMMA DATA_FOLDER [PHOTO...], with OMMA_ENDPOINT set. Prints Markdown, and ends with an error if a goal is missed.

The first table is of the altered copies in DATA_FOLDER. For the second one, copies are made of the PHOTOs, or else of 100 others
from DATA_FOLDER. A photo's copies keep its Exif data if it is at an odd position.
"""

import csv
import io
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict

from PIL import Image, ImageEnhance, ImageOps

MOST_ORIGINALS, LEAST_COPIES = 0.01, 0.95
# Those that lose nothing of what the original has.
SPARE = {"identical", "jpeg5", "jpeg20", "jpeg40", "jpeg60", "jpeg75", "jpeg95", "half", "three_quarters", "png", "webp"}


def scaled(factor: float, how: Image.Resampling):
    """A transform."""
    return lambda photo: photo.resize([round(factor * side) for side in photo.size], how)


# For each: what is done to the pixels, the extension, and the quality.
TRANSFORMS = {
    **{f"jpeg{quality}": (Image.Image.copy, "jpg", quality) for quality in (40, 60, 95)},
    "png": (Image.Image.copy, "png", None),
    "webp": (Image.Image.copy, "webp", 70),
    "half": (scaled(0.5, Image.Resampling.BICUBIC), "jpg", 80),
    "three_quarters": (scaled(0.75, Image.Resampling.LANCZOS), "jpg", 90),
    "enlarged107": (scaled(1.07, Image.Resampling.BICUBIC), "jpg", 90),
    "enlarged150": (scaled(1.5, Image.Resampling.LANCZOS), "jpg", 92),
    "enlarged200": (scaled(2, Image.Resampling.BICUBIC), "jpg", 75),
    "mirror": (ImageOps.mirror, "jpg", 95),
    "bright115": (lambda photo: ImageEnhance.Brightness(photo).enhance(1.15), "jpg", 95),
}


def make_copies(photos: list[pathlib.Path], folder: pathlib.Path) -> None:
    """Files named NUMBER_TRANSFORM."""
    for number, path in enumerate(photos):
        for name in ("original", "identical"):
            shutil.copyfile(path, folder / f"{number}_{name}{path.suffix}")
        photo = ImageOps.exif_transpose(Image.open(path)).convert("RGB")
        kept = {"exif": photo.getexif()} if number % 2 else {"exif": b""}
        for name, (change, extension, quality) in TRANSFORMS.items():
            change(photo).save(folder / f"{number}_{name}.{extension}", quality=quality, compress_level=1, **kept)


def take_copies(data: pathlib.Path, rows: list[dict], folder: pathlib.Path) -> None:
    """The same of those that the data have."""
    for row in rows:
        name = pathlib.Path(row["query"]).name
        shutil.copyfile(data / "neardup" / row["query"], folder / name)
        for same in ("original", "identical"):
            shutil.copyfile(data / row["original"], folder / f"{name.split('_')[0]}_{same}.jpg")


def judge(omma: str, title: str, folder: pathlib.Path) -> bool:
    """Prints a table, and returns whether the goals are met."""

    def run(*words: str) -> str:
        return subprocess.run([omma, *words], check=True, stdout=subprocess.PIPE, text=True).stdout

    name = f"spare-{folder.name}"
    run("index", str(folder), "-c", name)
    listed = {row["id"]: row for row in csv.DictReader(io.StringIO(run("duplicates", "-c", name, "--csv")))}
    going = {file["id"] for file in json.loads(run("duplicates", "free", "-c", name, "--dry-run", "--json"))["files"]}
    run("collection", "delete", name)
    rows = defaultdict(list)
    for path in sorted(folder.iterdir()):
        verdict, transform = listed.get(path.name, {}).get("verdict"), path.stem.split("_", 1)[1]
        values = [verdict == "spare", verdict == "look", path.name in going]
        rows[transform].append(values)
        if transform in SPARE:
            rows["**identical, recompressed, smaller**"].append(values)
    print(f"\n### {title}\n\n| file | spare | look | would go | n |\n|---|---|---|---|---|")
    means = {transform: [sum(column) / len(values) for column in zip(*values)] for transform, values in rows.items()}
    for transform in sorted(rows):
        print(f"| {transform} |", *(f"{mean:.3f} |" for mean in means[transform]), len(rows[transform]), "|", flush=True)
    return means["original"][0] <= MOST_ORIGINALS and means["**identical, recompressed, smaller**"][0] >= LEAST_COPIES


def main() -> None:
    """Both tables."""
    omma, data, photos = sys.argv[1], pathlib.Path(sys.argv[2]), [pathlib.Path(path) for path in sys.argv[3:]]
    rows = list(csv.DictReader((data / "neardup/groundtruth.csv").open()))
    # Thresholds were fitted to each sixth photo from the second on.
    originals = {data / row["original"] for row in rows}
    others = [path for path in sorted(data.glob("photos/*/*/*"))[4::12] if path not in originals]
    with tempfile.TemporaryDirectory() as temporary:
        taken, made = (pathlib.Path(temporary, name) for name in ("taken", "made"))
        taken.mkdir()
        made.mkdir()
        take_copies(data, rows, taken)
        make_copies(photos or others[-100:], made)
        if not all([judge(omma, "The copies of the test data", taken), judge(omma, "Copies made here", made)]):
            sys.exit(f"\nMISSED: at most {MOST_ORIGINALS} of the originals and at least {LEAST_COPIES} of the copies are spare")
    print("\nall checks passed")


if __name__ == "__main__":
    main()
