"""Checks how the chart fits into a platform: proxies, tokens, labels, sidecars, OpenShift and Helm 3."""

import os

import pytest
from conftest import ANY_POD, EXPOSED, MATRIX, PLAIN, SERVER, env_of, one, pod_of, render

EVERYTHING = MATRIX["everything else"]


@pytest.mark.parametrize(("values", "scheme"), [(EXPOSED, "https"), (EXPOSED | PLAIN, "http")])
def test_ingress_and_route_lead_to_the_page(values, scheme):
    objects = render(values)
    coordinator = one(objects, "Deployment", "omma-coordinator")
    [port] = [p for p in one(objects, "Service", "omma")["spec"]["ports"] if p["name"] == scheme]
    [rule] = one(objects, "Ingress", "omma")["spec"]["rules"]
    assert rule["http"]["paths"][0]["backend"]["service"] == {"name": "omma", "port": {"name": scheme}}
    assert one(objects, "HTTPRoute", "omma")["spec"]["rules"] == [{"backendRefs": [{"name": "omma", "port": port["port"]}]}]
    sections = [o["spec"]["targetRefs"][0]["sectionName"] for o in objects if o["kind"] == "BackendTLSPolicy"]
    assert sections == (["https"] if scheme == "https" else [])
    [target] = [p["containerPort"] for p in pod_of(coordinator)["spec"]["containers"][0]["ports"] if p["name"] == port["targetPort"]]
    assert env_of(coordinator)["OMMA_HTTP"] == f"0.0.0.0:{target}"
    assert {rule["host"], "omma.search.svc"} <= set(env_of(coordinator)["OMMA_HTTP_HOST"].split(","))
    assert {"protocol": "TCP", "port": target} in one(objects, "NetworkPolicy", "omma-coordinator")["spec"]["ingress"][0]["ports"]


def test_the_page_can_be_turned_off():
    assert "8080" not in str(render(MATRIX["no extras"]))


def test_the_keys_of_tokens_are_mounted_as_a_folder_that_follows_changes():
    coordinator = one(render(EXPOSED), "Deployment", "omma-coordinator")
    [mount] = [m for m in pod_of(coordinator)["spec"]["containers"][0]["volumeMounts"] if m["name"] == "jwks"]
    assert env_of(coordinator)["OMMA_JWT_JWKS"] == mount["mountPath"] + "/jwks.json" and "subPath" not in mount


def test_the_programs_keep_their_quiet_log_filter():
    assert not [o for o in render() if pod_of(o) and "OMMA_LOG" in env_of(o)]
    assert env_of(one(render({"telemetry": {"log": "debug"}}), "StatefulSet", "omma-shard"))["OMMA_LOG"] == "debug"


def test_labels_and_scheduling_reach_every_pod():
    objects = render(EVERYTHING)
    assert all(o["metadata"]["labels"]["team"] == "shop" for o in objects)
    for pod in filter(None, map(pod_of, objects)):
        assert pod["metadata"]["labels"]["team"] == "shop" and pod["metadata"]["annotations"]["a"] == "b"
        assert all(pod["spec"][key] == ANY_POD[key] for key in ("nodeSelector", "tolerations"))
    shard = one(objects, "StatefulSet", "eyes-shard")["spec"]
    assert "team" not in str([shard["selector"], shard["volumeClaimTemplates"]]), "these cannot change later"


def test_servers_take_sidecars_and_volumes():
    server = SERVER | {"sidecars": [{"name": "agent", "image": "agent:1"}]}
    objects = render({"coordinator": server, "shard": server})
    for pod in map(pod_of, (one(objects, "Deployment", "omma-coordinator"), one(objects, "StatefulSet", "omma-shard"))):
        own, *sidecars = pod["spec"]["containers"]
        assert sidecars == server["sidecars"] and server["extraVolumeMounts"][0] in own["volumeMounts"]
        assert pod["spec"]["priorityClassName"] == "high" and pod["metadata"]["labels"]["tier"] == "server"


def test_openshift_assigns_the_user_and_the_groups():
    for pod in filter(None, map(pod_of, render(EVERYTHING, "--api-versions", "security.openshift.io/v1"))):
        assert pod["spec"]["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}


@pytest.mark.parametrize("name", ["default", "monitored", "exposed and connected", "everything else"])
def test_helm_3_renders_the_same(name):
    assert render(MATRIX[name], helm=os.environ["HELM_3"]) == render(MATRIX[name])
