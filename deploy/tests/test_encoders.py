"""Checks the pool of encoder nodes."""

import re

import pytest
from conftest import EXISTING_SECRETS, ENCODER_POOL, ROOT, RenderError, container_env, find_object, pod_template, render


def test_encoder_pod_gets_a_gpu_and_an_encoder_certificate():
    pool = find_object(render(ENCODER_POOL), "Deployment", "omma-encoder")
    spec = pod_template(pool)["spec"]
    (container,) = spec["containers"]
    assert container["args"][0] == "encoder" and container["image"].startswith("omma-shard-cuda:")
    assert container["resources"]["limits"]["nvidia.com/gpu"] == 1 and container_env(pool)["OMMA_DEVICE"] == "cuda:0"
    assert [taint["key"] for taint in spec["tolerations"]] == ["nvidia.com/gpu"]
    assert [volume["secret"]["secretName"] for volume in spec["volumes"] if "secret" in volume] == ["omma-tls-encoder"]


def test_a_pool_without_gpus_or_autoscaling_is_a_plain_deployment():
    objects = render({"encoders": {"enabled": True, "gpu": False, "replicas": 3}})
    pool = find_object(objects, "Deployment", "omma-encoder")
    assert pool["spec"]["replicas"] == 3 and "nvidia" not in str(pool) and "cuda" not in str(pool)
    assert "ScaledObject" not in {obj["kind"] for obj in objects}


def test_the_pool_scales_to_zero_by_metrics_that_exist():
    objects = render(ENCODER_POOL)
    scaler = find_object(objects, "ScaledObject", "omma-encoder")["spec"]
    assert "replicas" not in find_object(objects, "Deployment", scaler["scaleTargetRef"]["name"])["spec"], "an upgrade would reset it"
    assert scaler["minReplicaCount"] == 0
    with pytest.raises(RenderError, match="serviceMonitor"):
        render({"encoders": ENCODER_POOL["encoders"]})
    triggers = [trigger["metadata"] for trigger in scaler["triggers"]]
    assert [(trigger["threshold"], trigger["activationThreshold"]) for trigger in triggers] == [("100000", "1000"), ("300", "30")]
    for name in re.findall(r"omma_\w+", str(triggers)):
        assert f"`{name}`" in (ROOT / "docs/reference/metrics.md").read_text()


def test_every_source_of_certificates_has_one_for_encoders():
    certificate = find_object(render(ENCODER_POOL | {"tls": {"source": "certManager"}}), "Certificate", "omma-encoder")
    assert certificate["spec"]["uris"] == ["omma://encoder"]
    with pytest.raises(RenderError, match="tls.existing.encoder is empty"):
        render(ENCODER_POOL | EXISTING_SECRETS)
