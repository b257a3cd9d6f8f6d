"""Measures a model migration under load, on a running cluster that was started with the built-in model.

Usage: model_change.py HOST:PORT DATA_FOLDER [MODEL], with client/python on PYTHONPATH. `omma model get` must have
fetched the model, which is siglip2 by default. Ends with an error if a request fails, or if the quality at the end
differs by more than 0.01 from that of a collection that began with the model.
"""

import functools
import itertools
import pathlib
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import omma

from quality import MAX_DIFFERENCE, ingest_all, recreate_collection
from sentences import read_csv

# Requests per second for each kind, regardless of latency.
RATES = {"search by image": 5, "search by text": 10, "search by id": 10, "write": 0.5}
BASELINE_SECONDS = 40


class Load:
    """An open-loop load generator that records latencies by request kind and phase."""

    def __init__(self, images: omma.Collection, paths: dict[str, pathlib.Path]):
        self.phase = "before"
        self.latencies = {}
        self.stopped = threading.Event()
        ids = list(paths)
        files = [path.read_bytes() for path in paths.values()]
        self.requests = {
            "search by image": lambda n: images.search(files[n % len(files)]),
            "search by text": lambda n: images.search(text=("banana", "orange", "lemon")[n % 3]),
            "search by id": lambda n: images.search(image_id=ids[n % len(ids)]),
            "write": lambda n: images.upsert(f"written/{n}", files[n % len(files)], {"written": True}),
        }

    def run(self, kind: str) -> None:
        """Sends requests until stopped. Latency is measured from the scheduled time, to avoid coordinated omission."""
        started = time.monotonic()
        for n in itertools.count():
            due = started + n / RATES[kind]
            if self.stopped.wait(max(0, due - time.monotonic())):
                return
            phase = self.phase
            self.requests[kind](n)
            if phase == self.phase:
                self.latencies.setdefault((kind, phase), []).append(time.monotonic() - due)


def migrate(db: omma.Client, images: omma.Collection, load: Load, model: str) -> None:
    """Adds the new model and drops the old one, and updates the load's phase at each step."""
    old = images.info().default_field
    time.sleep(BASELINE_SECONDS)
    load.phase = "upload and load"
    job = images.add_model(model, wait=False)
    load.phase = "job"
    started = time.monotonic()
    job = db.jobs.wait(job)
    print(f"The job took {time.monotonic() - started:.0f} s under load: {job}")
    load.phase = "after"
    images.drop_field(old)
    time.sleep(BASELINE_SECONDS / 2)


def measure_quality(
    images: omma.Collection, classes: dict[str, str], captions: list[dict[str, str]]
) -> dict[str, float]:
    """Returns the precision of image and text search: the fraction of hits that have the query's class."""
    search = functools.partial(images.search, filter="not written = true")
    image_matches = [[classes[hit.id] == label for hit in search(image_id=id, k=5)] for id, label in classes.items()]
    text_matches = [
        [classes[hit.id] == row["class"] for hit in search(text=row["text"], k=10, text_weight=0)] for row in captions
    ]
    top_1 = np.mean([hits[0] for hits in image_matches])
    return {
        "by image, precision@1": top_1,
        "by image, precision@5": np.mean(image_matches),
        "by sentence, precision@10": np.mean(text_matches),
    }


def main() -> None:
    """Prints two tables."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    model = (sys.argv[3:] or ["siglip2"])[0]
    captions = read_csv(data / "captions.csv")
    labeled = captions + [row for row in read_csv(data / "labels.csv") if row["dataset"] == "grocery"]
    classes = {row["path"]: row["class"] for row in labeled}
    paths = {row["path"]: data / row["path"] for row in labeled}

    with omma.connect(address) as db, ThreadPoolExecutor(len(RATES)) as threads:
        migrated = recreate_collection(db, "changed")
        ingest_all(migrated, paths.items())
        load = Load(migrated, paths)
        senders = [threads.submit(load.run, kind) for kind in RATES]

        try:
            migrate(db, migrated, load, model)
        finally:
            load.stopped.set()
        for sender in senders:
            sender.result()

        print("| request | phase | count | median ms | 99th percentile ms |")
        for (kind, phase), latencies in sorted(load.latencies.items(), key=lambda entry: entry[0][0]):
            print(
                f"| {kind} | {phase} | {len(latencies)} | {1e3 * np.median(latencies):.0f} | {1e3 * np.percentile(latencies, 99):.0f} |"
            )

        db.delete_collection(recreate_collection(db, "baseline").name, purge=True)
        baseline = db.collection("baseline", create=True, models=[migrated.info().default_field])
        ingest_all(baseline, paths.items())
        migrated_quality = measure_quality(migrated, classes, captions)
        baseline_quality = measure_quality(baseline, classes, captions)

    print("| | changed | began with the model |")
    for name in migrated_quality:
        print(f"| {name} | {migrated_quality[name]:.3f} | {baseline_quality[name]:.3f} |")
    if any(baseline_quality[name] - migrated_quality[name] > MAX_DIFFERENCE for name in migrated_quality):
        raise AssertionError("the changed collection is worse")


if __name__ == "__main__":
    main()
