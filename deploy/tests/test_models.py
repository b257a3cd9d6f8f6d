"""Checks how models reach the cluster, and that they fit into its memory."""

import os
import re
import subprocess

import pytest
import yaml
from conftest import CHART, CONNECTED, OFFLINE, ROOT, RenderError, egress_ports, container_env, find_object, pod_template, render


def test_the_chart_knows_every_recommended_model():
    source = (ROOT / "common/src/models.rs").read_text()
    matches = re.findall(r' name: "(.+?)",.+? (?:megabytes: (\d+),|\.\.SIGLIP2)', source, re.DOTALL)
    sizes = [(name, megabytes or matches[0][1]) for name, megabytes in matches]
    known = yaml.safe_load((CHART / "files/models.yaml").read_text())
    assert sizes == [(name, str(model["megabytes"])) for name, model in known.items()]


def test_the_default_model_is_fetched_to_the_disk_without_a_key():
    shard = find_object(render(CONNECTED), "StatefulSet", "omma-shard")
    init_env = container_env(shard, "initContainers")
    node_env = container_env(shard)
    assert init_env["FOLDER"] == node_env["OMMA_MODEL"] == node_env["OMMA_DATA"] + "/default-model/siglip2"
    assert init_env["HF_ENDPOINT"] == CONNECTED["models"]["hub"] and "OMMA_API_KEY" not in init_env
    assert egress_ports(render(CONNECTED), "omma-shard") == egress_ports(render(CONNECTED), "omma-models") == {8443}


def test_a_model_on_a_volume_is_not_fetched():
    shard = find_object(render(OFFLINE), "StatefulSet", "omma-shard")
    assert container_env(shard)["OMMA_MODEL"] == "/models/clip" and "initContainers" not in pod_template(shard)["spec"]
    assert egress_ports(render(OFFLINE), "omma-shard") == set()


def test_extra_models_do_not_change_the_shard_pods():
    objects = render({"models": OFFLINE["models"] | {"default": "", "extra": ["siglip2", "/models/dino"]}})
    for kind in ("StatefulSet", "NetworkPolicy"):
        assert find_object(objects, kind, "omma-shard") == find_object(render(), kind, "omma-shard")
    assert egress_ports(objects, "omma-models") == {443}


@pytest.mark.parametrize(("rejected", "added"), [("nothing", ["dinov2-small", "facebook/dinov2-base"]), ("dinov2-small", [])])
def test_the_job_adds_every_model_or_fails(tmp_path, rejected, added):
    (tmp_path / "omma").write_text(f'#!/bin/sh\n[ "$3" != {rejected} ] && echo "$3"\n')
    (tmp_path / "omma").chmod(0o755)
    [job] = pod_template(find_object(render(CONNECTED), "Job", "omma-models"))["spec"]["containers"]
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "OMMA_CACHE": str(tmp_path / "cache")}
    result = subprocess.run(job["command"] + job["args"], env=environment, capture_output=True, text=True, timeout=60)
    assert (result.stdout.split(), result.returncode == 0) == (added, bool(added))


@pytest.mark.parametrize(
    ("models", "shard", "mib"),
    [
        ({"default": "siglip2", "extra": ["siglip2"]}, {}, 2960),
        ({"default": "siglip2", "extra": ["clip-b32"]}, {}, 4600),
        ({"default": "siglip2", "extra": ["efficientnet-lite0"]}, {}, 6124),
        ({"extra": ["siglip2", "efficientnet-lite0"]}, {}, 2960),
        ({"extra": ["siglip2"]}, {"gpu": {"enabled": True}}, 9444),
        ({"extra": ["siglip2"]}, {"extraArgs": ["--model-precision", "float"]}, 8108),
        ({"extra": ["a/large"], "memoryMib": {"a/large": 2000}}, {}, 8000),
    ],
)
def test_insufficient_memory_is_rejected_with_the_required_limit(models, shard, mib):
    def with_limit(limit: int):
        render({"models": models, "shard": shard | {"resources": {"limits": {"memory": f"{limit}Mi"}}}})

    with pytest.raises(RenderError, match=f"Raise shard.resources.limits.memory to at least {mib}Mi"):
        with_limit(mib - 1)
    with_limit(mib)


def test_insufficient_disk_is_rejected_with_the_required_size():
    models = {"default": "siglip2", "extra": ["dinov2-small"]}
    with pytest.raises(RenderError, match="Raise shard.persistence.size to at least 2571Mi"):
        render({"models": models, "shard": {"persistence": {"size": "2570Mi"}}})
    render({"models": models, "shard": {"persistence": {"size": "2571Mi"}}})


def test_custom_memory_limit_is_validated():
    with pytest.raises(RenderError, match="Raise --memory-limit-mib to at least 1480"):
        render({"models": {"default": "siglip2"}, "shard": {"extraArgs": ["--memory-limit-mib=1000"]}})
