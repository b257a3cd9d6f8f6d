"""Shared fixtures and helpers, which render the chart with Helm and cache the result for each set of values."""

import functools
import json
import os
import pathlib
import subprocess

import pytest
import yaml


# The C loader is much faster, where available.
class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
    """Rejects duplicate keys, which indicate a missing separator between two objects."""

    def construct_mapping(self, node, deep=False):
        keys = [key.value for key, _ in node.value]
        assert len(keys) == len(set(keys)), f"duplicate key: {keys}, {node.start_mark}"
        return super().construct_mapping(node, deep)


ROOT = pathlib.Path(__file__).resolve().parents[2]
CHART = ROOT / "helm"
# The newest Kubernetes that the chart is rendered for. test_schemas.py has the versions for validation.
KUBERNETES_VERSION = "1.34.0"


class RenderError(Exception):
    """Helm could not render the chart. The message is its error output."""


@functools.cache
def render_text(values: str, *flags: str, chart: pathlib.Path = CHART, release: str = "omma", helm: str = "") -> str:
    """Runs `helm template` with the JSON-encoded `values`, and returns its output."""
    helm = helm or os.environ["HELM"]
    command = [helm, "template", release, str(chart), "--namespace", "search"]
    command += ["--kube-version", KUBERNETES_VERSION, "--values", "-", *flags]
    result = subprocess.run(command, input=values, capture_output=True, text=True, timeout=300)
    if result.returncode != 0:
        raise RenderError(result.stderr)
    return result.stdout


def render(values: dict | None = None, *flags: str, **extra) -> list[dict]:
    """Returns the chart's objects, including hooks and tests, with `values` on top of the defaults."""
    return parse(render_text(json.dumps(values or {}), *flags, **extra))


@functools.cache
def parse(text: str) -> list[dict]:
    """Returns the objects in helm's output. Tests share them, and must not change them."""
    return [document for document in yaml.load_all(text, Loader) if document]


def find_object(objects: list[dict], kind: str, name: str) -> dict:
    """Returns the object with this kind and name."""
    matches = [obj for obj in objects if obj["kind"] == kind and obj["metadata"]["name"] == name]
    assert len(matches) == 1, f"{len(matches)} of {kind} {name} in {[(obj['kind'], obj['metadata']['name']) for obj in objects]}"
    return matches[0]


def pod_template(obj: dict) -> dict | None:
    """Returns the pod template of an object, as {metadata, spec}; None if it has none."""
    if obj["kind"] == "Pod":
        return obj
    if obj["kind"] == "CronJob":
        return obj["spec"]["jobTemplate"]["spec"]["template"]
    return obj.get("spec", {}).get("template") if obj["kind"] in ("Deployment", "StatefulSet", "Job") else None


def container_env(obj: dict, containers: str = "containers") -> dict:
    """Returns the environment of an object's first container."""
    return {e["name"]: e.get("value", e.get("valueFrom")) for e in pod_template(obj)["spec"][containers][0]["env"]}


def egress_ports(objects: list[dict], policy: str) -> set[int]:
    """Returns the ports, other than DNS, on which a NetworkPolicy allows egress to any destination."""
    rules = find_object(objects, "NetworkPolicy", policy)["spec"]["egress"]
    return {port["port"] for rule in rules if "to" not in rule for port in rule["ports"]} - {53, 5353}


def is_hook(obj: dict) -> bool:
    return "helm.sh/hook" in obj["metadata"].get("annotations", {})


