"""Extracts the shared libraries and licenses from wheels. Usage: unpack.py WHEELS_FOLDER TARGET_FOLDER"""

import pathlib
import shutil
import sys
import zipfile


def target_name(name: str) -> str | None:
    """Returns a file's path in the target folder, or None if it is not needed."""
    path = pathlib.PurePosixPath(name)
    package = path.parts[0]
    if path.name.startswith("onnxruntime_pybind11"):
        return None
    if ".so" in path.suffixes and "/stubs/" not in name:
        return path.name
    if "LICENSE" in path.name.upper() or path.name == "ThirdPartyNotices.txt":
        return f"licences/{package}-{path.name}"
    return None


def main() -> None:
    wheels, target = map(pathlib.Path, sys.argv[1:3])
    for wheel in sorted(wheels.glob("*.whl")):
        with zipfile.ZipFile(wheel) as archive:
            for entry in archive.infolist():
                if entry.is_dir() or not (name := target_name(entry.filename)):
                    continue
                destination = target / name
                destination.parent.mkdir(parents=True, exist_ok=True)
                with archive.open(entry) as source, destination.open("wb") as copy:
                    shutil.copyfileobj(source, copy)
    # The wheel's library has a version suffix, but programs first try to load "libonnxruntime.so", so add a symlink.
    library = next(target.glob("libonnxruntime.so.*"))
    (target / "libonnxruntime.so").symlink_to(library.name)


main()
