"""Checks with a fake kubectl and Helm that deploy/kind/try matches the chart and never touches existing namespaces."""

import os
import subprocess

from conftest import ROOT, render

# Records its arguments, and prints the file named after the command and its first argument, such as kubectl-create. Fails
# without such a file.
FAKE_TOOL = r"""#!/bin/sh
echo "${0##*/} $*" >> "$RESPONSES/commands"
for word in "$@"; do
    [ ! -e "$RESPONSES/${0##*/}-$word" ] || exec cat "$RESPONSES/${0##*/}-$word"
done
exit 1
"""


def run_script(folder, responses: dict[str, str]) -> tuple[str, list[str]]:
    """Runs the script, and returns its output and the commands that it ran. Commands without a response fail."""
    for tool in ("kubectl", "helm"):
        (folder / tool).write_text(FAKE_TOOL)
        (folder / tool).chmod(0o755)
    for name, response in responses.items():
        (folder / name).write_text(response)
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "RESPONSES": str(folder)}
    command = [str(ROOT / "deploy/kind/try"), "--context", "theirs"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
    assert result.returncode != 0
    return result.stdout + result.stderr, (folder / "commands").read_text().splitlines()


def test_nothing_is_done_in_a_namespace_that_it_could_not_create(tmp_path):
    output, commands = run_script(tmp_path, {})
    assert "--namespace chooses another one" in output
    assert commands == ["kubectl --context theirs --namespace omma-try create namespace omma-try"]


def test_its_own_namespace_is_deleted_after_a_failure(tmp_path):
    _, commands = run_script(tmp_path, {"kubectl-create": "", "kubectl-label": ""})
    assert any(" install omma " in line for line in commands) and not any(" test omma" in line for line in commands)
    assert "delete namespace omma-try" in commands[-1]


def test_the_chart_accepts_its_values(tmp_path, monkeypatch):
    _, commands = run_script(tmp_path, {"kubectl-create": "", "kubectl-label": ""})
    [flags] = [line.partition(" install omma helm ")[2].split() for line in commands if " install omma " in line]
    monkeypatch.chdir(ROOT)
    assert render({}, *flags)
