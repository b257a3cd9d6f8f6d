"""Makes the reference of the command line from its help."""

import re
import textwrap

from pages import link, prose, table
from program import commands, help_of, subcommands

HEADING = re.compile(r"\n\n([A-Z][^\n]*):\n")
# An option or an argument, and the more deeply indented text below it.
OPTION = re.compile(r"^ {2,6}([-<\[].*)((?:\n {10}.*|\n$)*)", re.MULTILINE)


def options(text):
    # In a short help, the text is on the option's line.
    text = re.sub(r"(?m)^( {2,6}[-<\[].*?) {2,}", r"\1\n" + " " * 10, text)
    return [(name, about.strip()) for name, about in OPTION.findall(text)]


def definition(name, about):
    about = re.sub(r"\[env: (\w+)=?\]", r"Variable: `\1`.", about)
    about = re.sub(r"\[default: (.*?)\]", r"Default: `\1`.", about)
    return f"`{name}`\n: " + "\n".join(f"  {prose(line)}" for line in about.splitlines()).lstrip()


def describe(command, shared):
    head, *sections = HEADING.split(help_of(*command))
    about, _, usage = head.partition("Usage: ")
    yield f"{'###' if len(command) > 1 else '##'} {' '.join(['omma', *command])}"
    yield from map(prose, about.split("\n\n"))
    yield "```text\n" + "\n".join(line.strip() for line in usage.splitlines()) + "\n```"
    for heading, body in zip(sections[::2], sections[1::2]):
        if heading == "Commands":
            below = [(*command, name) for name in subcommands(*command)]
            rows = [[link(" ".join(["omma", *each])), prose(help_of(*each).splitlines()[0])] for each in below]
            yield table(["command", "purpose"], rows)
        elif OPTION.match(body):
            yield from (definition(*option) for option in options(body) if option not in shared and "--help" not in option[0])
        else:
            has_columns = re.search(r"\S  +\S", body)
            yield f"**{heading}**"
            yield f"```text\n{textwrap.dedent(body).rstrip()}\n```" if has_columns else prose(body)


def paragraphs():
    for command in commands():
        yield from describe(command, shared=options(help_of()) if command else [])
