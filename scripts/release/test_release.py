"""Tests the release scripts. Run it through scripts/release/check, which provides the tools."""

import json
import os
import re
import shutil
import subprocess
import tarfile
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = ROOT / "scripts/release"
HELM = os.environ["HELM"]
CRANE = os.environ["CRANE"]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
CLIENTS = [f"omma-go-{VERSION}.tar.gz", f"omma-proto-{VERSION}.tar.gz", f"omma-typescript-{VERSION}.tgz"]
ALL_ARCHITECTURES = ["amd64", "arm64"]
IMAGES = {"coordinator": ALL_ARCHITECTURES, "shard": ALL_ARCHITECTURES, "shard-cuda": ["amd64"], "cli": ALL_ARCHITECTURES}


def run(*command, **options) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=300, **options).stdout


def run_failing(*command) -> str:
    with pytest.raises(subprocess.CalledProcessError) as failure:
        run(*command, stderr=subprocess.PIPE)
    return failure.value.stderr


@pytest.fixture(autouse=True)
def dist(tmp_path, monkeypatch) -> Path:
    for folder in ("files", "images"):
        (tmp_path / "dist" / folder).mkdir(parents=True)
    monkeypatch.setenv("DIST", str(tmp_path / "dist"))
    return tmp_path / "dist"