GPU = {"shard": {"gpu": {"enabled": True, "runtimeClassName": "nvidia", "count": 2}}}
SCRAPED = {"networkPolicy": {"metrics": [{"namespaceSelector": {"matchLabels": {"name": "monitoring"}}}]}}
ENCODER_POOL = SCRAPED | {
    "encoders": {"enabled": True, "autoscaling": {"prometheus": "http://prometheus.monitoring:9090"}},
    "monitoring": {"serviceMonitor": {"enabled": True}},
}
READ_POOL = {"readReplicas": {"enabled": True, "autoscaling": {"enabled": True}}}
PLAINTEXT = {"tls": {"enabled": False}, "auth": {"enabled": False}}
EXISTING_SECRETS = {
    "tls": {"source": "existing", "existing": {"public": "a", "coordinator": "b", "shard": "c"}},
    "auth": {"existingSecret": "keys"},
}
MONITORED = SCRAPED | {
    "monitoring": {name: {"enabled": True} for name in ("serviceMonitor", "prometheusRule", "dashboards")},
    "telemetry": {"otlpEndpoint": "http://collector.monitoring:4317", "logJson": False},
}
EXPOSED = {
    "http": {
        "port": 8443,
        "hosts": ["omma.example.com"],
        "origins": ["https://shop.example.com"],
        "ingress": {"enabled": True, "className": "traefik", "annotations": {"a": "b"}, "tlsSecret": "example"},
        "route": {"parentRefs": [{"name": "public"}]},
    },
    "auth": {"jwt": {"issuer": "https://id.example.com", "audience": "omma", "jwksConfigMap": "theirs"}},
}
# Models from a mirror, and backups to a bucket.
CONNECTED = {
    "models": {"default": "siglip2", "extra": ["dinov2-small", "facebook/dinov2-base"], "hub": "https://mirror:8443/hub"},
    "backup": {
        "schedule": "0 3 * * *",
        "bucket": "s3://backups/omma",
        "endpoint": "https://store:9000",
        "existingSecret": "store",
        "serviceAccountAnnotations": {"role": "backups"},
    },
    "cli": {"toolbox": True, "caConfigMap": "theirs"},
}
# Models and backups on volumes.
OFFLINE = {
    "models": {"default": "/models/clip", "extra": ["/models/dino"], "volume": {"persistentVolumeClaim": {"claimName": "models"}}},
    "backup": {"schedule": "@daily", "keep": 3, "existingClaim": "backups"},
    "cli": {"toolbox": True},
}
POD_SETTINGS = {
    "extraEnv": [{"name": "A", "value": "b"}],
    "nodeSelector": {"a": "b"},
    "tolerations": [{"operator": "Exists"}],
    "podAnnotations": {"a": "b"},
}
SERVER_SETTINGS = POD_SETTINGS | {
    "affinity": {"nodeAffinity": {}},
    "podLabels": {"tier": "server"},
    "priorityClassName": "high",
    "extraVolumes": [{"name": "extra", "configMap": {"name": "theirs"}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
}
# Sets of values that together exercise every option.
MATRIX = {
    "default": {},
    "plain": PLAINTEXT,
    "existing secrets": EXISTING_SECRETS,
    "cert-manager": {"tls": {"source": "certManager", "extraNames": ["search.example.com"]}},
    "cert-manager, own issuer": {"tls": {"source": "certManager", "certManager": {"issuer": "x", "kind": "ClusterIssuer"}}},
    "gpu": GPU,
    "encoders": ENCODER_POOL,
    "read replicas": READ_POOL | CONNECTED,
    "monitored": MONITORED,
    "exposed and connected": EXPOSED | CONNECTED,
    "five replicas": {"cluster": {"replication": 5, "groups": 10}, "shard": {"replicas": 5}},
    "one of each": {
        "cluster": {"replication": 1, "groups": 1},
        "shard": {"replicas": 1, "podDisruptionBudget": {"enabled": False}},
        "coordinator": {"replicas": 1},
    },
    "autoscaled": {"coordinator": {"autoscaling": {"enabled": True}, "service": {"type": "LoadBalancer", "port": 443}}},
    "no extras": {
        "http": {"enabled": False},
        "networkPolicy": {"enabled": False},
        "zoneSpread": {"enabled": False},
        "coordinator": {"podDisruptionBudget": {"enabled": False}},
        "shard": {"podDisruptionBudget": {"enabled": False}, "scaleDown": "unsafe"},
    },
    "everything else": OFFLINE | {
        "commonLabels": {"team": "shop"},
        "serviceAccountAnnotations": {"a": "b"},
        "fullnameOverride": "eyes",
        "bindAddress": "[::]",
        "image": {"registry": "registry.example.com/team/", "tag": "1.2.3", "pullSecrets": ["pull"]},
        "cli": OFFLINE["cli"] | POD_SETTINGS,
        "coordinator": SERVER_SETTINGS | {"extraArgs": ["--max-requests=9"], "service": {"annotations": {"a": "b"}}},
        "shard": SERVER_SETTINGS | {
            "extraArgs": ["--max-unindexed=9"],
            "persistence": {"storageClass": "fast", "whenDeleted": "Delete", "whenScaled": "Delete"},
        },
        "networkPolicy": {
            "clients": [{"namespaceSelector": {"matchLabels": {"team": "shop"}}}],
            "metrics": [{"namespaceSelector": {"matchLabels": {"name": "monitoring"}}}],
            "extraEgress": [{"ports": [{"protocol": "TCP", "port": 9000}]}],
        },
    },
}
# Installs and upgrades render different objects.
EVENTS = {"install": (), "upgrade": ("--is-upgrade",)}


@pytest.fixture(params=[(name, event) for name in MATRIX for event in EVENTS], ids=lambda p: f"{p[0]}, {p[1]}")
def objects(request) -> list[dict]:
    """Returns the chart, for each set of values of the matrix, installed and upgraded."""
    name, event = request.param
    return render(MATRIX[name], *EVENTS[event])
