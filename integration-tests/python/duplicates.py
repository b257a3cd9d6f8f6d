"""Measures duplicate detection among hard negatives, and compares a running cluster with imagededup and imagehash.

Usage: duplicates.py HOST:PORT DATA_FOLDER [SEED], with client/python on PYTHONPATH. SEED is passed to
hard_negatives.py. The baselines need `pip install imagededup imagehash timm`. Prints Markdown, and fails if Omma misses
a target.

- recall: the fraction of altered copies that are grouped with their original, and not classified as similar shots;
- precision: the fraction of reported copies that have the same original as their group's representative.

The baselines only compute distances, so each file joins the group of the nearest earlier file within a threshold. The
copies come last. The best threshold is chosen using the ground truth, which favors the baselines.
"""

import csv
import pathlib
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import redirect_stdout

import numpy as np
import omma

from quality import ingest_all, recreate_collection

MIN_TOP_1 = 0.985
MIN_RECALL = 0.93
MIN_PRECISION = 0.99
# The architecture of imagededup's CNN with different ImageNet weights, for machines that cannot download torchvision's.
FALLBACK_MODEL = "mobilenetv3_small_100.lamb_in1k"


def print_table(title: str, header: list[str], rows: list[list]) -> None:
    """Prints a Markdown table."""
    print(f"\n### {title}\n")
    for row in (header, ["---"] * len(header), *rows):
        print("|", " | ".join(f"{cell:.3f}" if isinstance(cell, float) else str(cell) for cell in row), "|", flush=True)


def by_transform(copies: dict[str, dict], values: dict[str, list]) -> list[list]:
    """Returns a row of mean values for each transform, and one for all transforms."""
    names = sorted({row["transform"] for row in copies.values()})
    parts = {name: [id for id, row in copies.items() if row["transform"] == name] for name in names}
    parts["**all**"] = list(copies)
    return [[name, *np.mean([values[id] for id in ids], axis=0), len(ids)] for name, ids in parts.items()]


def score(centers: dict[str, str], copies: dict[str, dict]) -> tuple[set[str], list[str], float]:
    """Returns the detected copies, the false positives and the precision. `centers` maps members to representatives."""
    originals = {id: row["original"] for id, row in copies.items()}
    detected = {id for id, original in originals.items() if centers.get(id, id) == centers.get(original, original)}
    false_positives = [id for id, center in centers.items() if originals.get(id, id) != originals.get(center, center)]
    return detected, false_positives, 1 - len(false_positives) / len(centers) if centers else float("nan")


