"""Checks what happens to data when the number of shard nodes changes. Renders the chart with a simulated Kubernetes API,
which reports the current number of nodes."""

import json
import re

import pytest
from conftest import RenderError, find_object, parse, pod_template, render, render_text
from fake_kubernetes import kubernetes, shard_pods


def drain_state_config_map(ordinal: int) -> dict:
    metadata = {"name": "omma-drained", "namespace": "search"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"from": str(ordinal)}}


def upgrade(tmp_path, current: int | None, values: dict, drained_from: int | None = None) -> list[dict]:
    """Renders an upgrade to `values`, given the `current` number of shard pods and the first drained ordinal."""
    existing = ([] if current is None else [shard_pods(current)]) + ([] if drained_from is None else [drain_state_config_map(drained_from)])
    with kubernetes(tmp_path, *existing) as kubeconfig:
        text = render_text(json.dumps(values), "--is-upgrade", "--dry-run=server", "--kubeconfig", kubeconfig)
    return parse(text)


def jobs(objects: list[dict], name: str = "drain") -> dict[str, dict]:
    """Returns the hooks that drain or undrain, by name, with their environment."""
    environments = {}
    for obj in objects:
        if obj["kind"] == "Job" and obj["metadata"]["name"].endswith(f"-{name}"):
            [container] = pod_template(obj)["spec"]["containers"]
            environment = {e["name"]: e.get("value") for e in container["env"]}
            environment["on"] = obj["metadata"]["annotations"]["helm.sh/hook"]
            environments[obj["metadata"]["name"]] = environment
    return environments


def undrain(objects: list[dict]) -> dict:
    return jobs(objects, "undrain")["omma-undrain"]


def drain_states(objects: list[dict]) -> dict[str, tuple[int, int]]:
    """Returns the first ordinal that is recorded as drained, and the hook's weight, by event."""
    states = {}
    for obj in objects:
        if obj["metadata"]["name"] == "omma-drained":
            hook = obj["metadata"]["annotations"]
            assert hook["helm.sh/hook-delete-policy"] == "before-hook-creation", "it must be kept"
            states[hook["helm.sh/hook"]] = (int(obj["data"]["from"]), int(hook["helm.sh/hook-weight"]))
    return states


POST_EVENTS = "post-upgrade,post-rollback"


def test_removed_pods_are_drained_before_the_upgrade(tmp_path):
    [(name, job)] = jobs(upgrade(tmp_path, 5, {"shard": {"replicas": 3}})).items()
    assert name == "omma-drain" and job["on"] == "pre-upgrade,pre-rollback"
    assert (job["ACTION"], job["FROM"], job["PODS"]) == ("drain", "3", "omma-shard")
    assert int(job["BELOW"]) > 5


def test_other_upgrades_do_not_drain(tmp_path):
    assert {name: job["on"] for name, job in jobs(upgrade(tmp_path, 3, {})).items()} == {"omma-drain": "pre-rollback"}


def test_rollbacks_drain_surplus_pods(tmp_path):
    for objects in (render(), upgrade(tmp_path, 3, {}), upgrade(tmp_path, 2, {})):
        drain = jobs(objects)["omma-drain"]
        assert (drain["on"], drain["FROM"]) == ("pre-rollback", "3")


def test_returning_pods_are_undrained(tmp_path):
    objects = upgrade(tmp_path, 3, {"shard": {"replicas": 5}})
    assert undrain(objects)["on"] == POST_EVENTS
    assert (undrain(objects)["ACTION"], undrain(objects)["BELOW"], undrain(objects)["STATE_FILE"]) == ("undrain", "5", "/drained/from")
    before = drain_states(objects)["pre-upgrade"]
    after = drain_states(objects)[POST_EVENTS]
    assert (before[0], after[0]) == (3, 5)
    assert before[1] < -5 and after[1] > 0, "before anything is drained, and after everything is undrained"


