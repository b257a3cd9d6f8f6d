"""Runs real Helm installs, upgrades and rollbacks against a fake Kubernetes API and a fake Omma cluster.

Checks which nodes end up drained after various failures.
"""

import json
import os
import pathlib
import subprocess

import pytest
from conftest import CHART, PLAINTEXT, pod_template
from fake_kubernetes import Kubernetes, object_path, serving

# A fake omma that tracks node states. A drain finishes immediately, or stays in `draining` if it is interrupted.
FAKE_OMMA = r"""#!/usr/bin/env python3
import json, os, pathlib, sys
nodes, interrupt_drains = pathlib.Path(os.environ["NODES"]), os.environ.get("INTERRUPT_DRAINS")
states = json.loads(nodes.read_text())
factor = nodes.with_name("factor")
address = lambda n: f"omma-shard-{n}.omma-shard-peers.search.svc:7701"
if os.environ.get("DOWN"):
    sys.exit(3)
elif "status" in sys.argv:
    listed = [{"address": address(n), "state": state} for n, state in states.items()]
    print(json.dumps({"nodes": listed, "replication_factor": int(factor.read_text())}))
elif "replication" in sys.argv:
    assert int(sys.argv[3]) <= list(states.values()).count("active")
    factor.write_text(sys.argv[3])
else:
    assert sys.argv[2] != "drain" or int(factor.read_text()) < sum(state != "drained" for state in states.values())
    [ordinal] = [n for n in states if address(n) == sys.argv[3]]
    states[ordinal] = {"undrain": "active", "drain": "draining" if interrupt_drains else "drained"}[sys.argv[2]]
    nodes.write_text(json.dumps(states))
    sys.exit(1 if interrupt_drains and sys.argv[2] == "drain" else 0)
"""


class Cluster:
    """A release in a simulated Kubernetes, which runs jobs as soon as they are created."""

    def __init__(self, folder: pathlib.Path, kubeconfig: str, api: Kubernetes):
        self.folder = folder
        self.kubeconfig = kubeconfig
        self.api = api
        self.nodes = folder / "nodes.json"
        self.nodes.write_text("{}")
        self.factor = folder / "factor"
        self.factor.write_text("3")
        (folder / "omma").write_text(FAKE_OMMA)
        (folder / "omma").chmod(0o755)
        self.interrupt_drains = False
        self.is_down = False
        self.failing_updates = 0
        self.jobs_run: list[str] = []
        api.on_change = self.on_change

    def on_change(self, obj: dict):
        if obj["kind"] == "StatefulSet":
            self.failing_updates -= 1
            if self.failing_updates >= 0:
                raise RuntimeError("the API server is broken")
            states = self.states()
            joined = {n: states.get(n, "active") for n in range(obj["spec"]["replicas"])}
            self.nodes.write_text(json.dumps(states | joined))
        elif obj["kind"] == "Job":
            name = obj["metadata"]["name"].removeprefix("omma-")
            # All pods are ready here. test_rollouts.py runs the Job that waits for them.
            succeeded = name == "ready" or self.run(obj)
            if name != "ready":
                self.jobs_run.append(name)
            obj["status"] = {"conditions": [{"type": "Complete" if succeeded else "Failed", "status": "True"}]}

    def run(self, job: dict) -> bool:
        [container] = pod_template(job)["spec"]["containers"]
        environment = {e["name"]: e.get("value") for e in container["env"]}
        if "PEERS" in environment:
            environment["PEERS"] = self.api.get("ConfigMap", "omma-shard-peers")["data"]["peers"]
        drain_state = self.api.get("ConfigMap", "omma-drained")
        if "STATE_FILE" in environment:
            key = pathlib.Path(environment["STATE_FILE"]).name
            environment["STATE_FILE"] = str(self.folder / "drain-state")
            (self.folder / "drain-state").unlink(missing_ok=True)
            if drain_state:
                (self.folder / "drain-state").write_text(drain_state["data"][key])
        script = self.api.get("ConfigMap", job["metadata"]["name"])["data"]["scale.sh"]
        environment |= {"PATH": f"{self.folder}:{os.environ['PATH']}", "WORK": str(self.folder), "NODES": str(self.nodes)}
        environment |= {"INTERRUPT_DRAINS": "yes"} if self.interrupt_drains else {}
        environment |= {"PAUSE": "0"}
        environment |= {"DOWN": "yes"} if self.is_down else {}
        return subprocess.run(["sh", "-c", script], env=environment, capture_output=True, timeout=60).returncode == 0

    def states(self) -> dict[int, str]:
        return {int(n): state for n, state in json.loads(self.nodes.read_text()).items()}

    def drained(self) -> list[int]:
        return [n for n, state in sorted(self.states().items()) if state != "active"]

    def drain_manually(self, ordinal: int):
        self.nodes.write_text(json.dumps(self.states() | {ordinal: "drained"}))

    def helm(self, *arguments: str, fails: bool = False) -> str:
        self.jobs_run.clear()
        command = [os.environ.get("HELM", "helm"), *arguments, "--kubeconfig", self.kubeconfig, "--namespace", "search"]
        home = {name: str(self.folder) for name in ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "HOME")}
        result = subprocess.run(command, env=os.environ | home, capture_output=True, text=True, timeout=300)
        assert (result.returncode != 0) == fails, result.stdout + result.stderr
        return result.stderr

    def scale_to(self, shards: int, *flags: str, fails: bool = False) -> str:
        """Installs or upgrades to this number of shard nodes."""
        values = self.folder / "values.json"
        values.write_text(json.dumps(PLAINTEXT | {"shard": {"replicas": shards}}))
        extra = ("--install", "--disable-openapi-validation", "--values", str(values), *flags)
        return self.helm("upgrade", "omma", str(CHART), *extra, fails=fails)


