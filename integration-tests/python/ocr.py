"""Compares the OCR output and CPU time of Omma and RapidOCR, using the same weights.

Usage: ocr.py HOST:PORT SERVER_PID FOLDER..., with client/python on PYTHONPATH, and with the packages rapidocr and
onnxruntime. The server must be on this machine, and otherwise idle. The reference uses the model publisher's settings,
and Omma's input sizes.
"""

import collections
import math
import os
import pathlib
import sys
import time
from typing import Any

import omma
import rapidocr.ch_ppocr_det.utils  # type: ignore[import-not-found]

from quality import ingest_all, recreate_collection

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


def resize_for_detector(_: object, image: Any) -> Any:
    """Replaces RapidOCR's resizing, so that its detector gets the same input size as Omma's."""
    height, width = image.shape[:2]
    scale = math.sqrt(min(max(width * height, 512 * 512), 1280 * 960) / (width * height))
    size = [max(1, int(side * scale / 32 + 0.5)) * 32 for side in (width, height)]
    return rapidocr.ch_ppocr_det.utils.cv2.resize(image, size)


def cpu_seconds(pid: str) -> float:
    """Returns the CPU time of a process and its children, in seconds."""
    proc_dir = pathlib.Path("/proc", pid)
    children = [child for task in proc_dir.glob("task/*/children") for child in task.read_text().split()]
    ticks = sum(map(int, (proc_dir / "stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK") + sum(map(cpu_seconds, children))


def main() -> None:
    """Prints a table."""
    address, pid, *folders = sys.argv[1:]
    rapidocr.ch_ppocr_det.utils.DetPreProcess.resize = resize_for_detector
    reference = rapidocr.RapidOCR(params=SETTINGS)
    print("| images | lines | equal | Omma's extra lines | seconds per image: Omma | reference |")

    with omma.connect(address) as db:
        for folder in map(pathlib.Path, folders):
            files = sorted(folder.iterdir())
            images = recreate_collection(db, "ocr")
            # Measure the cost of an upsert without OCR, which is subtracted below.
            start = cpu_seconds(pid)
            ingest_all(images, ((file.name, file) for file in files))
            baseline_time = cpu_seconds(pid) - start
            images = recreate_collection(db, "ocr")
            images.add_model(pathlib.Path(rapidocr.__file__).with_name("models"))
            start = cpu_seconds(pid)

            # Run sequentially like the reference, because two threads on one core inflate each other's CPU time.
            for file in files:
                images.upsert(file.name, file)

            omma_time = cpu_seconds(pid) - start - baseline_time
            before = time.process_time()
            reference_lines = collections.Counter(
                (file.name, text.strip()) for file in files for text in reference(file).txts or ()
            )
            reference_time = time.process_time() - before
            omma_lines = collections.Counter(
                (file.name, line.text) for file in files for line in images.get(file.name).lines
            )
            equal_fraction = (omma_lines & reference_lines).total() / reference_lines.total()
            extra_lines = omma_lines.total() - reference_lines.total()
            times = f"{omma_time / len(files):.2f} | {reference_time / len(files):.2f}"
            print(
                f"| {len(files)} {folder.name} | {reference_lines.total()} | {equal_fraction:.3f} | {extra_lines} | {times} |",
                flush=True,
            )
            print(
                *sorted((reference_lines - omma_lines) + (omma_lines - reference_lines))[:30], sep="\n", file=sys.stderr
            )


if __name__ == "__main__":
    main()