def test_undrain_job_reads_the_drain_state(tmp_path):
    objects = upgrade(tmp_path, 3, {"shard": {"replicas": 5}})
    spec = pod_template(find_object(objects, "Job", "omma-undrain"))["spec"]
    [volume] = [v for v in spec["volumes"] if v["name"] == "drained"]
    assert volume["configMap"] == {"name": "omma-drained", "optional": True}, "it does not exist before the first upgrade"
    assert {"name": "drained", "mountPath": "/drained", "readOnly": True} in spec["containers"][0]["volumeMounts"]


def test_an_interrupted_scale_down_is_undone(tmp_path):
    interrupted = upgrade(tmp_path, 5, {"shard": {"replicas": 3}})
    assert drain_states(interrupted)["pre-upgrade"][0] == 3, "the state must be recorded before any pod is drained"
    # The hook was interrupted, or the upgrade failed after it: there are still five pods.
    for desired in (5, 3, 4):
        retry = upgrade(tmp_path, 5, {"shard": {"replicas": desired}}, drained_from=3)
        drain = jobs(retry)["omma-drain"]
        assert drain["on"].startswith("pre-upgrade") and drain["FROM"] == str(desired), "it replaces a job that may still run"
        assert ("post-upgrade" in undrain(retry)["on"]) == (desired > 3), desired
        assert drain_states(retry)["pre-upgrade"][0] == 3, "it must be kept in case this upgrade fails, too"
        assert drain_states(retry)[POST_EVENTS][0] == desired


def test_rollbacks_undrain_what_was_drained_since(tmp_path):
    """Like --atomic: runs the hooks of the revision that it rolls back to."""
    for objects in (render({"shard": {"replicas": 5}}), upgrade(tmp_path, 5, {"shard": {"replicas": 5}}, drained_from=5)):
        assert undrain(objects)["on"] == "post-rollback" and undrain(objects)["BELOW"] == "5"
        assert all("pre-rollback" not in on for on in drain_states(objects)), "it would overwrite the drain state before it is read"


def test_manually_drained_nodes_stay_drained(tmp_path):
    objects = upgrade(tmp_path, 5, {"shard": {"replicas": 5}}, drained_from=5)
    assert "post-upgrade" not in undrain(objects)["on"]
    assert drain_states(objects)["pre-upgrade"][0] == 5


def test_nothing_is_drained_after_a_failed_install(tmp_path):
    objects = upgrade(tmp_path, None, {})
    assert jobs(objects)["omma-drain"]["on"] == "pre-rollback" and undrain(objects)["on"] == "post-rollback"


def test_reject_prints_the_drain_command(tmp_path):
    values = {"shard": {"replicas": 3, "scaleDown": "reject"}}
    message = "omma cluster drain.*omma-shard-4.omma-shard-peers.search.svc:7701"
    with pytest.raises(RenderError, match=message):
        upgrade(tmp_path, 5, values)
    for current in (3, 2, None):
        assert {} == jobs(upgrade(tmp_path, current, values))


def test_unsafe_drains_nothing(tmp_path):
    assert jobs(upgrade(tmp_path, 5, {"shard": {"scaleDown": "unsafe"}})) == {}


def test_without_cluster_access_every_upgrade_drains():
    assert jobs(render())["omma-drain"]["on"] == "pre-rollback", "an install has nothing to drain"
    objects = render(None, "--is-upgrade")
    [(name, job)] = jobs(objects).items()
    assert name == "omma-drain" and job["FROM"] == "3" and job["on"] == "pre-upgrade,pre-rollback"
    assert undrain(objects)["on"] == POST_EVENTS
    assert list(drain_states(objects)) == [POST_EVENTS], "the old drain state must be read before it is replaced"


def test_the_job_runs_the_script_of_the_chart(tmp_path):
    script = find_object(render(None, "--is-upgrade"), "ConfigMap", "omma-drain")["data"]["scale.sh"]
    assert re.match(r"#!/bin/sh\n", script) and "omma cluster" in script
