"""Checks the manual's text against the CLI and the repository, including commands that no test can run."""

import json
import re
import tomllib
from pathlib import Path

import pytest

from generated import FILES
from pages import BLOCK, DOCS, ROOT, SUMMARY, blocks, chapters
from program import help_text, subcommands

FLAG = re.compile(r"(?<![\w-])--?[a-z][\w-]*")
# Matches `omma` at the start of a command, and its arguments. Elsewhere, the word may be a Helm release name.
OMMA = re.compile(r"(?:^|[(|;&]|bin/|release/| -- )\s*(?:\w+=\S+ )*(?:omma|cargo run -p omma-cli --) ([^|;&)]*)")
each_page = pytest.mark.parametrize(
    "page", [ROOT / "README.md", *chapters()], ids=lambda page: str(page.relative_to(ROOT))
)


def code_lines(page: Path) -> list[str]:
    """Returns the lines of all `sh` blocks and inline code spans, without quoted strings and comments."""
    lines = [
        line for block in blocks(page) if block.language == "sh" for line in block.code.replace("\\\n", "").splitlines()
    ]
    lines += [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", BLOCK.sub("", page.read_text()))]
    return [re.sub(r""""[^"]*"|'[^']*'| #.*""", "", line) for line in lines]


def unknown_flags(arguments: str) -> list[str]:
    """Returns the flags that the command does not accept. Raises an error if the command itself is unknown."""
    command: list[str] = []
    words = arguments.split()
    while words and subcommands(*command) and re.fullmatch(r"[a-z][a-z-]*", words[0]):
        command.append(words.pop(0))
    known = FLAG.findall(" ".join(re.findall(r"^ {2,6}((?:-\w, )?-[\w-]+)", help_text(*command), re.MULTILINE)))
    # One dash followed by several letters is not a flag but a value, such as the descending sort key `-taken`.
    return [flag for flag in FLAG.findall(arguments) if flag not in known and (flag.startswith("--") or len(flag) == 2)]


@each_page
def test_omma_has_the_commands_and_flags(page: Path) -> None:
    for line in code_lines(page):
        for arguments in OMMA.findall(line):
            assert not unknown_flags(arguments), line


@each_page
def test_the_chart_has_the_values(page: Path) -> None:
    # Every Helm value that the page sets must exist in the chart's schema.
    values = json.loads((ROOT / "helm/values.schema.json").read_text())
    # Only Helm's --set flag is checked. Skip `omma` commands, because `omma update` has a flag of the same name.
    lines = [line for line in code_lines(page) if not line.startswith("omma ")]
    for key in re.findall(r"--set(?:-\w+)? ([\w.]+)", "\n".join(lines)):
        schema = values
        for name in key.split("."):
            if schema.get("additionalProperties") is False:
                assert name in schema["properties"], key
            schema = schema.get("properties", {}).get(name, {})


@each_page
def test_the_repository_has_the_files(page: Path) -> None:
    # Every repository path that the page mentions must exist.
    folders = r"\.ci|cli|client|common|coordinator|deploy|docs|helm|integration-tests|proto|scripts|shard"
    paths = re.findall(rf"(?<!\S)(?:{folders})/[a-z0-9_.@/-]+", "\n".join(code_lines(page)))
    assert not [path for path in paths if not (ROOT / path).exists()]


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.name)
def test_the_generated_file_is_current(file: Path) -> None:
    # Compare lists of lines, because pytest takes minutes to show the difference of two long strings.
    assert file.read_text().splitlines() == FILES[file]().splitlines(), "run scripts/manual/generate"


@pytest.mark.parametrize("language", ["go", "ts"])
def test_first_client_example_is_short(language: str) -> None:
    [program] = [block.code for block in blocks(DOCS / "clients/go-and-typescript.md") if block.language == language]
    assert len(program.splitlines()) <= 30


def test_result_page_is_one_short_request() -> None:
    [program] = [
        block.code for block in blocks(DOCS / "guides/product-search.md") if block.directive == "save search.mts"
    ]
    assert len(program.splitlines()) <= 30
    assert program.count("await") == 1


def test_the_code_map_has_the_dependency_rules() -> None:
    rules = tomllib.loads((ROOT / "scripts/layers/rules.toml").read_text())["may_use"]
    # The map describes the tests' crates and the servers' executables in prose.
    expected = {name: set(used) for name, used in rules.items() if not re.search(r"test|features|-bin$", name)}

    def crates(cell: str) -> set[str]:
        return {f"omma-{name}" for name in re.findall(r"[a-z-]+", cell)}

    rows = re.findall(r"(?m)^\| `[^|]+\|([a-z, -]+)\|[^|\n]+\|([a-z, -]+)\|$", (ROOT / "ARCHITECTURE.md").read_text())
    assert {name: crates(used) for names, used in rows for name in crates(names)} == expected


def test_every_page_is_in_the_summary() -> None:
    assert not set(DOCS.rglob("*.md")) - {SUMMARY, *chapters()}
