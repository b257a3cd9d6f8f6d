"""How well a running cluster finds copies among hard negatives, beside imagededup and imagehash on the same files.

Usage: duplicates.py HOST:PORT DATA_FOLDER [SEED], with client/python on PYTHONPATH. SEED is that of hard_negatives.py.
The others need `pip install imagededup imagehash timm`. Prints Markdown, and ends with an error if Omma misses a goal.

- recall: the share of the altered copies that are in one group with their original, and not as another shot;
- precision: the share of such members of groups whose representative stems from the same original.

The others only tell distances. With them, each file joins the group of the nearest earlier file within the threshold; the
copies come last. The best threshold is chosen with the answers known, which favours them.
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
from quality import fresh, store

LEAST_FIRST, LEAST_RECALL, LEAST_PRECISION = 0.985, 0.93, 0.99
# The architecture of imagededup's CNN with other weights of ImageNet, for machines that cannot get torchvision's.
STAND_IN = "mobilenetv3_small_100.lamb_in1k"


def table(title: str, header: list[str], rows: list[list]) -> None:
    """Prints one."""
    print(f"\n### {title}\n")
    for row in (header, ["---"] * len(header), *rows):
        print("|", " | ".join(f"{cell:.3f}" if isinstance(cell, float) else str(cell) for cell in row), "|", flush=True)


def by_transform(copies: dict[str, dict], values: dict[str, list]) -> list[list]:
    """Rows with the means of the values of each transform, and of all."""
    names = sorted({row["transform"] for row in copies.values()})
    parts = {name: [id for id, row in copies.items() if row["transform"] == name] for name in names} | {"**all**": copies}
    return [[name, *np.mean([values[id] for id in ids], axis=0), len(ids)] for name, ids in parts.items()]


def score(centers: dict[str, str], copies: dict[str, dict]) -> tuple[set[str], list[str], float]:
    """The copies that were found, the false members, and the precision. `centers` has the center of each other member."""
    originals = {id: row["original"] for id, row in copies.items()}
    found = {id for id, original in originals.items() if centers.get(id, id) == centers.get(original, original)}
    false = [id for id, center in centers.items() if originals.get(id, id) != originals.get(center, center)]
    return found, false, 1 - len(false) / len(centers) if centers else float("nan")


def originals_and_negatives(data: pathlib.Path, temporary: pathlib.Path, copies: dict[str, dict], seed: str) -> dict:
    """The files by their ids. Hard negatives are made of 40 of the photos, which stay out: they would be true copies."""
    files = {path.relative_to(data).as_posix(): path for path in sorted(data.glob("photos/*/*/*"))}
    free = sorted(files.keys() - {row["original"] for row in copies.values()})
    (temporary / "photos").mkdir()
    (temporary / "iconic").symlink_to(data.resolve() / "iconic")
    for number in range(40):
        (temporary / f"photos/{number}.jpg").symlink_to(files.pop(free[number * len(free) // 40]).resolve())
    maker = pathlib.Path(__file__).with_name("hard_negatives.py")
    subprocess.run([sys.executable, maker, temporary, temporary / "hard", "--seed", seed], check=True, stdout=sys.stderr)
    return files | {path.relative_to(temporary).as_posix(): path for path in sorted(temporary.glob("hard/*/*"))}


def at_the_door(images: omma.Collection, data: pathlib.Path, copies: dict[str, dict]) -> float:
    """Asks for each copy before any is stored. Returns the share with the original first."""
    values = {}
    for id, row in copies.items():
        answer, original = images.duplicates.search(data / id), row["original"]
        classed = [copy.id for copy in answer if copy.relation.is_copy]
        first = [[one.id for one in some[:1]] == [original] for some in (answer, images.search(data / id, k=1))]
        values[id] = [*first, original in classed, any(other != original for other in classed)]
    header = ["transform", "original first", "by plain search", "same picture or part", "a false copy too", "n"]
    rows = by_transform(copies, values)
    table("Asking for the copies of a picture", header, rows)
    return rows[-1][1]


def of_omma(images: omma.Collection, files: dict, copies: dict[str, dict]) -> dict[str, str]:
    """Prints what the groups hold of each set of files, and returns the centers."""
    groups = [*images.duplicates.groups(), *images.duplicates.groups("similar_shot")]
    members = {image.id: (group.id, image.relation) for group in groups for image in group.images[1:]}
    centers = {id: center for id, (center, relation) in members.items() if relation.is_copy}
    false = score(centers, copies)[1]
    counts = [Counter("/".join(id.split("/")[:2]) for id in ids) for ids in (files, false, members.keys() - centers)]
    rows = [[name, *(count[name] for count in counts)] for name in counts[0]]
    table("Omma's groups by set", ["set", "files", "false copies", "classed another shot"], rows)
    kept = {group.id for group in groups} & {row["original"] for row in copies.values()}
    print(f"\nThe original is the representative, and proposed to keep, in {len(kept)} groups.")
    if false:
        rows = [[id, members[id][1].kind, centers[id]] for id in sorted(false)[:: len(false) // 30 + 1]]
        table(f"{len(rows)} of {len(false)} false copies", ["image", "class", "representative"], rows)
    return centers


def hamming(hashes: list[str]) -> np.ndarray:
    """The distances between all pairs of hashes in hex."""
    bits = np.array([np.unpackbits(np.frombuffer(bytes.fromhex(one), np.uint8)) for one in hashes], np.float32)
    return bits @ (1 - bits).T + (1 - bits) @ bits.T


def imagehash_phash(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Its name, the distances, and the default threshold: here equal hashes, as it has none."""
    import imagehash
    from PIL import Image

    return "imagehash pHash", hamming([str(imagehash.phash(Image.open(path))) for path in paths]), 0


