"""Generates the values in docs/reference/limits.md from the servers' `--help` and from common/src/limits.rs.

Run it with OMMA_BINARY set. The name of a limit and the effect of exceeding it are written by hand. The "Flag" cell of a
row selects what is generated:

- "`--max-k`": the default, the unit, and the servers that have the flag.
- "fixed <!-- MAX_FIELDS -->": the value of that constant, in the row's unit. `NAME.0` is the first item of a tuple.
- Anything else: nothing.

The script fails if a limit flag or a `MAX_` constant has no row, or if a row names one that does not exist.
"""

import re
import sys
from typing import NamedTuple

from pages import DOCS, ROOT
from program import help_text

PAGE = DOCS / "reference/limits.md"
SERVERS = {"coordinator": "coordinator", "shard": "shard node"}

OPTION = re.compile(r"^ +(--[\w-]+) <(\w+)>\n((?:(?: {10}.*)?\n)+)", re.MULTILINE)
# `--max-batch` is the batch size of an inference, and rejects nothing.
LIMIT_FLAG = re.compile(r"--(?!max-batch$)(max|min-free|ingest|idle|handshake|request|memory)-")
CONSTANT = re.compile(r"^pub const (MAX_\w+): [^=]+= \(?([^;)]+)\)?;", re.MULTILINE)

FLAG_UNITS = {"MIB": "MiB"}
BYTE_UNITS = {"GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10}


class Flag(NamedTuple):
    """A server flag. Its `default` is None if it has none, or computes it from other settings."""

    default: int | None
    unit: str
    servers: list[str]


def read_flags():
    """Returns the servers' flags that take a value, by name."""
    flags = {}
    for command, server in SERVERS.items():
        for name, value_name, description in OPTION.findall(help_text(command)):
            match = re.search(r"\[default: (\d+)\]", description)
            default = int(match[1]) if match else None
            unit = FLAG_UNITS.get(value_name, value_name.lower())

            flag = flags.setdefault(name, Flag(default, unit, []))
            if flag.default != default:
                sys.exit(f"{name} has a different default on each server, so one row cannot describe it")
            flag.servers.append(server)
    return flags


def evaluate(expression):
    """Evaluates a Rust integer literal, or a shift such as `64 << 10`."""
    value, _, shift = expression.partition("<<")
    return int(value) << int(shift or 0)


def read_constants():
    """Returns the values of the `MAX_` constants, by name."""
    constants = {}
    for name, expression in CONSTANT.findall((ROOT / "common/src/limits.rs").read_text()):
        items = expression.split(",")
        for index, item in enumerate(items):
            key = f"{name}.{index}" if len(items) > 1 else name
            constants[key] = evaluate(item)
    return constants


def flag_default_constants():
    """Returns the names of the constants from which the coordinator's flags take their defaults."""
    files = [ROOT / "coordinator/src/config.rs", *(ROOT / "coordinator/src/config").glob("*.rs")]
    return {name for file in files for name in re.findall(r"\bMAX_\w+", file.read_text())}


def format_default(flag):
    """Formats a flag's default. A large number of bytes is also given in a larger unit."""
    if flag.unit == "bytes":
        for unit, size in BYTE_UNITS.items():
            if flag.default >= size:
                return f"{flag.default:,} ({flag.default / size:g} {unit})"
    return f"{flag.default:,}"


def render_page():
    """Returns the page with current values."""
    flags = read_flags()
    constants = read_constants()
    missing = set(filter(LIMIT_FLAG.match, flags)) | (set(constants) - flag_default_constants())

    lines = []
    for line in PAGE.read_text().splitlines():
        cells = line.removeprefix("| ").removesuffix(" |").split(" | ")
        source = re.match(r"`(--[\w-]+)`|fixed <!-- (\S+) -->", cells[3]) if len(cells) == 5 else None
        if not source:
            lines.append(line)
            continue

        limit, default, unit, setting, effect = cells
        name = source[1] or source[2]
        if name in flags:
            flag = flags[name]
            unit = flag.unit
            setting = f"`{name}` ({', '.join(flag.servers)})"
            if flag.default is not None:
                default = format_default(flag)
        elif name in constants:
            default = f"{constants[name] / BYTE_UNITS.get(unit, 1):,.10g}"
        else:
            sys.exit(f"{name} does not exist: correct or remove its row in {PAGE}")
        missing.discard(name)
        lines.append(f"| {limit} | {default} | {unit} | {setting} | {effect} |")

    if missing:
        sys.exit(f"add rows to {PAGE} for {', '.join(sorted(missing))}")
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    PAGE.write_text(render_page())
