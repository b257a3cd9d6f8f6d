"""Compares the fields for spoiled pictures with cleanvision, through a running server. Makes the table of docs/guides/image-quality.md.

Usage: spoiled.py HOST:PORT FOLDER [SEED], with client/python on PYTHONPATH; needs cleanvision and scikit-learn. It takes the photos in
FOLDER, at any depth, and spoils one in twenty in each of four ways, from slightly to badly.
"""

import pathlib
import sys
import tempfile

import numpy as np
from PIL import Image, ImageFilter

# For each way: our field, whether its high values are the spoiled ones, and cleanvision's name.
WAYS = {
    "dark": ("darkness", True, "dark"),
    "blown out": ("overexposure", True, "light"),
    "blurred": ("sharpness", False, "blurry"),
    "empty": ("emptiness", True, "low_information"),
}


def exposed(pixels: np.ndarray, stops: float, rng: np.random.Generator) -> np.ndarray:
    """As with another exposure, with a sensor's noise."""
    return 255 * ((pixels / 255) ** 2.2 * 2**stops) ** (1 / 2.2) + rng.normal(0, 1.5, pixels.shape)


def blurred(picture: Image.Image, rng: np.random.Generator) -> np.ndarray:
    """Out of focus, or shaken."""
    width = max(picture.size) * rng.uniform(0.005, 0.02)
    if rng.random() < 0.5:
        return np.asarray(picture.filter(ImageFilter.GaussianBlur(width)), float)
    steps, axis = round(3 * width), int(rng.integers(2))
    padded = np.pad(np.asarray(picture, float), [(0, steps * (i == axis)) for i in range(3)], "edge")
    return np.mean([padded.take(range(at, at + picture.size[1 - axis]), axis) for at in range(steps)], 0)


def empty(pixels: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    """A placeholder with a small sign, a plain color, or a wall in uneven light."""
    (height, width, _), kind = pixels.shape, rng.integers(3)
    plain = np.ones(pixels.shape) * rng.uniform(70, 210, 3)
    if kind == 0:
        sign = np.s_[height * 4 // 9 : height * 5 // 9, width * 4 // 9 : width * 5 // 9]
        plain[sign] = pixels[sign]
    light = np.linspace(-1, 1, width)[:, None] * rng.uniform(5, 40) + rng.normal(0, 3, pixels.shape)
    return plain + light * (kind == 2)


def spoil(picture: Image.Image, way: str, rng: np.random.Generator) -> Image.Image:
    pixels = np.asarray(picture, float)
    spoiled = {
        "dark": lambda: exposed(pixels, -rng.uniform(2.5, 7), rng),
        "blown out": lambda: exposed(pixels, rng.uniform(2.5, 6), rng),
        "blurred": lambda: blurred(picture, rng),
        "empty": lambda: empty(pixels, rng),
    }.get(way, lambda: pixels)()
    return Image.fromarray(spoiled.clip(0, 255).round().astype(np.uint8))


def write(photos: pathlib.Path, folder: pathlib.Path, rng: np.random.Generator) -> dict[str, str]:
    """Returns the way in which each new file is spoiled."""
    files = sorted(photos.rglob("*.jpg"))
    ways = rng.permutation(np.resize([*WAYS, *["not"] * 16], len(files)))
    for number, (file, way) in enumerate(zip(files, ways, strict=True)):
        spoil(Image.open(file).convert("RGB"), way, rng).save(folder / f"{number}.jpg", quality=90)
    return {f"{number}.jpg": way for number, way in enumerate(ways)}


def main() -> None:
    import omma
    from cleanvision import Imagelab
    from sklearn.metrics import average_precision_score

    address, photos, seed = [*sys.argv[1:], "0"][:3]
    with tempfile.TemporaryDirectory() as folder, omma.connect(address) as db:
        ways = write(pathlib.Path(photos), pathlib.Path(folder), np.random.default_rng(int(seed)))
        lab = Imagelab(data_path=folder, verbose=False)
        lab.find_issues({name: {} for _, _, name in WAYS.values()}, n_jobs=1, verbose=False)
        theirs = lab.issues.rename(index=lambda path: pathlib.Path(path).name).loc[list(ways)]
        images = db.collection("spoiled", create=True)
        for field, _, _ in WAYS.values():
            images.add_field(field)
        images.ingest((name, pathlib.Path(folder, name)) for name in ways)
        ours = {image.id: image for image in images.list()}
        db.delete_collection("spoiled")
    print("| pictures | field | Omma | cleanvision |\n|---|---|---|---|")
    for way, (field, is_high, name) in WAYS.items():
        # A very dark picture is also nearly empty, so each kind is only to be told from the unspoiled photos.
        names = [file for file, own in ways.items() if own in (way, "not")]
        scores = [[ours[file][field] * (1 if is_high else -1) for file in names], -theirs[f"{name}_score"][names]]
        precisions = [average_precision_score([ways[file] == way for file in names], own) for own in scores]
        print(f"| {way} | `{field}` | {precisions[0]:.3f} | {precisions[1]:.3f} |")


if __name__ == "__main__":
    main()
