"""Checks the pool of read replicas."""

import fnmatch

import pytest
from conftest import GPU, READ_POOL, RenderError, container_env, find_object, pod_template, render


def pool(objects):
    return find_object(objects, "StatefulSet", "omma-read")


def selects(selector, obj):
    return selector.items() <= pod_template(obj)["metadata"]["labels"].items()


def test_a_read_replica_is_a_shard_node_without_a_vote_a_gpu_or_a_lasting_disk():
    own = {"enabled": True, "replicas": 4, "persistence": {"size": "1Ti"}, "resources": {"limits": {"memory": "16Gi"}}}
    objects = render({"readReplicas": own, "shard": GPU["shard"] | {"nodeSelector": {"a": "b"}}})
    environment = container_env(pool(objects))
    assert environment["OMMA_READ_REPLICA"] == "true" and environment["OMMA_MEMORY_LIMIT_MIB"] == "8192"
    assert not {"OMMA_REPLICATION", "OMMA_GROUPS"} & environment.keys()

    spec = pod_template(pool(objects))["spec"]
    assert pool(objects)["spec"]["replicas"] == 4 and "nodeSelector" not in spec and "nvidia" not in str(spec)
    [data] = [volume for volume in spec["volumes"] if volume["name"] == "data"]
    assert data["ephemeral"]["volumeClaimTemplate"]["spec"]["resources"]["requests"]["storage"] == "1Ti"


def test_the_pool_does_not_restart_the_shard_pods():
    assert find_object(render(READ_POOL), "StatefulSet", "omma-shard") == find_object(render(), "StatefulSet", "omma-shard")


def test_read_replicas_have_names_that_the_certificate_covers():
    objects = render(READ_POOL | {"tls": {"source": "certManager"}})
    service = find_object(objects, "Service", pool(objects)["spec"]["serviceName"])
    for name in ("omma-read", "omma-shard"):
        assert selects(service["spec"]["selector"], find_object(objects, "StatefulSet", name))

    host = container_env(pool(objects))["OMMA_ADVERTISE"].replace("$(POD_NAME)", "omma-read-0").split(":")[0]
    names = find_object(objects, "Certificate", "omma-shard")["spec"]["dnsNames"]
    assert any(fnmatch.fnmatch(host, name) for name in names)


@pytest.mark.parametrize(
    ("source", "target"),
    [("omma-coordinator", "omma-read"), ("omma-shard", "omma-read"), ("omma-read", "omma-shard"), ("omma-read", "omma-read")],
)
def test_the_network_policies_let_the_servers_reach_each_other(source, target):
    objects = render(READ_POOL)
    workloads = {obj["metadata"]["name"]: obj for obj in objects if obj["kind"] in ("Deployment", "StatefulSet")}

    def allows(policy, direction, side, peer):
        rules = find_object(objects, "NetworkPolicy", policy)["spec"][direction]
        peers = [entry for rule in rules if rule["ports"][0]["port"] == 7701 for entry in rule[side]]
        return any(selects(entry["podSelector"]["matchLabels"], workloads[peer]) for entry in peers)

    assert allows(source, "egress", "to", target) and allows(target, "ingress", "from", source)


def test_the_autoscaler_owns_the_number_of_pods():
    objects = render(READ_POOL)
    target = find_object(objects, "HorizontalPodAutoscaler", "omma-read")["spec"]["scaleTargetRef"]
    assert "replicas" not in find_object(objects, target["kind"], target["name"])["spec"], "an upgrade would reset it"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"autoscaling": {"enabled": True, "minReplicas": 9}}, "readReplicas.autoscaling.minReplicas"),
        ({"resources": {"limits": {"memory": "512Mi"}}}, "readReplicas.resources.limits.memory"),
    ],
)
def test_impossible_values_are_rejected(values, message):
    with pytest.raises(RenderError, match=message):
        render({"readReplicas": {"enabled": True} | values})


def test_a_new_replication_factor_restarts_no_pod():
    pods = [
        pod_template(find_object(render({"cluster": {"replication": factor}}), "StatefulSet", "omma-shard")) for factor in (1, 3)
    ]
    assert pods[0] == pods[1]