def originals_and_negatives(data: pathlib.Path, temporary: pathlib.Path, copies: dict[str, dict], seed: str) -> dict:
    """Returns the files by ID. The 40 photos from which hard negatives are made are excluded, as they would be true
    copies.
    """
    files = {path.relative_to(data).as_posix(): path for path in sorted(data.glob("photos/*/*/*"))}
    unused_photos = sorted(files.keys() - {row["original"] for row in copies.values()})
    (temporary / "photos").mkdir()
    (temporary / "iconic").symlink_to(data.resolve() / "iconic")

    for number in range(40):
        (temporary / f"photos/{number}.jpg").symlink_to(
            files.pop(unused_photos[number * len(unused_photos) // 40]).resolve()
        )

    generator_script = pathlib.Path(__file__).with_name("hard_negatives.py")
    subprocess.run(
        [sys.executable, generator_script, temporary, temporary / "hard", "--seed", seed], check=True, stdout=sys.stderr
    )
    return files | {path.relative_to(temporary).as_posix(): path for path in sorted(temporary.glob("hard/*/*"))}


def measure_lookup(images: omma.Collection, data: pathlib.Path, copies: dict[str, dict]) -> float:
    """Looks up each copy before any is stored. Returns the fraction for which the original ranks first."""
    values = {}
    for id, row in copies.items():
        response = images.duplicates.search(data / id)
        original = row["original"]
        copy_ids = [copy.id for copy in response if copy.relation.is_copy]
        top_1 = [
            [item.id for item in ranking[:1]] == [original] for ranking in (response, images.search(data / id, k=1))
        ]
        values[id] = [*top_1, original in copy_ids, any(other != original for other in copy_ids)]

    header = ["transform", "original first", "by plain search", "same image or part", "a false copy too", "n"]
    rows = by_transform(copies, values)
    print_table("Duplicate lookup", header, rows)
    return rows[-1][1]


def group_with_omma(images: omma.Collection, files: dict, copies: dict[str, dict]) -> dict[str, str]:
    """Prints Omma's results for each set of files, and returns the representative of each copy."""
    groups = [*images.duplicates.groups(), *images.duplicates.groups("similar_shot")]
    members = {image.id: (group.id, image.relation) for group in groups for image in group.images[1:]}
    centers = {id: center for id, (center, relation) in members.items() if relation.is_copy}
    false_positives = score(centers, copies)[1]
    counts = [
        Counter("/".join(id.split("/")[:2]) for id in ids) for ids in (files, false_positives, members.keys() - centers)
    ]
    rows = [[name, *(count[name] for count in counts)] for name in counts[0]]
    print_table("Omma's groups by set", ["set", "files", "false copies", "similar shots"], rows)
    kept_originals = {group.id for group in groups} & {row["original"] for row in copies.values()}
    print(f"\nThe original is the representative, and proposed to keep, in {len(kept_originals)} groups.")
    if false_positives:
        rows = [
            [id, members[id][1].kind, centers[id]] for id in sorted(false_positives)[:: len(false_positives) // 30 + 1]
        ]
        print_table(f"{len(rows)} of {len(false_positives)} false copies", ["image", "class", "representative"], rows)
    return centers


def hamming(hashes: list[str]) -> np.ndarray:
    """Returns the pairwise Hamming distances of hexadecimal hashes."""
    bits = np.array([np.unpackbits(np.frombuffer(bytes.fromhex(item), np.uint8)) for item in hashes], np.float32)
    return bits @ (1 - bits).T + (1 - bits) @ bits.T


def imagehash_phash(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Returns the tool's name, distance matrix and default threshold. imagehash has no default, so this uses 0."""
    import imagehash
    from PIL import Image

    return "imagehash pHash", hamming([str(imagehash.phash(Image.open(path))) for path in paths]), 0


def imagededup_phash(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Returns the tool's name, distance matrix and default threshold."""
    from imagededup.methods import PHash

    method = PHash(verbose=False)
    return "imagededup PHash", hamming([method.encode_image(path) for path in paths]), 10


def imagededup_cnn(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Returns the tool's name, cosine distance matrix and default threshold."""
    import torch
    from imagededup.methods import CNN
    from imagededup.utils.models import CustomModel, MobilenetV3

    # More threads do not speed up single images.
    torch.set_num_threads(1)
    try:
        with redirect_stdout(sys.stderr):
            name = "imagededup CNN"
            method = CNN(verbose=False)
    except OSError as error:
        print(f"\nNOT MEASURED: imagededup's CNN with its own weights: {error}. Using timm's {FALLBACK_MODEL} instead.")
        import timm

        net = timm.create_model(FALLBACK_MODEL, pretrained=True).eval()
        model = torch.nn.Sequential(net.conv_stem, net.bn1, net.blocks, net.global_pool, torch.nn.Flatten())
        name = "imagededup CNN, fallback weights"
        method = CNN(False, CustomModel(FALLBACK_MODEL, model, MobilenetV3.transform))

    vectors = np.concatenate([method.encode_image(path) for path in paths])
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return name, 1 - vectors @ vectors.T, 0.1


def group_with_baselines(
    files: dict[str, pathlib.Path], copies: dict[str, dict]
) -> dict[tuple[str, str], dict[str, str]]:
    """Returns the representatives that each installed baseline finds, keyed by its name and threshold."""
    ids = list(files)
    results = {}
    for tool in (imagehash_phash, imagededup_phash, imagededup_cnn):
        try:
            name, distances, default = tool(list(files.values()))
        except (ImportError, OSError) as error:
            print(f"\nNOT MEASURED: {tool.__name__}: {error}; pip install imagededup imagehash timm")
            continue

        nearest = [(ids[i], ids[distances[i, :i].argmin()], float(distances[i, :i].min())) for i in range(1, len(ids))]

        def centers_at(threshold: float, nearest: list = nearest) -> dict[str, str]:
            centers = {}
            for id, earlier, distance in nearest:
                if distance <= threshold:
                    centers[id] = centers.get(earlier, earlier)
            return centers

        scores = ((t, *score(centers_at(t), copies)) for t in {distance for _, _, distance in nearest})
        candidates = [
            (len(detected), precision, t) for t, detected, _, precision in scores if precision >= MIN_PRECISION
        ]
        best = max(candidates)[2] if candidates else -1
        results[name, f"best: {best:.3g}" if candidates else "best: none reaches 99 %"] = centers_at(best)
        results[name, f"default: {default}"] = centers_at(default)
    return results


def main() -> None:
    """Runs all measurements, and checks the targets."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    seed = sys.argv[3] if len(sys.argv) > 3 else "1"
    copies = {f"neardup/{row['query']}": row for row in csv.DictReader((data / "neardup/groundtruth.csv").open())}

    with tempfile.TemporaryDirectory() as temporary, omma.connect(address) as db:
        files = originals_and_negatives(data, pathlib.Path(temporary), copies, seed)
        images = recreate_collection(db, "duplicates")
        started = time.monotonic()
        ingest_all(images, files.items())
        ingest_seconds = time.monotonic() - started
        top_1 = measure_lookup(images, data, copies)

        started = time.monotonic()
        files = files | {id: data / id for id in copies}
        ingest_all(images, ((id, files[id]) for id in copies))
        ingest_end = time.monotonic()
        job = images.duplicates.find()
        times = {
            "storing": ingest_seconds + ingest_end - started,
            f"the job ({job.state})": time.monotonic() - ingest_end,
        }
        rows = [[name, f"{seconds:.1f}", f"{1000 * seconds / len(files):.1f}"] for name, seconds in times.items()]
        print_table(f"Time for {len(files):,} files", ["step", "seconds", "ms per file"], rows)
        results = {("Omma", "built-in"): group_with_omma(images, files, copies)} | group_with_baselines(files, copies)

    scores = {key: score(centers, copies) for key, centers in results.items()}
    rows = [
        [*key, len(detected) / len(copies), precision, len(false_positives)]
        for key, (detected, false_positives, precision) in scores.items()
    ]
    print_table("Groups", ["tool", "threshold", "recall", "precision", "false copies"], rows)
    best = {
        name: detected for (name, threshold), (detected, _, _) in scores.items() if not threshold.startswith("default")
    }
    values = {id: [id in detected for detected in best.values()] for id in copies}
    print_table("Recall by transform, at the best thresholds", ["transform", *best, "n"], by_transform(copies, values))

    _, _, omma_recall, omma_precision, _ = rows[0]
    if top_1 < MIN_TOP_1 or omma_recall < MIN_RECALL or omma_precision < MIN_PRECISION:
        sys.exit(
            f"\nFAILED: the targets are top-1 accuracy {MIN_TOP_1}, recall {MIN_RECALL} and precision {MIN_PRECISION}"
        )
    print("\nall checks passed")


if __name__ == "__main__":
    main()