@pytest.fixture
def checkout(tmp_path) -> Path:
    """Creates a minimal checkout whose changelog has a section for the current version."""
    for name in (".ci/tools", "scripts/release/common", "scripts/release/notes", "Cargo.toml", "helm/Chart.yaml"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    sections = ["Unreleased\nlater", f"{VERSION} - 2027-01-02\n### Added\nnow", "0.0.1 - 2027-01-01\nearlier"]
    (tmp_path / "CHANGELOG.md").write_text("".join(f"## {section}\n" for section in sections))
    return tmp_path


@pytest.fixture
def files(dist) -> Path:
    """Creates placeholders for the build artifacts of the three platforms."""
    targets = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"]
    names = [f"{target}.{extension}" for target in targets for extension in ("tar.gz", "cdx.json")]
    names += [f"py3-none-{tag}.whl" for tag in ("manylinux_2_28_x86_64", "manylinux_2_28_aarch64", "macosx_14_0_arm64")]
    for name in [*CLIENTS, *(f"omma-{VERSION}-{name}" for name in names)]:
        (dist / "files" / name).write_text(name)
    return dist / "files"


@pytest.fixture
def images(dist, tmp_path) -> None:
    """Images without layers, in the format of `docker save`."""
    (tmp_path / "manifest.json").write_text(json.dumps([{"Config": "config.json", "Layers": []}]))
    for image, architectures in IMAGES.items():
        for architecture in architectures:
            config = {"os": "linux", "architecture": architecture, "config": {"Entrypoint": [image]}}
            (tmp_path / "config.json").write_text(json.dumps(config))
            run("tar", "-cf", dist / f"images/{image}-{architecture}.tar", "manifest.json", "config.json", cwd=tmp_path)


@pytest.fixture
def registry():
    with subprocess.Popen([CRANE, "registry", "serve", "--address", "127.0.0.1:0"], stderr=subprocess.PIPE, text=True) as server:
        try:
            port = re.search(r"serving on port (\d+)", server.stderr.readline())[1]
            yield f"127.0.0.1:{port}/search"
        finally:
            server.kill()


def test_release_notes_are_the_changelog_section_of_the_tagged_version(checkout):
    assert run(checkout / "scripts/release/notes", f"v{VERSION}") == "### Added\nnow\n"


@pytest.mark.parametrize(
    ("name", "prefix"),
    [("Cargo.toml", 'version = "'), ("helm/Chart.yaml", "version: "), ("helm/Chart.yaml", "appVersion: "), ("CHANGELOG.md", "# ")],
)
def test_a_tag_is_rejected_if_one_version_differs(checkout, name, prefix):
    path = checkout / name
    path.write_text(path.read_text().replace(prefix + VERSION, prefix + VERSION + "1"))
    assert name in run_failing(checkout / "scripts/release/notes", f"v{VERSION}")


def test_wheels_use_the_cargo_version_and_all_builds_pin_the_same_maturin():
    assert "version" in tomllib.loads((ROOT / "client/python/pyproject.toml").read_text())["project"]["dynamic"]
    maturin = re.search(r"maturin==(\S+)", (ROOT / "client/python/wheel").read_text())[1]
    assert f"maturin-version: v{maturin}\n" in (ROOT / ".github/workflows/release.yml").read_text()


def test_an_archive_runs_a_cluster_and_has_the_license_of_every_crate(dist, tmp_path):
    # Compressing the debugging information would take most of the time.
    run("strip", "-o", tmp_path / "omma", os.environ["OMMA_BINARY"])
    run(SCRIPTS / "archive", tmp_path / "omma")
    name = f"omma-{VERSION}-{run('rustc', '--print', 'host-tuple').strip()}"
    with tarfile.open(dist / f"files/{name}.tar.gz") as archive:
        licenses = archive.extractfile(f"{name}/share/doc/omma/LICENSE-THIRD-PARTY").read().decode()
    components = json.loads((dist / f"files/{name}.cdx.json").read_text())["components"]
    crates = {f"{component['name']} {component['version']}" for component in components if "hashes" in component}
    assert crates and crates <= set(licenses.splitlines())
    assert "Tokio Contributors" in licenses and "WordNet" in licenses


def test_the_archives_of_the_clients_work_without_the_repository(dist, tmp_path):
    run(SCRIPTS / "clients")
    go, proto, typescript = (dist / "files" / name for name in CLIENTS)
    for archive in (go, proto):
        run("tar", "-xf", archive, cwd=tmp_path)
    run("go", "build", "./...", cwd=tmp_path / f"omma-go-{VERSION}")
    for module in (".", "details"):
        run(os.environ["BUF"], "build", module, cwd=tmp_path / f"omma-proto-{VERSION}")
    run("npm", "install", "--prefix", tmp_path, "--no-audit", typescript)
    run("node", "--input-type=module", "--eval", "import { OmmaError } from 'omma'", cwd=tmp_path)


def test_the_checksums_cover_every_file(files):
    run(SCRIPTS / "assemble", "registry.example.com")
    verified = run("sha256sum", "--check", "SHA256SUMS", cwd=files).splitlines()
    assert {line.split(":")[0] for line in verified} == {path.name for path in files.glob("omma-*")}


def test_a_release_needs_every_platform(files):
    next(files.glob("*macosx*")).unlink()
    assert "macosx" in run_failing(SCRIPTS / "assemble", "registry.example.com")
    assert not (files / "SHA256SUMS").exists()


def test_push_rejects_a_different_registry_and_corrupt_artifacts(files, images, registry):
    run(SCRIPTS / "assemble", registry)
    assert "another registry" in run_failing(SCRIPTS / "push", f"{registry}/other")
    wheel = next(files.glob("*.whl"))
    wheel.write_text("damaged")
    assert wheel.name in run_failing(SCRIPTS / "push", registry)
    assert run(CRANE, "catalog", registry.split("/")[0]) == ""


def test_the_published_chart_names_the_published_images(files, images, registry):
    run(SCRIPTS / "assemble", registry)
    run(SCRIPTS / "push", registry)
    template = [HELM, "template", f"oci://{registry}/charts/omma", "--version", VERSION, "--plain-http", "--kube-version", "1.34"]
    rendered = run(*template) + run(*template, "--set", "shard.gpu.enabled=true")
    tags = {f"{registry}/omma-{image}:{VERSION}": image for image in IMAGES}
    assert set(re.findall(r'^[ -]+image: "?([^"\s]+)', rendered, re.MULTILINE)) == set(tags)
    for tag, image in tags.items():
        for architecture in IMAGES[image]:
            config = json.loads(run(CRANE, "config", "--platform", f"linux/{architecture}", tag))
            assert (config["architecture"], config["config"]["Entrypoint"]) == (architecture, [image])