@pytest.fixture
def cluster(tmp_path):
    api = Kubernetes()
    with serving(api, tmp_path) as kubeconfig:
        yield Cluster(tmp_path, kubeconfig, api)


def test_scaling_drains_and_undrains_nodes(cluster):
    cluster.scale_to(5)
    assert cluster.jobs_run == [] and cluster.drained() == []
    cluster.scale_to(3)
    assert cluster.jobs_run == ["drain"] and cluster.drained() == [3, 4]
    cluster.scale_to(3)
    assert cluster.jobs_run == [] and cluster.drained() == [3, 4], "other upgrades run no jobs"
    cluster.scale_to(4)
    assert cluster.jobs_run == ["undrain"] and cluster.drained() == [4]
    cluster.helm("rollback", "omma", "1")
    assert cluster.drained() == []
    cluster.helm("rollback", "omma", "2")
    assert cluster.drained() == [3, 4]


@pytest.mark.parametrize("desired", [5, 4, 3])
def test_an_interrupted_drain_is_undone_or_finished(cluster, desired):
    cluster.scale_to(5)
    cluster.interrupt_drains = True
    cluster.scale_to(3, fails=True)
    assert cluster.states()[4] == "draining"
    cluster.interrupt_drains = False
    cluster.scale_to(desired)
    assert cluster.drained() == list(range(desired, 5))


def test_the_drain_of_a_failed_upgrade_is_undone(cluster):
    cluster.scale_to(5)
    for desired in (3, 4):
        cluster.failing_updates = 1
        cluster.scale_to(desired, fails=True)
        assert cluster.drained() == [3, 4]
    cluster.scale_to(5)
    assert cluster.drained() == []


@pytest.mark.parametrize("fault", [{"interrupt_drains": True}, {"failing_updates": 1}], ids=str)
def test_automatic_rollbacks_undo_the_drain(cluster, fault):
    cluster.scale_to(5)
    vars(cluster).update(fault)
    cluster.scale_to(3, "--rollback-on-failure", "--timeout", "20s", fails=True)
    assert cluster.jobs_run == ["drain", "drain", "undrain", "replicate"] and cluster.drained() == []


def test_manually_drained_nodes_stay_drained(cluster):
    cluster.scale_to(5)
    cluster.drain_manually(1)
    cluster.interrupt_drains = True
    cluster.scale_to(3, fails=True)
    cluster.interrupt_drains = False
    cluster.scale_to(5)
    assert cluster.drained() == [1]
    cluster.drain_manually(4)
    cluster.scale_to(5)
    assert cluster.drained() == [1, 4]


