"""Checks security and consistency rules that every object must satisfy, for all sets of values."""

import re

from conftest import is_hook, find_object, pod_template, render


def pods(objects):
    return [(obj["metadata"]["name"], pod_template(obj)) for obj in objects if pod_template(obj)]


def servers(objects):
    return [obj for obj in objects if pod_template(obj) and "omma.io/metrics" in pod_template(obj)["metadata"]["labels"]]


def containers(pod):
    return pod["spec"]["containers"] + pod["spec"].get("initContainers", [])


def test_pods_run_unprivileged(objects):
    for name, pod in pods(objects):
        spec = pod["spec"]
        security = spec["securityContext"]
        assert security["runAsNonRoot"] is True and security["runAsUser"] > 0, name
        assert security["seccompProfile"] == {"type": "RuntimeDefault"}, name
        assert not any(spec.get(k) for k in ("hostNetwork", "hostPID", "hostIPC", "shareProcessNamespace")), name
        assert spec["enableServiceLinks"] is False, name
        for container in containers(pod):
            security = container["securityContext"]
            assert security["readOnlyRootFilesystem"] is True, name
            assert security["allowPrivilegeEscalation"] is False, name
            assert security["capabilities"] == {"drop": ["ALL"]}, name
            assert not security.get("privileged"), name
        for volume in spec.get("volumes", []):
            assert "hostPath" not in volume, name
            if "emptyDir" in volume:
                assert volume["emptyDir"]["sizeLimit"], name


def test_pods_have_only_the_permissions_that_they_need(objects):
    expected = {
        "credentials": {"create secrets", "get secrets"},
        "rollout": {"get statefulsets", "get pods", "delete pods", "create pods/eviction"},
        "ready": {"get statefulsets", "patch statefulsets", "get pods"},
    }
    with_token = {name for name, pod in pods(objects) if pod["spec"]["automountServiceAccountToken"]}
    roles = [obj for obj in objects if obj["kind"] in ("Role", "ClusterRole")]
    assert with_token == {role["metadata"]["name"] for role in roles}
    for role in roles:
        component = role["metadata"]["labels"]["app.kubernetes.io/component"]
        granted = {f"{verb} {kind}" for rule in role["rules"] for verb in rule["verbs"] for kind in rule["resources"]}
        assert role["kind"] == "Role" and granted == expected[component]
        assert is_hook(role) == (component != "rollout"), "no lasting permission gives access to secrets"
        for rule in role["rules"]:
            # Kubernetes cannot restrict a creation by name.
            assert rule.get("resourceNames") or (rule["verbs"], rule["resources"]) == (["create"], ["secrets"])


def test_images_have_a_version(objects):
    for name, pod in pods(objects):
        for container in containers(pod):
            tag = re.fullmatch(r"(?:[^:]+/)?omma-[a-z-]+:([\w.-]+)", container["image"])
            assert tag and tag.group(1) not in ("latest", "main", "master"), f"{name}: {container['image']}"


def test_every_container_has_resources(objects):
    for name, pod in pods(objects):
        for container in containers(pod):
            resources = container["resources"]
            assert resources["requests"]["cpu"] and resources["requests"]["memory"], name
            assert resources["limits"]["memory"], name
            assert "cpu" not in resources["limits"], f"{name}: throttling costs latency"


def test_servers_have_three_probes(objects):
    for server in servers(objects):
        container = pod_template(server)["spec"]["containers"][0]
        paths = {kind: container[f"{kind}Probe"]["httpGet"]["path"] for kind in ("startup", "liveness", "readiness")}
        assert paths == {"startup": "/startupz", "liveness": "/livez", "readiness": "/readyz"}
        assert {p["name"] for p in container["ports"]} >= {"admin"}
        liveness = container["livenessProbe"]
        assert liveness["failureThreshold"] * liveness["periodSeconds"] >= 60, "a stalled disk must not kill a pod"