def imagededup_phash(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Likewise."""
    from imagededup.methods import PHash

    method = PHash(verbose=False)
    return "imagededup PHash", hamming([method.encode_image(path) for path in paths]), 10


def imagededup_cnn(paths: list[pathlib.Path]) -> tuple[str, np.ndarray, float]:
    """Likewise. The distance is 1 - cosine."""
    import torch
    from imagededup.methods import CNN
    from imagededup.utils.models import CustomModel, MobilenetV3

    # More threads only wait for each other on single pictures.
    torch.set_num_threads(1)
    try:
        with redirect_stdout(sys.stderr):
            name, method = "imagededup CNN", CNN(verbose=False)
    except OSError as error:
        print(f"\nNOT MEASURED: imagededup's CNN with its own weights: {error}. With timm, {STAND_IN} stands in.")
        import timm

        net = timm.create_model(STAND_IN, pretrained=True).eval()
        model = torch.nn.Sequential(net.conv_stem, net.bn1, net.blocks, net.global_pool, torch.nn.Flatten())
        name, method = "imagededup CNN, stand-in weights", CNN(False, CustomModel(STAND_IN, model, MobilenetV3.transform))
    vectors = np.concatenate([method.encode_image(path) for path in paths])
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return name, 1 - vectors @ vectors.T, 0.1


def of_others(files: dict[str, pathlib.Path], copies: dict[str, dict]) -> dict[tuple[str, str], dict[str, str]]:
    """The centers of each other tool that is installed, by its name and threshold."""
    ids, results = list(files), {}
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
        good = [(len(found), precision, t) for t, found, _, precision in scores if precision >= LEAST_PRECISION]
        best = max(good)[2] if good else -1
        results[name, f"best: {best:.3g}" if good else "best: none reaches 99 %"] = centers_at(best)
        results[name, f"default: {default}"] = centers_at(default)
    return results


def main() -> None:
    """Everything, in order."""
    address, data, seed = sys.argv[1], pathlib.Path(sys.argv[2]), [*sys.argv, "1"][3]
    copies = {f"neardup/{row['query']}": row for row in csv.DictReader((data / "neardup/groundtruth.csv").open())}
    with tempfile.TemporaryDirectory() as temporary, omma.connect(address) as db:
        files = originals_and_negatives(data, pathlib.Path(temporary), copies, seed)
        images, started = fresh(db, "duplicates"), time.monotonic()
        store(images, files.items())
        storing = time.monotonic() - started
        first = at_the_door(images, data, copies)
        started, files = time.monotonic(), files | {id: data / id for id in copies}
        store(images, ((id, files[id]) for id in copies))
        stored, job = time.monotonic(), images.duplicates.find()
        times = {"storing": storing + stored - started, f"the job ({job.state})": time.monotonic() - stored}
        rows = [[name, f"{seconds:.1f}", f"{1000 * seconds / len(files):.1f}"] for name, seconds in times.items()]
        table(f"Time for {len(files):,} files", ["step", "seconds", "ms per file"], rows)
        results = {("Omma", "as it is"): of_omma(images, files, copies)} | of_others(files, copies)
    scores = {key: score(centers, copies) for key, centers in results.items()}
    rows = [[*key, len(found) / len(copies), precision, len(false)] for key, (found, false, precision) in scores.items()]
    table("Groups", ["tool", "threshold", "recall", "precision", "false copies"], rows)
    best = {name: found for (name, threshold), (found, _, _) in scores.items() if not threshold.startswith("default")}
    values = {id: [id in found for found in best.values()] for id in copies}
    table("Recall by transform, at the best thresholds", ["transform", *best, "n"], by_transform(copies, values))
    if first < LEAST_FIRST or rows[0][2] < LEAST_RECALL or rows[0][3] < LEAST_PRECISION:
        sys.exit(f"\nMISSED: the original first {LEAST_FIRST}, recall {LEAST_RECALL}, or precision {LEAST_PRECISION}")
    print("\nall checks passed")


if __name__ == "__main__":
    main()
