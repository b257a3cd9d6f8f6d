"""Tests the scripts of the chart's hooks and tests, with simulated versions of curl and omma."""

import base64
import json
import os
import subprocess
import time

import pytest
from conftest import CHART, ROOT, is_hook, find_object, pod_template, render

# A fake curl that behaves like the API server, and stores Secrets in a folder.
FAKE_CURL = r"""#!/usr/bin/env python3
import json, os, pathlib, sys
args, folder = sys.argv[1:], pathlib.Path(os.environ["SECRETS"])
value = lambda flag: args[args.index(flag) + 1]
name, status, response = args[-1].rsplit("/", 1)[-1], 200, "{}"
assert args[-1].startswith("https://kubernetes.default.svc/api/v1/namespaces/search/secrets"), args[-1]
if os.environ.get("BROKEN"):
    status, response = 403, '{"message": "forbidden"}'
elif value("--request") == "GET":
    path = folder / name
    status, response = (200, path.read_text()) if path.exists() else (404, "{}")
else:
    secret = json.loads(pathlib.Path(value("--data-binary").removeprefix("@")).read_text())
    path = folder / secret["metadata"]["name"]
    status = 409 if path.exists() else 201
    if status == 201:
        path.write_text(json.dumps(secret))
pathlib.Path(value("--output")).write_text(response)
print(status, end="")
"""


FAKE_OMMA = r"""#!/bin/sh
[ "$*" = "--json keys new $4 --roles $6 --collections *" ] || exit 2
printf '{"key": "omma_%s_secret", "line": "%s sha256:abc %s *"}' "$4" "$4" "$6"
"""


class Hook:
    """Runs the credentials hook with the environment from the chart."""

    def __init__(self, folder, values=None):
        self.secrets = folder / "secrets"
        self.work = folder / "work"
        tools = folder / "bin"
        account = folder / "account"
        for path in (self.secrets, self.work, tools, account):
            path.mkdir(exist_ok=True)
        for name, script in (("curl", FAKE_CURL), ("omma", FAKE_OMMA)):
            (tools / name).write_text(script)
            (tools / name).chmod(0o755)
        (account / "token").write_text("token")
        objects = render(values)
        text = find_object(objects, "ConfigMap", "omma-credentials")["data"]["credentials.sh"]
        self.script = folder / "credentials.sh"
        self.script.write_text(text.replace("/var/run/secrets/kubernetes.io/serviceaccount", str(account)))
        job = pod_template(find_object(objects, "Job", "omma-credentials"))["spec"]["containers"][0]
        self.environment = {e["name"]: e["value"] for e in job["env"]}
        self.environment |= {"PATH": f"{tools}:{os.environ['PATH']}", "SECRETS": str(self.secrets), "WORK": str(self.work)}

    def run(self, **extra) -> subprocess.CompletedProcess:
        command = ["sh", str(self.script)]
        return subprocess.run(command, env=self.environment | extra, capture_output=True, text=True, timeout=300)

    def files(self, secret: str) -> dict[str, str]:
        data = json.loads((self.secrets / secret).read_text())["data"]
        return {name: base64.b64decode(value).decode() for name, value in data.items()}