def test_pods_end_gracefully(objects):
    # Encoder nodes are not behind a Service, and may stop at any time.
    for server in (obj for obj in servers(objects) if not obj["metadata"]["name"].endswith("-encoder")):
        spec = pod_template(server)["spec"]
        wait = spec["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
        assert wait[0] == "sleep" and int(wait[1]) + 10 < spec["terminationGracePeriodSeconds"]


def test_selectors_find_their_pods(objects):
    labels = [pod["metadata"]["labels"] for _, pod in pods(objects)]

    def matching_pods(selector):
        return [pod for pod in labels if selector.items() <= pod.items()]

    for obj in objects:
        spec = obj.get("spec", {})
        if obj["kind"] in ("Deployment", "StatefulSet"):
            assert matching_pods(spec["selector"]["matchLabels"]) == [pod_template(obj)["metadata"]["labels"]]
        elif obj["kind"] == "Service":
            assert matching_pods(spec["selector"]), obj["metadata"]["name"]
        elif obj["kind"] == "PodDisruptionBudget":
            assert len(matching_pods(spec["selector"]["matchLabels"])) == 1
        elif obj["kind"] == "NetworkPolicy":
            assert matching_pods(spec["podSelector"]["matchLabels"]), obj["metadata"]["name"]


def test_referenced_objects_exist(objects):
    """Checks ConfigMaps, ServiceAccounts and volumes. Secrets are created outside the release."""
    configs = {obj["metadata"]["name"] for obj in objects if obj["kind"] == "ConfigMap"} | {"theirs"}
    accounts = {obj["metadata"]["name"] for obj in objects if obj["kind"] == "ServiceAccount"} | {None}
    for name, pod in pods(objects):
        spec = pod["spec"]
        used = {v["configMap"]["name"] for v in spec.get("volumes", []) if "configMap" in v}
        for container in containers(pod):
            keys = (e.get("valueFrom", {}).get("configMapKeyRef") for e in container.get("env", []))
            used |= {key["name"] for key in keys if key}
        mounted = {m["name"] for container in containers(pod) for m in container["volumeMounts"]}
        claims = {"data"} if name.endswith("-shard") else set()
        assert mounted == {v["name"] for v in spec.get("volumes", [])} | claims, name
        assert used <= configs, name
        assert spec.get("serviceAccountName") in accounts, name


def hook_events(obj: dict) -> set[str]:
    """The events at which a hook exists; empty for objects of the release."""
    return set(filter(None, obj["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(",")))


def weight(obj: dict) -> int:
    return int(obj["metadata"]["annotations"]["helm.sh/hook-weight"])


def is_active(policy: dict, pod_owner: dict) -> bool:
    """Returns whether a policy exists when a pod starts."""
    if not hook_events(policy):
        # Part of the release, which does not exist before the first install.
        return "pre-install" not in hook_events(pod_owner)
    return hook_events(pod_owner) <= hook_events(policy) and weight(policy) < weight(pod_owner)


def test_pods_reach_what_they_need_if_all_traffic_is_denied(objects):
    policies = [obj for obj in objects if obj["kind"] == "NetworkPolicy"]
    required_ports = dict.fromkeys(["coordinator", "shard", "read-replica", "encoder"], 7701)
    required_ports |= dict.fromkeys(["credentials", "rollout", "ready"], 6443)
    required_ports |= dict.fromkeys(["cli", "models", "backup", "toolbox"], 7700)
    for owner in (obj for obj in objects if pod_template(obj) and policies):
        labels = pod_template(owner)["metadata"]["labels"]
        pod_policies = [p for p in policies if p["spec"]["podSelector"]["matchLabels"].items() <= labels.items() and is_active(p, owner)]
        assert pod_policies, owner["metadata"]["name"]
        assert all(set(p["spec"]["policyTypes"]) == {"Ingress", "Egress"} for p in pod_policies)
        rules = [rule for p in pod_policies for rule in p["spec"]["egress"]]
        allowed_ports = {(port["protocol"], port["port"]) for rule in rules for port in rule["ports"]}
        component = labels["app.kubernetes.io/component"]
        # OpenShift's DNS pods listen on port 5353.
        dns = {(protocol, port) for protocol in ("UDP", "TCP") for port in (53, 5353)}
        assert allowed_ports >= dns | {("TCP", required_ports[component])}, owner["metadata"]["name"]
        # The other side must allow it, too, if it belongs to the chart.
        for peer_policy in (p for p in policies if required_ports[component] in (7700, 7701) and p["spec"].get("ingress")):
            for rule in peer_policy["spec"]["ingress"]:
                if {"protocol": "TCP", "port": required_ports[component]} in rule["ports"] and "from" in rule:
                    selectors = [f["podSelector"]["matchLabels"] for f in rule["from"] if f.keys() == {"podSelector"}]
                    assert any(s.items() <= labels.items() for s in selectors), owner["metadata"]["name"]


def test_only_servers_can_be_reached(objects):
    for policy in (obj for obj in objects if obj["kind"] == "NetworkPolicy"):
        if policy["spec"]["podSelector"]["matchLabels"]["app.kubernetes.io/component"] not in ("coordinator", "shard", "read-replica", "encoder"):
            assert "ingress" not in policy["spec"], policy["metadata"]["name"]


def test_peer_port_is_restricted_to_the_release():
    policy = find_object(render(), "NetworkPolicy", "omma-shard")["spec"]
    assert set(policy["policyTypes"]) == {"Ingress", "Egress"}
    [peer] = [rule for rule in policy["ingress"] if {"protocol": "TCP", "port": 7701} in rule["ports"]]
    components = [f["podSelector"]["matchLabels"]["app.kubernetes.io/component"] for f in peer["from"]]
    assert sorted(components) == ["coordinator", "shard"]
    assert all(f.keys() == {"podSelector"} for f in peer["from"]), "peers must be in the same namespace"
    assert all(f["podSelector"]["matchLabels"]["app.kubernetes.io/instance"] == "omma" for f in peer["from"])
    assert all("from" in rule and rule["from"] for rule in policy["ingress"]), "no rule may be open to all"


def test_one_shard_pod_at_a_time_may_be_evicted():
    assert find_object(render(), "PodDisruptionBudget", "omma-shard")["spec"]["maxUnavailable"] == 1
