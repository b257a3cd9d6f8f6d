"""Validates every object with Kubernetes' own schemas. Unknown fields are errors."""

import functools
import json

import kubernetes_validate
import pytest
from conftest import one, render

# What the oldest and the newest know, those between them know, too.
VERSIONS = ["1.28", "1.37"]
# Kinds that those schemas do not have.
FOREIGN = {
    "monitoring.coreos.com/v1": {"ServiceMonitor", "PrometheusRule"},
    "keda.sh/v1alpha1": {"ScaledObject"},
    "cert-manager.io/v1": {"Issuer", "Certificate"},
    "gateway.networking.k8s.io/v1": {"HTTPRoute", "BackendTLSPolicy"},
}


@functools.cache
def validate(thing, version):
    """Most sets of values leave most objects as they are, and each takes 0.1 s."""
    kubernetes_validate.validate(json.loads(thing), version, strict=True)


@pytest.mark.parametrize("version", VERSIONS)
def test_objects_match_the_schemas_of_kubernetes(objects, version):
    checked = 0
    for thing in objects:
        if thing["kind"] in FOREIGN.get(thing["apiVersion"], ()):
            continue
        validate(json.dumps(thing, sort_keys=True), version)
        checked += 1
    assert checked > 8


def test_a_wrong_field_is_noticed():
    thing = one(render(), "StatefulSet", "omma-shard")
    broken = thing | {"spec": thing["spec"] | {"podManagmentPolicy": "Parallel"}}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(broken, VERSIONS[-1], strict=True)


def test_names_are_unique(objects):
    """Except for objects that the hooks of one event leave for those of another."""
    moment = lambda o: o["metadata"].get("annotations", {}).get("helm.sh/hook")
    names = [(o["kind"], o["metadata"]["name"], moment(o)) for o in objects]
    assert len(names) == len(set(names))
