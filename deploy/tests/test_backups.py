"""Checks the scheduled backups and the toolbox."""

from conftest import CONNECTED, OFFLINE, egress_ports, container_env, find_object, pod_template, render


def backup_and_toolbox(values: dict) -> list[dict]:
    return [find_object(render(values), "CronJob", "omma-backup"), find_object(render(values), "Deployment", "omma-toolbox")]


def test_backups_use_the_configured_destination():
    for values, flags in ((CONNECTED, "--to s3://backups/omma --keep 30"), (OFFLINE, "--to /backups --keep 3")):
        [container] = pod_template(find_object(render(values), "CronJob", "omma-backup"))["spec"]["containers"]
        assert " ".join(container["command"]).endswith(f"omma backup --all {flags}")


def test_only_backups_and_the_toolbox_have_access_to_the_bucket():
    objects = render(CONNECTED)
    allowed = backup_and_toolbox(CONNECTED)
    assert find_object(objects, "ServiceAccount", "omma-backup")["metadata"]["annotations"] == {"role": "backups"}
    for obj in filter(pod_template, objects):
        spec = pod_template(obj)["spec"]
        assert (spec.get("serviceAccountName") == "omma-backup") == ("envFrom" in spec["containers"][0]) == (obj in allowed)
    for obj in allowed:
        assert container_env(obj)["AWS_ENDPOINT_URL_S3"] == "https://store:9000"
        assert egress_ports(objects, obj["metadata"]["name"]) == {9000}
    assert egress_ports(objects, "omma-cli") == egress_ports(render(OFFLINE), "omma-backup") == set()


def test_a_backup_runs_where_the_toolbox_has_mounted_its_volume():
    backup, toolbox = map(pod_template, backup_and_toolbox(OFFLINE))
    [term] = backup["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["labelSelector"]["matchLabels"] == toolbox["metadata"]["labels"]
    without_toolbox = find_object(render({"backup": OFFLINE["backup"]}), "CronJob", "omma-backup")
    assert "affinity" not in pod_template(without_toolbox)["spec"]


def test_scheduled_backups_do_not_get_the_admin_key():
    for obj, key in zip(backup_and_toolbox(CONNECTED), ("backup", "admin"), strict=True):
        [container] = pod_template(obj)["spec"]["containers"]
        [variable] = [variable for variable in container["env"] if variable["name"] == "OMMA_API_KEY"]
        assert variable["valueFrom"]["secretKeyRef"]["key"] == key


def test_the_endpoint_is_set_for_the_provider_of_the_bucket():
    for scheme, endpoint, allow_http in (
        ("gs", "GOOGLE_BASE_URL", "GOOGLE_ALLOW_HTTP"),
        ("az", "AZURE_STORAGE_ENDPOINT", "AZURE_ALLOW_HTTP"),
    ):
        values = {"backup": {"schedule": "@daily", "bucket": f"{scheme}://backups", "endpoint": "http://store"}}
        env = container_env(find_object(render(values), "CronJob", "omma-backup"))
        assert (env[endpoint], env[allow_http]) == ("http://store", "true")
