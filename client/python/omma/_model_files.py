"""Finds and verifies local model files, using the same rules as the `omma` command."""

from __future__ import annotations

import hashlib
import json
import os
import re
from pathlib import Path

from blake3 import blake3

from omma._proto import api_pb2 as pb
from omma.errors import NotFoundError, invalid_argument

BUILT_IN_MODELS = ("efficientnet-lite0", "efficientnet-lite0-512")
# The Hugging Face Hub repository of each short model name.
RECOMMENDED_MODELS = {
    "siglip2": "google/siglip2-base-patch16-224",
    "clip-b32": "laion/CLIP-ViT-B-32-laion2B-s34B-b79K",
    "dinov2-small": "facebook/dinov2-small",
    "owlvit": "google/owlvit-base-patch32",
}
_OCR_REPOSITORY = "PaddlePaddle/ocr"
CHUNK_BYTES = 4 << 20
_MAX_FILES = 64
# The names of the files that Omma reads. No other files are uploaded.
_MODEL_FILE_PATTERN = re.compile(
    r"(calibration|config|config_sentence_transformers|preprocess_cfg|preprocessor_config|tokenizer|tokenizer_config)\.json"
    r"|vocab\.json|merges\.txt"
    r"|model(-\d+-of-\d+)?\.safetensors(\.index\.json)?"
    r"|(model|(text|vision)_model(_fp16)?|text_model_quantized|(image|text)_encoder)\.onnx([._]data\w*)?"
)
_MANIFEST_NAME = "omma-model.json"
_HUB_DIGEST = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_REPOSITORY = re.compile(r"[A-Za-z0-9][\w.-]*/[A-Za-z0-9][\w.-]*", re.ASCII)

_MAX_NAME_LENGTH = 64


def name_in_cluster(model: str | os.PathLike[str]) -> str:
    """Derives a model's name in the cluster from the name of its folder or repository."""
    folder = local_folder(model)
    repository = _hub_repository(folder) if folder else None
    base_name = repository.name.rsplit("--", 1)[-1] if repository else Path(folder or model).name
    for name, recommended in RECOMMENDED_MODELS.items():
        if base_name == Path(recommended).name:
            return name
    trimmed_name = re.sub(r"^[^A-Za-z0-9]+", "", base_name)
    safe_name = re.sub(r"[^A-Za-z0-9_]", "-", trimmed_name).lower()
    return safe_name[:_MAX_NAME_LENGTH] or "model"


def local_folder(model: str | os.PathLike[str]) -> Path | None:
    """Returns the folder, if `model` is the path of one."""
    path = Path(model).expanduser()
    return path.resolve() if model not in BUILT_IN_MODELS and path.is_dir() else None


def _hub_repository(folder: Path) -> Path | None:
    """Returns the `models--OWNER--NAME` folder in the Hugging Face cache, if `folder` is one of its snapshots."""
    return folder.parents[1] if folder.parent.name == "snapshots" else None


def downloaded_folder(model: str | os.PathLike[str]) -> Path:
    """Returns the folder into which `omma model get` has fetched a model. Raises NotFoundError if it has not."""
    if model == "ocr" and _find_ocr_files(_cache_dir() / "models" / _OCR_REPOSITORY):
        return _cache_dir() / "models" / _OCR_REPOSITORY

    repository = {**RECOMMENDED_MODELS, "ocr": _OCR_REPOSITORY}.get(str(model), str(model))
    advice = f"pass a model's folder, OWNER/NAME on the hub, or one of {', '.join([*RECOMMENDED_MODELS, *BUILT_IN_MODELS])}"
    if isinstance(model, str) and _REPOSITORY.fullmatch(repository):
        folder = _cache_dir() / "models" / repository
        # `omma model get` writes the manifest last, so its presence means that the download is complete.
        if (folder / _MANIFEST_NAME).is_file():
            return folder
        advice = f"fetch it with the command `omma model get {model}`, then try again"

    message = f"neither the cluster nor this machine has the model {model}"
    raise NotFoundError(message, code="NOT_FOUND", reason="MODEL_NOT_FOUND", advice=advice)


def _cache_dir() -> Path:
    cache_home = Path(os.environ.get("XDG_CACHE_HOME", ""))
    return Path(
        os.environ.get("OMMA_CACHE") or (cache_home if cache_home.is_absolute() else Path.home() / ".cache") / "omma"
    )


