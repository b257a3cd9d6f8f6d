"""Checks that deploy/kind/try fits the chart and spares existing namespaces, with simulated versions of kubectl and helm."""

import os
import subprocess

from conftest import ROOT, render

# Records its arguments, and prints the file named after the command and its first argument, such as kubectl-create. Fails
# without such a file.
TOOL = r"""#!/bin/sh
echo "${0##*/} $*" >> "$ANSWERS/asked"
for word in "$@"; do
    [ ! -e "$ANSWERS/${0##*/}-$word" ] || exec cat "$ANSWERS/${0##*/}-$word"
done
exit 1
"""


def tried(folder, answers: dict[str, str]) -> tuple[str, list[str]]:
    """The script's output and its requests to Kubernetes. Requests without an answer here fail."""
    for tool in ("kubectl", "helm"):
        (folder / tool).write_text(TOOL)
        (folder / tool).chmod(0o755)
    for question, answer in answers.items():
        (folder / question).write_text(answer)
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "ANSWERS": str(folder)}
    command = [str(ROOT / "deploy/kind/try"), "--context", "theirs"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode != 0
    return done.stdout + done.stderr, (folder / "asked").read_text().splitlines()


def test_nothing_is_done_in_a_namespace_that_it_could_not_create(tmp_path):
    said, asked = tried(tmp_path, {})
    assert "--namespace chooses another one" in said
    assert asked == ["kubectl --context theirs --namespace omma-try create namespace omma-try"]


def test_its_own_namespace_is_deleted_after_a_failure(tmp_path):
    _, asked = tried(tmp_path, {"kubectl-create": "", "kubectl-label": ""})
    assert any(" install omma " in line for line in asked) and not any(" test omma" in line for line in asked)
    assert "delete namespace omma-try" in asked[-1]


def test_the_chart_accepts_its_values(tmp_path, monkeypatch):
    _, asked = tried(tmp_path, {"kubectl-create": "", "kubectl-label": ""})
    [flags] = [line.partition(" install omma helm ")[2].split() for line in asked if " install omma " in line]
    monkeypatch.chdir(ROOT)
    assert render({}, *flags)
