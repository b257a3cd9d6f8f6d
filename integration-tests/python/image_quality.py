"""Compares Omma's image quality fields with cleanvision. Produces the table in docs/reference/benchmarks.md.

Usage: image_quality.py HOST:PORT FOLDER [SEED], with client/python on PYTHONPATH. Needs cleanvision and scikit-learn.
Each of four defects is applied, with varying severity, to one in twenty of the photos below FOLDER.
"""

import pathlib
import sys
import tempfile

import numpy as np
from PIL import Image, ImageFilter

# For each defect: Omma's field, whether high values indicate the defect, and cleanvision's issue name.
DEFECTS = {
    "dark": ("darkness", True, "dark"),
    "blown out": ("overexposure", True, "light"),
    "blurred": ("sharpness", False, "blurry"),
    "empty": ("emptiness", True, "low_information"),
}


def change_exposure(pixels: np.ndarray, stops: float, rng: np.random.Generator) -> np.ndarray:
    """Simulates a different exposure, with sensor noise."""
    return 255 * ((pixels / 255) ** 2.2 * 2**stops) ** (1 / 2.2) + rng.normal(0, 1.5, pixels.shape)


def blur(image: Image.Image, rng: np.random.Generator) -> np.ndarray:
    """Simulates defocus or motion blur."""
    width = max(image.size) * rng.uniform(0.005, 0.02)
    if rng.random() < 0.5:
        return np.asarray(image.filter(ImageFilter.GaussianBlur(width)), float)
    steps = round(3 * width)
    axis = int(rng.integers(2))
    padded = np.pad(np.asarray(image, float), [(0, steps * (i == axis)) for i in range(3)], "edge")
    return np.mean([padded.take(range(offset, offset + image.size[1 - axis]), axis) for offset in range(steps)], 0)


def make_empty(pixels: np.ndarray, rng: np.random.Generator) -> np.ndarray:
    """Returns a placeholder with a small sign, a plain color, or a wall in uneven light."""
    (height, width, _) = pixels.shape
    kind = rng.integers(3)
    plain = np.ones(pixels.shape) * rng.uniform(70, 210, 3)
    if kind == 0:
        sign = np.s_[height * 4 // 9 : height * 5 // 9, width * 4 // 9 : width * 5 // 9]
        plain[sign] = pixels[sign]
    light = np.linspace(-1, 1, width)[:, None] * rng.uniform(5, 40) + rng.normal(0, 3, pixels.shape)
    return plain + light * (kind == 2)


def degrade(image: Image.Image, defect: str, rng: np.random.Generator) -> Image.Image:
    pixels = np.asarray(image, float)
    degraded = {
        "dark": lambda: change_exposure(pixels, -rng.uniform(2.5, 7), rng),
        "blown out": lambda: change_exposure(pixels, rng.uniform(2.5, 6), rng),
        "blurred": lambda: blur(image, rng),
        "empty": lambda: make_empty(pixels, rng),
    }.get(defect, lambda: pixels)()
    return Image.fromarray(degraded.clip(0, 255).round().astype(np.uint8))


def write_files(photos: pathlib.Path, folder: pathlib.Path, rng: np.random.Generator) -> dict[str, str]:
    """Writes the test files, and returns the defect of each."""
    files = sorted(photos.rglob("*.jpg"))
    defects = rng.permutation(np.resize([*DEFECTS, *["none"] * 16], len(files)))
    for number, (file, defect) in enumerate(zip(files, defects, strict=True)):
        degrade(Image.open(file).convert("RGB"), defect, rng).save(folder / f"{number}.jpg", quality=90)
    return {f"{number}.jpg": defect for number, defect in enumerate(defects)}


def main() -> None:
    import omma
    from cleanvision import Imagelab
    from sklearn.metrics import average_precision_score

    address, photos, seed = [*sys.argv[1:], "0"][:3]
    with tempfile.TemporaryDirectory() as folder, omma.connect(address) as db:
        defects = write_files(pathlib.Path(photos), pathlib.Path(folder), np.random.default_rng(int(seed)))
        lab = Imagelab(data_path=folder, verbose=False)
        lab.find_issues({name: {} for _, _, name in DEFECTS.values()}, n_jobs=1, verbose=False)
        cleanvision_issues = lab.issues.rename(index=lambda path: pathlib.Path(path).name).loc[list(defects)]
        images = db.collection("image-quality", create=True)

        for field, _, _ in DEFECTS.values():
            images.add_field(field)

        images.ingest((name, pathlib.Path(folder, name)) for name in defects)
        images_by_id = {image.id: image for image in images.list()}
        db.delete_collection("image-quality", purge=True)

    print("| images | field | Omma | cleanvision |\n|---|---|---|---|")
    for defect, (field, is_high, name) in DEFECTS.items():
        # Compare each defect only with intact photos, because defects overlap: a very dark image is also nearly empty.
        names = [file for file, file_defect in defects.items() if file_defect in (defect, "none")]
        scores = [
            [images_by_id[file][field] * (1 if is_high else -1) for file in names],
            -cleanvision_issues[f"{name}_score"][names],
        ]
        precisions = [
            average_precision_score([defects[file] == defect for file in names], tool_scores) for tool_scores in scores
        ]
        print(f"| {defect} | `{field}` | {precisions[0]:.3f} | {precisions[1]:.3f} |")


if __name__ == "__main__":
    main()