def list_model_files(folder: Path) -> list[pb.ModelFile]:
    """Returns a model's files with their digests, ordered by path. Raises InvalidArgumentError if the folder is not a
    model.
    """
    paths: list[Path] = []
    folder = folder.resolve()
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if not name.startswith(".")]
        paths += [
            Path(parent, name) for name in names if _MODEL_FILE_PATTERN.fullmatch(name) and Path(parent, name).is_file()
        ]
        if len(paths) > _MAX_FILES:
            raise invalid_argument(f"{folder} has more than {_MAX_FILES} files; pass a folder that has only the model")

    paths = _find_ocr_files(folder) or paths
    if not any(path.suffix in (".onnx", ".safetensors") for path in paths):
        raise invalid_argument(f"{folder} is not a model: it has neither model.safetensors nor an ONNX export")

    # Reject symbolic links that lead out of the folder. An untrusted model could use them to upload any local file.
    repository = _hub_repository(folder)
    allowed_roots = [folder, repository / "blobs"] if repository else [folder]
    for path in paths:
        if not any(path.resolve().is_relative_to(root) for root in allowed_roots):
            advice = "if that file belongs to the model, copy it there"
            raise invalid_argument(f"{path} is a link to {path.resolve()}, outside the model's folder", advice=advice)

    _verify_digests(folder, paths)
    return sorted((_describe_file(folder, path.relative_to(folder).as_posix()) for path in paths), key=lambda f: f.path)


def _find_ocr_files(folder: Path) -> list[Path]:
    """Returns the files of an OCR model: the text detector, the text recognizer and the recognizer's configuration.

    The two ONNX files are identified by `det` and `rec` in their paths. Returns an empty list for other models.
    """
    onnx_files = [*folder.glob("*.onnx"), *folder.glob("*/*.onnx")]
    words_by_path = {path: re.split(r"[\W\d_]+", str(path.relative_to(folder))) for path in onnx_files}
    match [[path for path in onnx_files if word in words_by_path[path]] for word in ("det", "rec")]:
        case [[detector], [recognizer]]:
            return [path for path in (detector, recognizer, recognizer.with_suffix(".yml")) if path.is_file()]
    return []


def _verify_digests(folder: Path, paths: list[Path]) -> None:
    """Verifies files against the digests from `omma model get`, or against their blob names in the Hugging Face cache."""
    blobs = {path: path.resolve() for path in paths if path.resolve().parent.name == "blobs"}
    digests = {path: blob.name for path, blob in blobs.items() if _HUB_DIGEST.fullmatch(blob.name)}
    if (manifest := folder / _MANIFEST_NAME).is_file():
        try:
            recorded = json.loads(read_chunk(manifest, offset=0)).get("files", {})
            digests |= {folder / name: digest.rpartition(":")[2] for name, digest in recorded.items()}
        except (ValueError, AttributeError):
            raise _corrupt_file_error(manifest) from None

    for path, digest in digests.items():
        if not path.is_file() or not _has_digest(path, digest):
            raise _corrupt_file_error(path)


def _has_digest(path: Path, digest: str) -> bool:
    """Verifies a Hugging Face digest: SHA-256 for large files, or the git object ID for small files."""
    hasher = hashlib.sha256()
    size = path.stat().st_size
    # The digest has two hex digits per byte. If its length is not that of SHA-256, it is a git object ID.
    if len(digest) != 2 * hasher.digest_size:
        hasher = hashlib.sha1(b"blob %d\0" % size, usedforsecurity=False)
    for offset in range(0, size, CHUNK_BYTES):
        hasher.update(read_chunk(path, offset))
    return hasher.hexdigest() == digest


def _corrupt_file_error(path: Path) -> Exception:
    return invalid_argument(f"{path} is missing or damaged", advice="delete the model's folder, and fetch it again")


def _describe_file(folder: Path, path: str) -> pb.ModelFile:
    hasher = blake3()
    size = 0
    while part := read_chunk(folder / path, size):
        hasher.update(part)
        size += len(part)
    return pb.ModelFile(path=path, size_bytes=size, digest=hasher.digest())


def read_chunk(path: Path, offset: int) -> bytes:
    """Reads the next upload chunk of a file. Returns no bytes at the end of the file."""
    try:
        with path.open("rb") as file:
            file.seek(offset)
            return file.read(CHUNK_BYTES)
    except OSError as error:
        raise invalid_argument(f"cannot read {path}: {error.strerror}", reason="FILE_NOT_READABLE") from None
