"""Checks deploy/kind/dev with the real chart, and with a fake container engine, kind and Kubernetes."""

import json
import os
import re
import subprocess

import pytest
from conftest import ROOT, render

# Stands in for every tool, and records its arguments. Files in its folder hold the state.
FAKE_TOOL = r"""#!/bin/sh
cd "${0%/*}" && echo "${0##*/} $*" >> commands && cd - > /dev/null
state=${0%/*}
case "${0##*/} $*" in
    "docker info") [ ! -e "$state/no-docker" ] ;;
    *" image inspect "*) cat "$state/image-id" ;;
    *" save "*) echo "$2" >> "$state/loaded" ;;
    *" exec "*) cat "$state/loaded" 2> /dev/null ;;
    *" port "*/tcp) sed -n "s/.*containerPort: ${3%/tcp}, hostPort: \([0-9]*\).*/127.0.0.1:\1/p" "$state/cluster" ;;
    "kind get clusters") [ ! -e "$state/cluster" ] || echo omma-dev ;;
    "kind create "*) cat > "$state/cluster" ;;
    "kind delete "*) rm "$state/cluster" ;;
    "helm template "*) exec "$HELM" "$@" ;;
    "helm "*" get values "*) echo '{"tls": {"enabled": false}, "auth": {"enabled": true}, "http": {"enabled": true}}' ;;
    "kubectl "*" get service "*) cat "$state/service" ;;
    "kubectl "*" apply "*) cat > "$state/applied" ;;
esac
"""


@pytest.fixture
def dev(tmp_path):
    """Runs the script from another folder, and returns its result and the commands that it ran."""
    for tool in ("docker", "podman", "kind", "kubectl", "helm"):
        (tmp_path / tool).write_text(FAKE_TOOL)
        (tmp_path / tool).chmod(0o755)
    [service] = [obj for obj in render({}) if obj["kind"] == "Service" and obj["metadata"]["name"] == "omma"]
    (tmp_path / "service").write_text(json.dumps(service))
    (tmp_path / "image-id").write_text("first")
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "KIND_EXPERIMENTAL_PROVIDER": ""}

    def run(*arguments):
        (tmp_path / "commands").write_text("")
        command = [ROOT / "deploy/kind/dev", *arguments]
        result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120)
        return result, (tmp_path / "commands").read_text()

    return run


def installed_tag(commands):
    return re.search(r" upgrade --install .* image\.tag=(\S+)", commands)[1]


def test_a_later_run_keeps_the_cluster_and_replaces_pods_only_for_new_images(dev, tmp_path):
    _, first = dev("up")
    _, unchanged = dev("up")
    (tmp_path / "image-id").write_text("second")
    _, changed = dev("up")

    assert "kind create" in first and "kind create" not in unchanged + changed and "kind delete" not in unchanged + changed
    assert installed_tag(first) == installed_tag(unchanged) != installed_tag(changed)
    assert f"save docker.io/library/omma-shard:{installed_tag(changed)}" in changed and " save " not in unchanged


def test_the_printed_ports_lead_to_the_coordinators_and_only_from_localhost(dev, tmp_path):
    result, _ = dev("up", "--ports", "17700,18080")

    assert "OMMA_ENDPOINT=http://localhost:17700\n" in result.stdout and "REST: http://localhost:18080\n" in result.stdout
    mapping = r"containerPort: (\d+), hostPort: (\d+), listenAddress: 127\.0\.0\.1"
    local_ports = dict(re.findall(mapping, (tmp_path / "cluster").read_text()))
    service = json.loads((tmp_path / "applied").read_text())["spec"]
    assert {port["targetPort"]: local_ports[str(port["nodePort"])] for port in service["ports"]} == {
        "grpc": "17700",
        "http": "18080",
    }
    assert service["selector"]["app.kubernetes.io/component"] == "coordinator"


def test_it_never_uses_the_current_context(dev):
    commands = "".join(dev(action)[1] for action in ("up", "up", "down")).splitlines()
    talking = [line for line in commands if line.startswith(("kubectl", "helm")) and " template " not in line]
    assert talking and all("kind-omma-dev" in line for line in talking)
    assert commands[-1] == "kind delete cluster --name omma-dev"


def test_it_uses_podman_where_docker_does_not_run(dev, tmp_path):
    (tmp_path / "no-docker").touch()
    result, commands = dev("up")
    assert result.returncode == 0 and commands.count("podman build ") == 3 and "docker build " not in commands


def test_values_files_are_relative_to_the_callers_folder(dev, tmp_path):
    (tmp_path / "my values.yaml").write_text("shard: {replicas: 4}")
    result, commands = dev("up", "--values", "my values.yaml")
    assert result.returncode == 0 and re.search(r" upgrade .* --values my values\.yaml$", commands, re.MULTILINE)


@pytest.mark.parametrize(
    "arguments, message",
    [
        (["--set", "shard.replicaz=4"], "replicaz"),
        (["--values", "missing.yaml"], "missing.yaml"),
        (["--ports", "7700"], "two numbers"),
        (["--node-image"], "needs a value"),
    ],
)
def test_a_mistake_fails_before_anything_is_created_or_built(dev, arguments, message):
    result, commands = dev("up", *arguments)
    assert result.returncode != 0 and message in result.stderr
    assert "kind create" not in commands and " build " not in commands
