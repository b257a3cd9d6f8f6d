"""Checks the Dockerfile, its dependencies and the Compose file, beyond hadolint's rules."""

import re

import yaml
from conftest import ROOT

DEPLOY = ROOT / "deploy"
DOCKERFILE = (DEPLOY / "Dockerfile").read_text()


def stages() -> dict[str, str]:
    parts = re.split(r"^FROM (\S+) AS (\S+)$", DOCKERFILE, flags=re.MULTILINE)[1:]
    return {name: base for base, name in zip(parts[::3], parts[1::3])}


def test_every_target_exists_and_runs_as_the_same_user():
    for target in ("coordinator", "shard", "shard-cuda", "cli"):
        base = target
        while base in stages() and base != "base":
            base = stages()[base]
        assert base == "base", target
    for stage in DOCKERFILE.split(" AS base\n")[1].split("\nFROM "):
        users = re.findall(r"^USER (.*)$", stage, flags=re.MULTILINE)
        assert users[-1:] in ([], ["10001:10001"]), stage


def test_the_gpu_library_is_pinned_and_has_the_api_that_omma_needs():
    needed = re.search(r'^ort = .*"api-(\d+)"', (ROOT / "Cargo.toml").read_text(), flags=re.MULTILINE).group(1)
    requirements = (DEPLOY / "cuda" / "requirements.txt").read_text()
    assert int(re.search(r"onnxruntime-gpu==1\.(\d+)", requirements).group(1)) >= int(needed)
    packages = [line for line in requirements.splitlines() if line and not line.startswith("#")]
    assert len(packages) > 5
    assert all(re.fullmatch(r"[\w-]+==[\w.]+ --hash=sha256:[0-9a-f]{64}", line) for line in packages)


def compose() -> dict:
    return yaml.safe_load((DEPLOY / "compose.yaml").read_text())


def test_compose_binds_to_localhost_and_pins_images():
    for name, service in compose()["services"].items():
        for port in service.get("ports", []):
            assert port.startswith("127.0.0.1:"), name
        if "build" in service:
            assert service["read_only"] and service["cap_drop"] == ["ALL"], name
            assert service["build"]["target"] in stages(), name
        else:
            assert re.fullmatch(r"[\w./-]+:v?\d+\.\d+\.\d+", service["image"]), name


def test_no_two_services_of_compose_build_the_same_tag():
    tags = [service["image"] for service in compose()["services"].values() if "build" in service and "image" in service]
    assert tags and len(tags) == len(set(tags))


def test_every_server_of_compose_has_a_health_check():
    assert [name for name, service in compose()["services"].items() if "healthcheck" not in service] == ["cli"]


def test_the_cuda_image_finds_the_driver_on_gke_and_can_download_models():
    stage = DOCKERFILE.split(" AS shard-cuda\n")[1].split("\nFROM ")[0]
    environment = dict(word.split("=") for line in re.findall(r"^ENV (.*)$", stage, re.MULTILINE) for word in line.split())
    assert "/usr/local/nvidia/lib64" in environment["LD_LIBRARY_PATH"].split(":")
    assert environment["OMMA_CACHE"].startswith("/var/lib/omma/")


def test_compose_mounts_existing_files():
    volumes = compose()["volumes"]
    for name, service in compose()["services"].items():
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            exists = (DEPLOY / source).exists() if source.startswith(".") else source in volumes
            assert exists, f"{name}: {source}"


def test_prometheus_scrapes_every_server_of_compose():
    services = compose()["services"]
    config = yaml.safe_load((DEPLOY / "compose" / "prometheus.yml").read_text())
    targets = {t for job in config["scrape_configs"] for s in job["static_configs"] for t in s["targets"]}
    nodes = {name for name in services if name.startswith("shard-")}
    assert targets == {"coordinator:7710"} | {f"{name}:7711" for name in nodes}
    for name in nodes:
        environment = services[name]["environment"]
        assert environment["OMMA_ADVERTISE"] == f"{name}:7701"
        assert environment["OMMA_ADVERTISE"] in environment["OMMA_PEERS"].split(",")
        assert services[name]["volumes"] == [f"{name}:/var/lib/omma"]


def test_the_manual_has_the_commands_of_compose():
    head = (DEPLOY / "compose.yaml").read_text().split("\nname:")[0]
    lines = re.findall(r"docker compose .*", head)
    manual = (ROOT / "docs/operations/containers.md").read_text()
    assert len(lines) == 3 and "\n".join(["```sh", *lines, "```"]) in manual
    verbs = [re.search(r"\b(up|run .* cli (?:index|search))\b", line).group(1).split()[-1] for line in lines]
    assert verbs == ["up", "index", "search"]
