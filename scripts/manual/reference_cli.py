"""Generates the CLI reference from the output of `--help`."""

import re
import textwrap

from pages import link, prose, table
from program import command_names, commands, help_text, is_python_command, summary

HEADING = re.compile(r"\n\n([A-Z][^\n]*):\n")
# An option or an argument, and the more deeply indented text below it.
OPTION = re.compile(r"^ {2,6}([-<\[].*)((?:\n {10}.*|\n$)*)", re.MULTILINE)


def parse_options(text):
    # In short help, the description is on the same line as the option. Move it to an indented line of its own, as in
    # long help, so that OPTION matches both formats.
    text = re.sub(r"(?m)^( {2,6}[-<\[].*?) {2,}", r"\1\n" + " " * 10, text)
    return [(name, description.strip()) for name, description in OPTION.findall(text)]


def definition(name, description):
    description = re.sub(r"\[env: (\w+)=?\]", r"Variable: `\1`.", description)
    description = re.sub(r"\[default: (.*?)\]", r"Default: `\1`.", description)
    return f"`{name}`\n: " + "\n".join(f"  {prose(line)}" for line in description.splitlines()).lstrip()


def describe(command, global_options):
    # `sections` alternates between a heading and the text below it.
    head, *sections = HEADING.split(help_text(*command))
    description, _, usage = head.partition("Usage: ")
    yield f"{'###' if len(command) > 1 else '##'} {' '.join(['omma', *command])}"
    if is_python_command(*command):
        yield f"```text\n{help_text(*command)}```"
        return
    yield from map(prose, description.split("\n\n"))
    yield "```text\n" + "\n".join(line.strip() for line in usage.splitlines()) + "\n```"
    for heading, body in zip(sections[::2], sections[1::2]):
        if heading.lower().endswith("commands"):
            yield f"**{heading}**"
            children = [(*command, name) for name in command_names(body)]
            rows = [[link(" ".join(["omma", *child])), prose(summary(*child))] for child in children]
            yield table(["command", "purpose"], rows)
        elif OPTION.match(body):
            yield from (definition(*option) for option in parse_options(body) if option not in global_options and "--help" not in option[0])
        else:
            has_columns = re.search(r"\S  +\S", body)
            yield f"**{heading}**"
            yield f"```text\n{textwrap.dedent(body).rstrip()}\n```" if has_columns else prose(body)


def paragraphs():
    for command in commands():
        yield from describe(command, global_options=parse_options(help_text()) if command else [])
