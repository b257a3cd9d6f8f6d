"""Compares the lines that Omma reads with those of RapidOCR, with the same weights, and the processor time that both take.

Usage: ocr.py HOST:PORT SERVER_PID FOLDER..., with client/python on PYTHONPATH, and with the packages rapidocr and onnxruntime. The
server must be on this machine, and otherwise idle. The reference gets the settings of the model's publisher, and Omma's sizes.
"""

import collections
import math
import os
import pathlib
import sys
import time
from typing import Any

import rapidocr.ch_ppocr_det.utils  # type: ignore[import-not-found]

import omma
from quality import fresh, store

SETTINGS = {
    "Det.mean": [0.485, 0.456, 0.406],
    "Det.std": [0.229, 0.224, 0.225],
    "Det.thresh": 0.2,
    "Det.box_thresh": 0.45,
    "Det.unclip_ratio": 1.4,
    "Det.use_dilation": False,
    "Global.use_cls": False,
    "Global.max_side_len": 10_000,
    "Global.log_level": "error",
    "Rec.rec_batch_num": 1,
    "EngineConfig.onnxruntime.intra_op_num_threads": 1,
}


def resized(_: object, picture: Any) -> Any:
    """Stands in for the reference's choice of the detector's size."""
    height, width = picture.shape[:2]
    scale = math.sqrt(min(max(width * height, 512 * 512), 1280 * 960) / (width * height))
    size = [max(1, int(side * scale / 32 + 0.5)) * 32 for side in (width, height)]
    return rapidocr.ch_ppocr_det.utils.cv2.resize(picture, size)


def seconds(pid: str) -> float:
    """The processor time of a process and its children so far."""
    own = pathlib.Path("/proc", pid)
    children = [child for task in own.glob("task/*/children") for child in task.read_text().split()]
    ticks = sum(map(int, (own / "stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK") + sum(map(seconds, children))


def main() -> None:
    """Prints a table."""
    address, pid, *folders = sys.argv[1:]
    rapidocr.ch_ppocr_det.utils.DetPreProcess.resize = resized
    reference = rapidocr.RapidOCR(params=SETTINGS)
    print("| pictures | lines | equal | Omma's further lines | seconds a picture: Omma | reference |")
    with omma.connect(address) as db:
        for folder in map(pathlib.Path, folders):
            files, images = sorted(folder.iterdir()), fresh(db, "ocr")
            # What a put costs anyway is subtracted.
            start = seconds(pid)
            store(images, ((file.name, file) for file in files))
            without, images = seconds(pid) - start, fresh(db, "ocr")
            images.add_model(pathlib.Path(rapidocr.__file__).with_name("models"))
            start = seconds(pid)
            # One at a time, as the reference: two threads of one core slow each other down.
            for file in files:
                images.put(file.name, file)
            own_time, before = seconds(pid) - start - without, time.process_time()
            theirs = collections.Counter((file.name, text.strip()) for file in files for text in reference(file).txts or ())
            their_time = time.process_time() - before
            ours = collections.Counter((file.name, line.text) for file in files for line in images.get(file.name).lines)
            equal, further = (ours & theirs).total() / theirs.total(), ours.total() - theirs.total()
            times = f"{own_time / len(files):.2f} | {their_time / len(files):.2f}"
            print(f"| {len(files)} {folder.name} | {theirs.total()} | {equal:.3f} | {further} | {times} |", flush=True)
            print(*sorted((theirs - ours) + (ours - theirs))[:30], sep="\n", file=sys.stderr)


if __name__ == "__main__":
    main()
