"""Generates the CLI reference from the output of `--help`."""

import re
import textwrap
from collections.abc import Iterator

from pages import link, prose, table
from program import command_names, commands, help_text, is_python_command, summary

HEADING = re.compile(r"\n\n([A-Z][^\n]*):\n")
# An option or an argument, and the more deeply indented text below it.
OPTION = re.compile(r"^ {2,6}([-<\[].*)((?:\n {10}.*|\n$)*)", re.MULTILINE)


def parse_options(text: str) -> list[tuple[str, str]]:
    # In short help, the description is on the same line as the option. Move it to an indented line of its own, as in
    # long help, so that OPTION matches both formats.
    text = re.sub(r"(?m)^( {2,6}[-<\[].*?) {2,}", r"\1\n" + " " * 10, text)
    return [(name, description.strip()) for name, description in OPTION.findall(text)]


def definition(name: str, description: str) -> str:
    # The help omits the period of a last sentence.
    description = re.sub(r"(?m)(?<=[^.:\]\s])(?=\s*\Z|\s+\[(?:env|default):|\n\s*\n)", ".", description)
    description = re.sub(r"\[env: (\w+)=?\]", r"Variable: `\1`.", description)
    description = re.sub(r"\[default: (.*?)\]", r"Default: `\1`.", description)
    return f"- `{name}`: {prose(description)}".removesuffix(": ")


def describe_python_command(command: tuple[str, ...]) -> Iterator[str]:
    """Formats argparse's help in the same way with every version of Python."""
    usage, _, text = help_text(*command).removeprefix("usage: ").partition("\n\n")
    # Before Python 3.13, an option with a short form repeats its value: `-c NAME, --collection NAME`.
    text = re.sub(r"(?m)^(  -\w) \S+, ", r"\1, ", text)
    # A description follows its argument on the same line, or far indented on the next.
    entries = re.findall(r"(?m)^ {2,4}(\S+(?: \S+)*)(?: {2,}|\n {10,})(\S.*)", text)
    yield from (prose(paragraph) for paragraph in text.split("\n\n") if "\n  " not in paragraph)
    yield f"```text\n{' '.join(usage.split())}\n```"
    yield "\n".join(definition(name, description) for name, description in entries if "--help" not in name)


def describe(command: tuple[str, ...], global_options: list[tuple[str, str]]) -> Iterator[str]:
    # `sections` alternates between a heading and the text below it.
    head, *sections = HEADING.split(help_text(*command))
    description, _, usage = head.partition("Usage: ")
    yield f"{'###' if len(command) > 1 else '##'} {' '.join(['omma', *command])}"
    if is_python_command(*command):
        yield from describe_python_command(command)
        return
    yield from map(prose, description.split("\n\n"))
    yield "```text\n" + "\n".join(line.strip() for line in usage.splitlines()) + "\n```"
    for heading, body in zip(sections[::2], sections[1::2], strict=True):
        if heading.lower().endswith("commands"):
            yield f"**{heading}**"
            children = [(*command, name) for name in command_names(body)]
            rows = [[link(" ".join(["omma", *child])), prose(summary(*child))] for child in children]
            yield table(["command", "purpose"], rows)
        elif OPTION.match(body):
            options = [
                option for option in parse_options(body) if option not in global_options and "--help" not in option[0]
            ]
            yield "\n".join(definition(*option) for option in options)
        else:
            has_columns = re.search(r"\S  +\S", body)
            yield f"**{heading}**"
            yield f"```text\n{textwrap.dedent(body).rstrip()}\n```" if has_columns else prose(body)


def paragraphs() -> Iterator[str]:
    for command in commands():
        yield from describe(command, global_options=parse_options(help_text()) if command else [])