def openssl(*arguments: str, text: str) -> str:
    result = subprocess.run(["openssl", *arguments], input=text, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture
def hook(tmp_path):
    return Hook(tmp_path, {"tls": {"extraNames": ["search.example.com"]}})


def test_generated_certificates_have_names_and_kinds(hook, tmp_path):
    result = hook.run()
    assert result.returncode == 0, result.stderr
    authority = hook.files("omma-tls-ca")["ca.crt"]
    (tmp_path / "ca.crt").write_text(authority)
    expected = {
        "public": {"DNS:omma.search.svc", "DNS:localhost", "DNS:search.example.com"},
        "coordinator": {"URI:omma://coordinator"},
        "shard": {"URI:omma://shard", "DNS:*.omma-shard-peers.search.svc", "DNS:omma-shard.search.svc"},
    }
    for part, names in expected.items():
        files = hook.files(f"omma-tls-{part}")
        assert files["ca.crt"] == authority and set(files) == {"ca.crt", "tls.crt", "tls.key"}
        openssl("verify", "-CAfile", str(tmp_path / "ca.crt"), "-purpose", "sslserver", text=files["tls.crt"])
        openssl("verify", "-CAfile", str(tmp_path / "ca.crt"), "-purpose", "sslclient", text=files["tls.crt"])
        output = openssl("x509", "-noout", "-ext", "subjectAltName", text=files["tls.crt"])
        actual = {name.strip() for name in output.splitlines()[1].split(",")}
        assert names <= actual, part
        assert ("omma://" in output) == (part != "public")
        assert openssl("pkey", "-pubout", text=files["tls.key"]) == openssl("x509", "-noout", "-pubkey", text=files["tls.crt"])
        assert files["tls.key"].startswith("-----BEGIN PRIVATE KEY-----"), "PKCS#8"


def test_the_secret_has_the_key_file_and_the_keys(hook):
    assert hook.run().returncode == 0
    assert hook.files("omma-api-keys") == {
        "keys": "admin sha256:abc read,write,admin *\nreader sha256:abc read *\nbackup sha256:abc backup *\n",
        "admin": "omma_admin_secret",
        "reader": "omma_reader_secret",
        "backup": "omma_backup_secret",
    }


def test_existing_secrets_are_kept(hook):
    assert hook.run().returncode == 0
    before = {path.name: path.read_text() for path in hook.secrets.iterdir()}
    result = hook.run()
    assert result.returncode == 0, result.stderr
    assert {path.name: path.read_text() for path in hook.secrets.iterdir()} == before


def test_the_same_authority_replaces_a_deleted_certificate(hook):
    assert hook.run().returncode == 0
    before = hook.files("omma-tls-shard")
    (hook.secrets / "omma-tls-shard").unlink()
    assert hook.run().returncode == 0
    after = hook.files("omma-tls-shard")
    assert after["ca.crt"] == before["ca.crt"] and after["tls.crt"] != before["tls.crt"]


def test_new_names_need_a_deleted_secret(hook, tmp_path):
    assert hook.run().returncode == 0
    upgrade_hook = Hook(tmp_path, {"tls": {"extraNames": ["photos.example.com"]}})

    def names() -> str:
        assert upgrade_hook.run().returncode == 0
        return openssl("x509", "-noout", "-ext", "subjectAltName", text=upgrade_hook.files("omma-tls-public")["tls.crt"])

    assert "search.example.com" in names(), "an existing certificate is kept, as values.yaml says"
    (upgrade_hook.secrets / "omma-tls-public").unlink()
    assert "photos.example.com" in names() and "search.example.com" not in names()


def test_no_api_keys_are_created_if_the_user_has_some(tmp_path):
    hook = Hook(tmp_path, {"auth": {"existingSecret": "mine"}})
    assert hook.run().returncode == 0
    created = {path.name for path in hook.secrets.iterdir()}
    assert created == {f"omma-tls-{part}" for part in ("ca", "public", "coordinator", "shard", "encoder")}


def test_errors_of_kubernetes_are_reported(hook):
    result = hook.run(BROKEN="yes")
    assert result.returncode != 0 and "403" in result.stderr and "forbidden" in result.stderr
    assert not list(hook.secrets.iterdir())


def test_the_hook_may_read_its_secrets(hook):
    hook.run()
    role = find_object(render(), "Role", "omma-credentials")
    readable = {name for rule in role["rules"] for name in rule.get("resourceNames", [])}
    assert {path.name for path in hook.secrets.iterdir()} <= readable


def scale(folder, nodes: list[dict], action: str, ordinals: range, fails: str = "", status: str = "", drain_state: str | None = None):
    """Runs scale.sh against a fake cluster with `nodes`, and returns its result and the pods that it changed.

    The action fails for the address `fails`. `status` is a shell command that replaces `omma status`. `drain_state`
    overrides the content of the state file for undraining.
    """
    response = folder / "status.json"
    log = folder / "log"
    response.write_text(json.dumps({"nodes": nodes}))
    log.write_text("")
    (folder / "omma").write_text(
        f'#!/bin/sh\ncase "$*" in *status*) {status or f"cat {response}"};; "cluster {action} "*) echo "$3" >> {log}; '
        f'[ "$3" != "{fails}" ];; *) exit 2;; esac\n'
    )
    (folder / "omma").chmod(0o755)
    environment = {"PATH": f"{folder}:{os.environ['PATH']}", "PODS": "omma-shard", "ACTION": action}
    environment |= {"BELOW": str(ordinals.stop), "WORK": str(folder)}
    if action == "drain":
        environment["FROM"] = str(ordinals.start)
    else:
        environment["STATE_FILE"] = str(folder / "from")
        (folder / "from").write_text(str(ordinals.start) if drain_state is None else drain_state)
    command = ["sh", str(CHART / "files" / "hooks" / "scale.sh")]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300)
    return result, [address.split(".")[0] for address in log.read_text().split()]


def node(ordinal: int, state: str = "active") -> dict:
    return {"address": f"omma-shard-{ordinal}.omma-shard-peers.search.svc:7701", "state": state}


def test_the_last_pods_are_drained_first(tmp_path):
    result, drained = scale(tmp_path, [node(n) for n in (0, 10, 2, 9, 1)], "drain", range(3, 1000000))
    assert result.returncode == 0, result.stderr
    assert drained == ["omma-shard-10", "omma-shard-9"]


def test_pods_that_stay_or_are_drained_are_skipped(tmp_path):
    result, drained = scale(tmp_path, [node(0), node(1), node(2), node(3, "drained")], "drain", range(3, 1000000))
    assert result.returncode == 0 and drained == []


