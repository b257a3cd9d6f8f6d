"""Runs real Helm operations and the chart's rollout.sh against a simulated StatefulSet controller and kubelet.

Checks that no operation costs the quorum, and that corrected values repair a failed install.
"""

import hashlib
import json
import os
import pathlib
import subprocess

import pytest
from conftest import CHART, PLAINTEXT, find_object, pod_template, render
from fake_kubernetes import Kubernetes, object_path, serving

SET = "/apis/apps/v1/namespaces/search/statefulsets/omma-shard"
LONG_AGO = "2000-01-01T00:00:00Z"


def revision_of(template: dict) -> str:
    return hashlib.sha256(json.dumps(template, sort_keys=True).encode()).hexdigest()[:8]


def pod_revision(pod: dict) -> str:
    return pod["metadata"]["labels"]["controller-revision-hash"]


def image_of(pod: dict) -> str:
    return pod["spec"]["containers"][0]["image"].split(":")[0]


def is_ready(pod: dict | None) -> bool:
    return bool(pod) and pod["status"]["conditions"][0]["status"] == "True"


class Cluster:
    """A release whose pods change in rounds. The image and the storage class `nowhere` do not exist."""

    def __init__(self, folder: pathlib.Path, kubeconfig: str, api: Kubernetes):
        self.folder = folder
        self.kubeconfig = kubeconfig
        self.api = api
        self.machines = 3
        # Whether a pod crashes, and whether it runs without becoming ready, given its ordinal and its image.
        self.crashes = lambda ordinal, image: False
        self.hangs = lambda ordinal, image: False
        self.ready_since = LONG_AGO
        # Kubernetes 1.35.0 to 1.35.3 replace no pod while one is unavailable.
        self.has_max_unavailable = False
        self.formed = False
        self.fewest_ready = 3
        self.jobs_run: list[str] = []
        # Each loop of the script sleeps, so this ends it after one pass.
        (folder / "sleep").write_text("#!/bin/sh\nexit 1\n")
        (folder / "sleep").chmod(0o755)
        (folder / "token").write_text("token")
        api.on_change = self.on_change

    def on_change(self, obj: dict):
        if obj["kind"] == "StatefulSet" and SET in self.api.objects:
            if obj["spec"]["volumeClaimTemplates"] != self.api.objects[SET]["spec"]["volumeClaimTemplates"]:
                raise RuntimeError("volumeClaimTemplates is immutable")
        elif obj["kind"] == "Job":
            name = obj["metadata"]["name"].removeprefix("omma-")
            self.jobs_run.append(name)
            if name == "ready":
                self.settle()
            succeeded = self.has_quorum() if name in ("drain", "undrain", "replicate") else self.run(obj)
            obj["status"] = {"conditions": [{"type": "Complete" if succeeded else "Failed", "status": "True"}]}

    def run(self, owner: dict) -> bool:
        [container] = pod_template(owner)["spec"]["containers"]
        server = json.loads(pathlib.Path(self.kubeconfig).read_text())["clusters"][0]["cluster"]["server"]
        script = container["command"][-2].replace("https://kubernetes.default.svc", server)
        script = script.replace("/var/run/secrets/kubernetes.io/serviceaccount", str(self.folder))
        environment = {e["name"]: e["value"] for e in container["env"]}
        environment |= {"PATH": f"{self.folder}:{os.environ['PATH']}", "WORK": str(self.folder)}
        command = ["sh", "-c", script, "rollout.sh", *container["args"]]
        return subprocess.run(command, env=environment, timeout=60).returncode == 0

    def pod(self, ordinal: int) -> dict | None:
        return self.api.get("Pod", f"omma-shard-{ordinal}")

    def claim(self, ordinal: int) -> dict | None:
        return self.api.get("PersistentVolumeClaim", f"data-omma-shard-{ordinal}")

    def pods(self) -> list[dict | None]:
        return [self.pod(ordinal) for ordinal in range(self.api.objects[SET]["spec"]["replicas"])]

    def images(self) -> list[str]:
        return [image_of(pod) for pod in self.pods()]

    def has_quorum(self) -> bool:
        return sum(map(is_ready, self.pods())) >= 2

    def create(self, kind: str, name: str, labels: dict, spec: dict, **extra):
        obj = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}, "spec": spec, **extra}
        self.api.store(object_path(obj), obj)

    def create_pods(self):
        spec = self.api.objects[SET]["spec"]
        [claim] = spec["volumeClaimTemplates"]
        labels = {"controller-revision-hash": revision_of(spec["template"])}
        for ordinal in range(spec["replicas"]):
            name = f"omma-shard-{ordinal}"
            if not self.claim(ordinal):
                self.create("PersistentVolumeClaim", f"data-{name}", claim["metadata"]["labels"], dict(claim["spec"]))
            if not self.pod(ordinal):
                self.create("Pod", name, labels, spec["template"]["spec"], peer_count=spec["replicas"])

    def start_pods(self):
        running = []
        for ordinal, pod in enumerate(self.pods()):
            claim = self.claim(ordinal)["spec"]
            is_scheduled = ordinal < self.machines and claim.get("storageClassName") != "nowhere"
            if is_scheduled:
                claim.setdefault("volumeName", f"volume-{pod['metadata']['resourceVersion']}")
            running.append(is_scheduled and image_of(pod) != "nowhere" and not self.crashes(ordinal, image_of(pod)))

        self.formed |= all(pod["peer_count"] == sum(running) for pod in self.pods())
        for ordinal, pod in enumerate(self.pods()):
            ready = self.formed and running[ordinal] and not self.hangs(ordinal, image_of(pod))
            pod["status"] = {
                "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": self.ready_since}],
                "containerStatuses": [{"name": "shard", "state": {"running" if running[ordinal] else "waiting": {}}}],
            }

        stateful_set = self.api.objects[SET]
        stateful_set["status"]["readyReplicas"] = sum(map(is_ready, self.pods()))
        stateful_set["status"]["updateRevision"] = revision_of(stateful_set["spec"]["template"])

    def roll_like_kubernetes(self):
        stateful_set = self.api.objects[SET]
        if stateful_set["spec"]["updateStrategy"]["type"] == "OnDelete":
            return
        if self.has_max_unavailable and not all(map(is_ready, self.pods())):
            return
        for pod in reversed(self.pods()):
            if pod and pod_revision(pod) != stateful_set["status"]["updateRevision"]:
                del self.api.objects[object_path(pod)]
                return
            if not is_ready(pod):
                return

    def settle(self):
        """Runs rounds until no pod is replaced."""
        for _ in range(20):
            if SET not in self.api.objects:
                return
            self.create_pods()
            self.start_pods()
            self.roll_like_kubernetes()
            if rollout := self.api.get("Deployment", "omma-rollout", "apps/v1"):
                self.run(rollout)
            if self.formed:
                self.fewest_ready = min(self.fewest_ready, sum(map(is_ready, self.pods())))
            if all(self.pods()):
                return
        raise AssertionError("pods are replaced endlessly")

    def helm(self, *arguments: str) -> bool:
        """Returns whether Helm succeeded."""
        self.jobs_run.clear()
        command = [os.environ["HELM"], *arguments, "--kubeconfig", self.kubeconfig, "--namespace", "search"]
        home = {name: str(self.folder) for name in ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "HOME")}
        result = subprocess.run(command, env=os.environ | home, timeout=300)
        self.settle()
        return result.returncode == 0

    def upgrade(self, settings: str = "", *flags: str) -> bool:
        values = self.folder / "values.json"
        values.write_text(json.dumps(PLAINTEXT))
        flags += ("--install", "--disable-openapi-validation", "--values", str(values), "--set", settings)
        return self.helm("upgrade", "omma", str(CHART), *flags)

    def is_healthy(self) -> bool:
        """Returns whether all pods are ready, and `kubectl rollout status` can say so."""
        strategy = self.api.objects[SET]["spec"]["updateStrategy"]["type"]
        return strategy == "RollingUpdate" and all(map(is_ready, self.pods()))


