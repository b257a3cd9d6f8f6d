"""Asks Cargo about the crates of the workspace."""

import json
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Dependency:
    name: str
    # The enabled features, including "default".
    features: frozenset[str] = frozenset()
    is_dev: bool = False


@dataclass(frozen=True)
class Crate:
    name: str
    dependencies: list[Dependency]
    # The root files of its library and its executables.
    root_files: list[Path]


def cargo(root: Path, *arguments: str) -> str:
    return subprocess.run(
        ["cargo", *arguments, "--locked"], cwd=root, check=True, stdout=subprocess.PIPE, text=True
    ).stdout


def read_crates(root: Path) -> list[Crate]:
    return parse_metadata(cargo(root, "metadata", "--no-deps", "--format-version=1"))


def parse_metadata(text: str) -> list[Crate]:
    crates = []
    for package in json.loads(text)["packages"]:
        dependencies = [
            Dependency(
                name=entry["name"],
                features=frozenset(entry["features"] + ["default"] * entry["uses_default_features"]),
                is_dev=entry["kind"] == "dev",
            )
            for entry in package["dependencies"]
        ]
        root_files = [
            Path(target["src_path"])
            for target in package["targets"]
            if not {"test", "bench", "example", "custom-build"}.intersection(target["kind"])
        ]
        crates.append(Crate(package["name"], dependencies, root_files))
    return crates


def read_locked_names(root: Path) -> set[str]:
    return {package["name"] for package in tomllib.loads((root / "Cargo.lock").read_text())["package"]}


def read_tree(root: Path, crate: str) -> list[Dependency]:
    """Returns all that `cargo test -p CRATE` compiles."""
    return parse_tree(
        cargo(root, "tree", "-p", crate, "--edges=normal,build,dev", "--prefix=none", "--format={p}|{f}|")
    )


def parse_tree(text: str) -> list[Dependency]:
    rows = (line.split("|") for line in text.splitlines() if "|" in line)
    return [Dependency(row[0].split()[0], frozenset(filter(None, row[1].split(",")))) for row in rows]