def test_reject_also_stops_a_rollback_to_fewer_nodes(cluster):
    for shards in (3, 4):
        cluster.scale_to(shards, "--set", "shard.scaleDown=reject")
    cluster.helm("rollback", "omma", "1", fails=True)
    assert cluster.jobs_run == ["reject"] and cluster.drained() == []
    cluster.drain_manually(3)
    cluster.helm("rollback", "omma", "1")


def test_a_cluster_that_is_down_can_roll_back_unless_that_removes_pods(cluster):
    for shards in (3, 4, 4):
        cluster.scale_to(shards)
    cluster.is_down = True
    cluster.helm("rollback", "omma", "2")
    cluster.helm("rollback", "omma", "1", fails=True)


FIVE_REPLICAS = ("--set", "cluster.replication=5")


def test_the_replication_factor_follows_its_value_up_and_down(cluster):
    cluster.scale_to(3)
    cluster.scale_to(5, *FIVE_REPLICAS)
    assert cluster.factor.read_text() == "5"
    cluster.scale_to(5, *FIVE_REPLICAS)
    assert cluster.jobs_run == []
    cluster.scale_to(3)
    assert cluster.factor.read_text() == "3" and cluster.drained() == [3, 4]
    cluster.helm("rollback", "omma", "2")
    assert cluster.factor.read_text() == "5" and cluster.drained() == []
    cluster.helm("rollback", "omma", "1")
    assert cluster.factor.read_text() == "3" and cluster.drained() == [3, 4]


def test_more_pods_may_be_evicted_only_after_the_replication_factor_was_raised(cluster):
    two_evictions = ("--set", "shard.podDisruptionBudget.maxUnavailable=2")
    cluster.scale_to(5)
    assert "only 3 replicas" in cluster.scale_to(5, *FIVE_REPLICAS, *two_evictions, fails=True)
    cluster.scale_to(5, *FIVE_REPLICAS)
    cluster.scale_to(5, *FIVE_REPLICAS, *two_evictions)


def test_a_replication_factor_that_was_set_by_hand_stays(cluster):
    cluster.scale_to(7)
    cluster.factor.write_text("5")
    cluster.scale_to(6)
    cluster.helm("rollback", "omma", "1")
    assert cluster.factor.read_text() == "5"


def test_a_failed_change_of_the_replication_factor_is_repeated_or_undone(cluster):
    cluster.scale_to(5)
    cluster.is_down = True
    cluster.scale_to(5, *FIVE_REPLICAS, fails=True)
    cluster.is_down = False
    cluster.scale_to(5, *FIVE_REPLICAS)
    assert cluster.factor.read_text() == "5"

    cluster.interrupt_drains = True
    cluster.scale_to(3, fails=True)
    assert cluster.factor.read_text() == "3"
    cluster.interrupt_drains = False
    cluster.scale_to(5, *FIVE_REPLICAS)
    assert cluster.factor.read_text() == "5" and cluster.drained() == []


def test_larger_disks_need_a_new_statefulset(cluster):
    def resize(desired: str, **extra) -> str:
        return cluster.scale_to(3, "--set", f"shard.persistence.size={desired}", **extra)

    def current_size() -> str:
        [disk] = cluster.api.get("StatefulSet", "omma-shard", "apps/v1")["spec"]["volumeClaimTemplates"]
        return disk["spec"]["resources"]["requests"]["storage"]

    resize("20Gi")
    assert "cannot be made smaller" in resize("10Gi", fails=True)
    output = resize("2Ti", fails=True)
    assert "patch pvc data-omma-shard-0" in output and "delete statefulset omma-shard --cascade=orphan" in output
    assert current_size() == "20Gi" and cluster.jobs_run == []
    resize("20480Mi")
    stateful_set = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "omma-shard"}}
    del cluster.api.objects[object_path(stateful_set)]
    resize("2Ti")
    assert current_size() == "2Ti" and cluster.drained() == []
    resize("2Ti")