@pytest.mark.parametrize(("exit_code", "expected"), [(4, ["omma-shard-3"]), (3, [])], ids=["degraded", "unavailable"])
def test_draining_needs_a_quorum_but_not_full_health(tmp_path, exit_code, expected):
    result, drained = scale(tmp_path, [node(3)], "drain", range(3, 4), status=f"cat {tmp_path}/status.json; exit {exit_code}")
    assert drained == expected and (result.returncode == 0) == bool(expected)


def test_a_failed_drain_stops_the_upgrade(tmp_path):
    result, drained = scale(tmp_path, [node(3), node(4)], "drain", range(3, 1000000), fails=node(4)["address"])
    assert result.returncode != 0
    assert len(drained) == 1, "the next one must not begin"


def test_any_other_error_stops_the_upgrade(tmp_path):
    fails = {
        "omma fails": "exit 3",
        "invalid JSON": "echo nothing",
        "a cluster of other pods": "echo '{\"nodes\": [{\"address\": \"10.0.0.1:7701\", \"state\": \"active\"}]}'",
        "no nodes": "echo '{\"nodes\": []}'",
    }
    for description, command in fails.items():
        result, drained = scale(tmp_path, [node(3)], "drain", range(3, 1000000), status=command)
        assert result.returncode != 0 and drained == [], description


def test_only_pods_drained_by_hooks_are_undrained(tmp_path):
    nodes = [node(0), node(1, "drained"), node(2), node(3, "drained"), node(4)]
    result, undrained = scale(tmp_path, nodes, "undrain", range(3, 5))
    assert result.returncode == 0, result.stderr
    assert undrained == ["omma-shard-3"], "omma-shard-1 was drained manually"


def test_interrupted_drains_are_undone(tmp_path):
    nodes = [node(0), node(1), node(2), node(3, "draining"), node(4, "drained"), node(4, "replaced")]
    result, undrained = scale(tmp_path, nodes, "undrain", range(3, 5))
    assert result.returncode == 0, result.stderr
    assert undrained == ["omma-shard-4", "omma-shard-3"]


def test_replaced_nodes_are_not_drained(tmp_path):
    result, drained = scale(tmp_path, [node(0), node(3, "replaced"), node(3)], "drain", range(3, 1000000))
    assert result.returncode == 0 and drained == ["omma-shard-3"]


def test_cluster_is_not_contacted_if_there_is_nothing_to_undrain(tmp_path):
    for ordinals in (range(5, 5), range(7, 5)):
        result, undrained = scale(tmp_path, [node(1, "drained")], "undrain", ordinals, status="exit 3")
        assert result.returncode == 0 and undrained == [], result.stderr
    result, _ = scale(tmp_path, [], "undrain", range(3, 5), status="exit 3")
    assert result.returncode != 0


def test_invalid_state_file_is_rejected(tmp_path):
    for drain_state in ("", "three", "-1"):
        result, undrained = scale(tmp_path, [node(3, "drained")], "undrain", range(3, 5), drain_state=drain_state)
        assert result.returncode != 0 and undrained == [] and "not an ordinal" in result.stderr, drain_state


def test_helm_shows_the_output_of_failed_hooks():
    for obj in (obj for obj in render() if is_hook(obj) and pod_template(obj)):
        assert "hook-failed" in obj["metadata"]["annotations"]["helm.sh/hook-output-log-policy"]
    assert "hook-succeeded" in find_object(render(), "Pod", "omma-test")["metadata"]["annotations"]["helm.sh/hook-output-log-policy"]


# A fake omma whose searches all succeed. It fails every third write, and loses the second image.
LOSSY_OMMA = r"""#!/usr/bin/env bash
case "$*" in
    *search*) ;;
    index*) id=$(basename "$2"/*); [[ ! $id =~ -[0-9]*[369]\. ]] ;;
    *get*) shift 4; jq -n --arg ids "$*" '{images: [$ids | split(" ")[] | select(endswith("-2.png") | not) | {id: .}]}' ;;
esac
"""


def test_load_generator_detects_a_lost_image(tmp_path):
    (tmp_path / "omma").write_text(LOSSY_OMMA)
    (tmp_path / "omma").chmod(0o755)
    (tmp_path / "a.png").touch()
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "LOAD_FOLDER": str(tmp_path / "watch"), "IMAGES": str(tmp_path)}
    script = ["sh", ROOT / "deploy" / "kind" / "load.sh"]
    subprocess.run([*script, "start", "7"], env=env, check=True)
    deadline = time.monotonic() + 30
    while len((tmp_path / "watch" / "acknowledged").read_text().split()) < 3 and time.monotonic() < deadline:
        time.sleep(0.1)
    result = subprocess.run([*script, "stop"], env=env, capture_output=True, text=True, check=True)
    searches, failed, acknowledged, failed_writes, lost = map(int, result.stdout.split())
    assert searches > 0 and failed == 0
    assert acknowledged >= 3 and failed_writes >= 1
    assert lost == 1