@pytest.fixture
def empty(tmp_path):
    api = Kubernetes()
    with serving(api, tmp_path) as kubeconfig:
        yield Cluster(tmp_path, kubeconfig, api)


@pytest.fixture
def cluster(empty):
    assert empty.upgrade("image.shard=old") and empty.is_healthy()
    return empty


@pytest.mark.parametrize(
    "mistake",
    ["image.shard=nowhere", "shard.replicas=5", "shard.persistence.storageClass=nowhere,shard.persistence.size=9Ti"],
)
def test_corrected_values_repair_a_failed_install(empty, mistake):
    empty.upgrade(mistake)
    assert not empty.formed
    volumes = {n: empty.claim(n)["spec"]["volumeName"] for n in range(3) if "volumeName" in empty.claim(n)["spec"]}
    assert empty.upgrade() and empty.is_healthy()
    assert {n: empty.claim(n)["spec"]["volumeName"] for n in volumes} == volumes


def test_claims_without_a_volume_do_not_outlive_a_failed_install(empty):
    assert not empty.upgrade("shard.persistence.storageClass=nowhere")
    assert empty.helm("uninstall", "omma")
    assert empty.upgrade() and empty.is_healthy()


def test_a_cluster_that_is_down_is_not_mistaken_for_a_failed_install(empty):
    empty.machines = 5
    assert empty.upgrade("shard.replicas=5")
    empty.crashes = lambda ordinal, image: True
    empty.settle()
    assert not empty.upgrade("shard.replicas=3")
    assert empty.jobs_run == ["drain"] and len(empty.pods()) == 5


