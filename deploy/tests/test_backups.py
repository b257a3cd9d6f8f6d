"""Checks the scheduled backups and the toolbox."""

from conftest import CONNECTED, OFFLINE, egress_ports, env_of, one, pod_of, render


def backup_and_toolbox(values: dict) -> list[dict]:
    return [one(render(values), "CronJob", "omma-backup"), one(render(values), "Deployment", "omma-toolbox")]


def test_backups_go_to_their_place():
    for values, flags in ((CONNECTED, "--to s3://backups/omma --keep 7"), (OFFLINE, "--to /backups --keep 3")):
        [container] = pod_of(one(render(values), "CronJob", "omma-backup"))["spec"]["containers"]
        assert " ".join(container["command"]).endswith(f"omma backup --all {flags}")


def test_only_backups_and_the_toolbox_have_access_to_the_bucket():
    objects, allowed = render(CONNECTED), backup_and_toolbox(CONNECTED)
    assert one(objects, "ServiceAccount", "omma-backup")["metadata"]["annotations"] == {"role": "backups"}
    for thing in filter(pod_of, objects):
        spec = pod_of(thing)["spec"]
        assert (spec.get("serviceAccountName") == "omma-backup") == ("envFrom" in spec["containers"][0]) == (thing in allowed)
    for thing in allowed:
        assert env_of(thing)["AWS_ENDPOINT_URL_S3"] == "https://store:9000"
        assert egress_ports(objects, thing["metadata"]["name"]) == {9000}
    assert egress_ports(objects, "omma-cli") == egress_ports(render(OFFLINE), "omma-backup") == set()


def test_a_backup_runs_where_the_toolbox_has_mounted_its_volume():
    backup, toolbox = map(pod_of, backup_and_toolbox(OFFLINE))
    [term] = backup["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["labelSelector"]["matchLabels"] == toolbox["metadata"]["labels"]
    alone = one(render({"backup": OFFLINE["backup"]}), "CronJob", "omma-backup")
    assert "affinity" not in pod_of(alone)["spec"]
