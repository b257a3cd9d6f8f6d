"""Locates the `omma` binary and the ONNX Runtime library."""

from __future__ import annotations

import importlib.util
import os
import shutil
import sys
import sysconfig
from pathlib import Path

from omma.errors import server_start_error


def find_binary() -> str:
    """Returns the path of the compiled `omma`: from `OMMA_BINARY`, from this package, or from the PATH."""
    configured_path = os.environ.get("OMMA_BINARY")
    if configured_path:
        if not Path(configured_path).is_file():
            raise server_start_error(f"OMMA_BINARY is {configured_path}, which does not exist", "correct it, or unset it")
        return configured_path

    script_folders = [
        sysconfig.get_path("scripts"),
        sysconfig.get_path("scripts", f"{os.name}_user"),
        Path(sys.executable).parent,
    ]
    # None makes `which` search the PATH.
    for folder in (*map(str, script_folders), None):
        binary = shutil.which("omma", path=folder)
        if binary:
            return binary

    advice = "install this package from a wheel, or set OMMA_BINARY to a compiled omma"
    raise server_start_error("the program `omma` was not found", advice)


def onnxruntime_env() -> dict[str, str]:
    """Returns the environment variable that points the server to the library in the `onnxruntime` package."""
    package = importlib.util.find_spec("onnxruntime")
    folders = package.submodule_search_locations if package else None
    libraries = [str(path) for folder in folders or () for path in Path(folder, "capi").glob("libonnxruntime.*")]
    if os.environ.get("OMMA_ONNXRUNTIME") or not libraries:
        return {}
    return {"OMMA_ONNXRUNTIME": max(libraries)}