@pytest.mark.parametrize("mode", ["drain", "reject"])
def test_a_cluster_that_formed_after_its_install_failed_keeps_its_pods(empty, mode):
    empty.machines = 4
    assert not empty.upgrade(f"shard.scaleDown={mode},shard.replicas=5")
    empty.machines = 5
    empty.settle()
    assert empty.formed
    empty.crashes = lambda ordinal, image: True
    empty.settle()
    assert not empty.upgrade(f"shard.scaleDown={mode},shard.replicas=3")
    assert "reset" not in empty.jobs_run and len(empty.pods()) == 5


def test_a_failed_install_whose_pods_all_have_volumes_shrinks_when_told_to(empty):
    empty.machines = 5
    assert not empty.upgrade("shard.replicas=5,image.shard=nowhere")
    assert empty.upgrade("shard.replicas=3,shard.scaleDown=unsafe") and empty.is_healthy() and len(empty.pods()) == 3


def test_a_cluster_that_forms_during_the_repair_is_not_reset(empty):
    empty.machines = 2
    assert not empty.upgrade()
    empty.machines = 3
    empty.settle()
    # What Helm saw when it rendered the chart.
    empty.api.objects[SET]["status"]["readyReplicas"] = 0
    assert not empty.upgrade("shard.replicas=4")
    assert empty.jobs_run == ["reset"] and empty.fewest_ready == 3


@pytest.mark.parametrize("flags", [(), ("--no-hooks",)])
def test_an_upgrade_waits_for_a_pod_that_is_down(cluster, flags):
    cluster.crashes = lambda ordinal, image: ordinal == 0
    cluster.upgrade("image.shard=new", *flags)
    assert cluster.fewest_ready == 2 and cluster.images() == ["new", "old", "old"]
    cluster.crashes = lambda ordinal, image: False
    cluster.settle()
    assert cluster.fewest_ready == 2 and cluster.images() == ["new"] * 3


def test_a_rollback_waits_for_a_pod_that_is_down(cluster):
    assert cluster.upgrade("image.shard=new") and cluster.is_healthy()
    cluster.crashes = lambda ordinal, image: ordinal == 0
    assert not cluster.helm("rollback", "omma", "1")
    assert cluster.fewest_ready == 2 and cluster.images() == ["old", "new", "new"]


def test_a_rollout_pauses_if_a_pod_goes_down(cluster):
    cluster.crashes = lambda ordinal, image: ordinal == 0 and image_of(cluster.pod(2)) == "new"
    assert not cluster.upgrade("image.shard=new")
    assert cluster.fewest_ready == 2 and cluster.images() == ["new", "old", "new"]


def test_a_rollout_pauses_for_min_ready_seconds(cluster):
    cluster.ready_since = "2020-01-01T00:00:00Z"
    assert not cluster.upgrade("image.shard=new,shard.minReadySeconds=2000000000")
    assert cluster.images() == ["old"] * 3


@pytest.mark.parametrize(("broken", "fault"), [(2, "crashes"), (1, "crashes"), (1, "hangs")])
@pytest.mark.parametrize("image", ["old", "corrected"])
def test_a_broken_pod_is_replaced_first(cluster, broken, fault, image):
    cluster.has_max_unavailable = True
    setattr(cluster, fault, lambda ordinal, image: (ordinal, image) == (broken, "new"))
    cluster.upgrade("image.shard=new")
    assert cluster.helm("rollback", "omma") if image == "old" else cluster.upgrade("image.shard=corrected")
    assert cluster.is_healthy() and cluster.images() == [image] * 3 and cluster.fewest_ready == 2


def test_a_pod_that_may_still_vote_stays_while_another_is_down(cluster):
    cluster.hangs = lambda ordinal, image: ordinal == 0
    cluster.crashes = lambda ordinal, image: ordinal == 1
    assert not cluster.upgrade("image.shard=new")
    assert cluster.images() == ["old", "new", "old"]


def test_without_helm_kubernetes_replaces_the_pods():
    strategy = find_object(render(), "StatefulSet", "omma-shard")["spec"]["updateStrategy"]
    assert strategy == {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
