"""The pool of encoders."""

import re

import pytest
from conftest import EXISTING, POOL, ROOT, Refused, env_of, one, pod_of, render


def test_a_pod_gets_one_card_and_the_certificate_of_an_encoder():
    pool = one(render(POOL), "Deployment", "omma-encoder")
    spec = pod_of(pool)["spec"]
    (container,) = spec["containers"]
    assert container["args"][0] == "encoder" and container["image"].startswith("omma-shard-cuda:")
    assert container["resources"]["limits"]["nvidia.com/gpu"] == 1 and env_of(pool)["OMMA_DEVICE"] == "cuda:0"
    assert [taint["key"] for taint in spec["tolerations"]] == ["nvidia.com/gpu"]
    assert [volume["secret"]["secretName"] for volume in spec["volumes"] if "secret" in volume] == ["omma-tls-encoder"]


def test_a_pool_without_gpus_or_autoscaling_is_a_plain_deployment():
    objects = render({"encoders": {"enabled": True, "gpu": False, "replicas": 3}})
    pool = one(objects, "Deployment", "omma-encoder")
    assert pool["spec"]["replicas"] == 3 and "nvidia" not in str(pool) and "cuda" not in str(pool)
    assert "ScaledObject" not in {thing["kind"] for thing in objects}


def test_the_pool_scales_to_zero_by_metrics_that_exist():
    objects = render(POOL)
    scaler = one(objects, "ScaledObject", "omma-encoder")["spec"]
    assert "replicas" not in one(objects, "Deployment", scaler["scaleTargetRef"]["name"])["spec"], "an upgrade would reset it"
    assert scaler["minReplicaCount"] == 0
    with pytest.raises(Refused, match="serviceMonitor"):
        render({"encoders": POOL["encoders"]})
    triggers = [trigger["metadata"] for trigger in scaler["triggers"]]
    assert [(own["threshold"], own["activationThreshold"]) for own in triggers] == [("100000", "1000"), ("300", "30")]
    for name in re.findall(r"omma_\w+", str(triggers)):
        assert f"`{name}`" in (ROOT / "docs/operations/monitoring.md").read_text()


def test_every_source_of_certificates_has_one_for_encoders():
    certificate = one(render(POOL | {"tls": {"source": "certManager"}}), "Certificate", "omma-encoder")
    assert certificate["spec"]["uris"] == ["omma://encoder"]
    with pytest.raises(Refused, match="tls.existing.encoder is empty"):
        render(POOL | EXISTING)
