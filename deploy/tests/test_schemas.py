"""Validates every object with Kubernetes' own schemas. Unknown fields are errors."""

import functools
import json

import kubernetes_validate
import pytest
from conftest import find_object, render

# Fields that are valid in the oldest and the newest version are also valid in between.
VERSIONS = ["1.28", "1.37"]
# Custom resources, which the built-in schemas do not cover.
CUSTOM_RESOURCES = {
    "monitoring.coreos.com/v1": {"ServiceMonitor", "PrometheusRule"},
    "keda.sh/v1alpha1": {"ScaledObject"},
    "cert-manager.io/v1": {"Issuer", "Certificate"},
    "gateway.networking.k8s.io/v1": {"HTTPRoute", "BackendTLSPolicy"},
}


@functools.cache
def validate(obj, version):
    """Validates an object. Cached, because validation takes 0.1 s and most objects are the same for all values."""
    kubernetes_validate.validate(json.loads(obj), version, strict=True)


@pytest.mark.parametrize("version", VERSIONS)
def test_objects_match_the_schemas_of_kubernetes(objects, version):
    checked = 0
    for obj in objects:
        if obj["kind"] in CUSTOM_RESOURCES.get(obj["apiVersion"], ()):
            continue
        validate(json.dumps(obj, sort_keys=True), version)
        checked += 1
    assert checked > 8


def test_a_wrong_field_is_detected():
    obj = find_object(render(), "StatefulSet", "omma-shard")
    broken = obj | {"spec": obj["spec"] | {"podManagmentPolicy": "Parallel"}}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(broken, VERSIONS[-1], strict=True)


def test_names_are_unique(objects):
    """Hooks for different events may use the same name."""
    hook_events = lambda obj: obj["metadata"].get("annotations", {}).get("helm.sh/hook")
    names = [(obj["kind"], obj["metadata"]["name"], hook_events(obj)) for obj in objects]
    assert len(names) == len(set(names))
