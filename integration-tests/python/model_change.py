"""Measures a change of the model under load, on a running cluster that was started with the built-in model.

Usage: model_change.py HOST:PORT DATA_FOLDER [MODEL], with client/python on PYTHONPATH. `omma model get` must have fetched the
model, which is siglip2 unless named. Ends with an error if a request fails, or if the quality at the end differs by more than
0.01 from that of a collection that began with the model.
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
from quality import MOST_DIFFERENCE, fresh, store
from sentences import rows

#: Requests of each kind a second, whatever the answers take.
RATES = {"search by picture": 5, "search by words": 10, "search by id": 10, "write": 0.5}
USUAL_SECONDS = 40


class Load:
    """Steady requests. Their times are kept by phase and kind."""

    def __init__(self, images: omma.Collection, pictures: dict[str, pathlib.Path]):
        self.phase, self.times, self.stopped = "before", {}, threading.Event()
        ids, files = list(pictures), [path.read_bytes() for path in pictures.values()]
        self.requests = {
            "search by picture": lambda n: images.search(files[n % len(files)]),
            "search by words": lambda n: images.search(text=("banana", "orange", "lemon")[n % 3]),
            "search by id": lambda n: images.search(image_id=ids[n % len(ids)]),
            "write": lambda n: images.put(f"written/{n}", files[n % len(files)], {"written": True}),
        }

    def run(self, kind: str) -> None:
        """Sends until it is stopped. A late answer does not excuse the next request."""
        begun = time.monotonic()
        for n in itertools.count():
            due = begun + n / RATES[kind]
            if self.stopped.wait(max(0, due - time.monotonic())):
                return
            phase = self.phase
            self.requests[kind](n)
            if phase == self.phase:
                self.times.setdefault((kind, phase), []).append(time.monotonic() - due)


def change(db: omma.Client, images: omma.Collection, load: Load, model: str) -> None:
    """Goes through the phases."""
    old = images.info().default_field
    time.sleep(USUAL_SECONDS)
    load.phase = "upload and load"
    job = images.add_model(model, wait=False)
    load.phase, begun = "job", time.monotonic()
    job = db.jobs.wait(job)
    print(f"The job took {time.monotonic() - begun:.0f} s beside the load: {job}")
    load.phase = "after"
    images.drop_field(old)
    time.sleep(USUAL_SECONDS / 2)


def quality(images: omma.Collection, classes: dict[str, str], captions: list[dict[str, str]]) -> dict[str, float]:
    """Shares of hits that are of the query's class."""
    search = functools.partial(images.search, filter="not written = true")
    alike = [[classes[hit.id] == right for hit in search(image_id=id, k=5)] for id, right in classes.items()]
    told = [[classes[hit.id] == row["class"] for hit in search(text=row["text"], k=10, text_weight=0)] for row in captions]
    first = np.mean([hits[0] for hits in alike])
    return {"by picture, first": first, "by picture, of 5": np.mean(alike), "by sentence, of 10": np.mean(told)}


def main() -> None:
    """Prints two tables."""
    address, data, model = sys.argv[1], pathlib.Path(sys.argv[2]), (sys.argv[3:] or ["siglip2"])[0]
    captions = rows(data / "captions.csv")
    labeled = captions + [row for row in rows(data / "labels.csv") if row["dataset"] == "grocery"]
    classes, pictures = {row["path"]: row["class"] for row in labeled}, {row["path"]: data / row["path"] for row in labeled}
    with omma.connect(address) as db, ThreadPoolExecutor(len(RATES)) as threads:
        changed = fresh(db, "changed")
        store(changed, pictures.items())
        load = Load(changed, pictures)
        senders = [threads.submit(load.run, kind) for kind in RATES]
        try:
            change(db, changed, load, model)
        finally:
            load.stopped.set()
        for sender in senders:
            sender.result()
        print("| request | phase | count | median ms | 99th percentile ms |")
        for (kind, phase), times in sorted(load.times.items(), key=lambda entry: entry[0][0]):
            print(f"| {kind} | {phase} | {len(times)} | {1e3 * np.median(times):.0f} | {1e3 * np.percentile(times, 99):.0f} |")
        db.delete_collection(fresh(db, "born").name)
        born = db.collection("born", create=True, models=[changed.info().default_field])
        store(born, pictures.items())
        ours, theirs = quality(changed, classes, captions), quality(born, classes, captions)
    print("| | changed | began with the model |")
    for name in ours:
        print(f"| {name} | {ours[name]:.3f} | {theirs[name]:.3f} |")
    if any(theirs[name] - ours[name] > MOST_DIFFERENCE for name in ours):
        raise AssertionError("the changed collection is worse")


if __name__ == "__main__":
    main()
