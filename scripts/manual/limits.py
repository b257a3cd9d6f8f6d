"""Generates the values in docs/reference/limits.md from the servers' `--help` and from Rust constants.

The name of a limit and the effect of exceeding it are written by hand. The "Flag" cell of a row selects
what is generated:

- "`--max-k`": the default, the unit, and the servers that have the flag.
- "fixed <!-- NAME -->": the number at the start of the "Default" cell, converted to the row's unit. The constant is a
  count, a number of bytes or seconds, or a `Duration`. It is in common/src/limits.rs, or else in only one file.
- "fixed <!-- file.rs: NAME -->": the same for a name that several files use, with the end of the file's path.

The script fails if a limit flag or a `MAX_` constant of common/src/limits.rs has no row, or if a row does not name an
existing flag or constant.
"""

import ast
import functools
import operator
import re
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from pages import DOCS, ROOT, rust_sources
from program import help_text

PAGE = DOCS / "reference/limits.md"
SHARED_LIMITS = "common/src/limits.rs"
SERVERS = {"coordinator": "coordinator", "shard": "shard node"}

# Matches one option in `--help`, and captures its flag, the name of its value, and its indented description.
OPTION = re.compile(r"^ +(--[\w-]+) <(\w+)>\n((?:(?: {10}.*)?\n)+)", re.MULTILINE)
# Matches the flags that set a limit. `--max-batch` is excluded: it only sets the batch size for inference.
LIMIT_FLAG = re.compile(r"--(?!max-batch$)(max|min-free|ingest|idle|handshake|request|memory)-")
CONSTANT = re.compile(r"^ *(?:pub(?:\(.+\))? )?const (\w+): \w+ =\s+([^;]+);", re.MULTILINE)
FLAG_CELL = re.compile(r"`(--[\w-]+)`")
CONSTANT_CELL = re.compile(r"fixed <!-- (?:(\S+\.rs): )?(\w+) -->")
LEADING_NUMBER = re.compile(r"^(?:\d+(?:[,.]\d+)*)?")

FLAG_UNITS = {"KIB": "KiB", "MIB": "MiB"}
BYTE_UNITS = {"GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10}
TIME_UNITS = {"minute": 60, "minutes": 60, "hour": 3600, "hours": 3600, "day": 86400, "days": 86400}
DURATION_SECONDS = {"from_millis": 0.001, "from_secs": 1, "from_mins": 60, "from_hours": 3600}
OPERATORS: dict[type[ast.operator], Callable[[Any, Any], float]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.floordiv,
    ast.LShift: operator.lshift,
}


class Flag(NamedTuple):
    """A server flag. Its `default` is None if it has none, or computes it from other settings."""

    default: int | None
    unit: str
    servers: list[str]


def read_flags() -> dict[str, Flag]:
    """Returns the servers' flags that take a value, by name."""
    flags: dict[str, Flag] = {}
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


@functools.cache
def read_constants(path: str) -> dict[str, str]:
    """Returns the expressions of the constants in a Rust file, by name."""
    return dict(CONSTANT.findall(rust_sources()[path]))


def find_constant(name: str, path_end: str = "") -> str:
    """Returns the path of the file that defines a constant."""
    if not path_end and name in read_constants(SHARED_LIMITS):
        return SHARED_LIMITS
    paths = [
        path
        for path in rust_sources()
        if f"/{path}".endswith(path_end and f"/{path_end}") and name in read_constants(path)
    ]
    if len(paths) != 1:
        sys.exit(f"exactly one file must define {name}, not {paths}: correct or remove its row in {PAGE}")
    return paths[0]


def evaluate_constant(path: str, name: str) -> float:
    """Returns a constant's value, in seconds for a `Duration`. It may use other constants."""
    constants = read_constants(path)
    unsupported = f"cannot evaluate {name} in {path}: {constants[name]}"

    def evaluate(node: ast.expr) -> float:
        match node:
            case ast.Constant(int(value)):
                return value
            case ast.Name(other):
                return evaluate_constant(path if other in constants else find_constant(other), other)
            case ast.BinOp(left, operation, right) if type(operation) in OPERATORS:
                return OPERATORS[type(operation)](evaluate(left), evaluate(right))
            case ast.Call(ast.Name(constructor), [argument]) if constructor in DURATION_SECONDS:
                return evaluate(argument) * DURATION_SECONDS[constructor]
        sys.exit(unsupported)

    # Integer arithmetic has the same syntax and precedence in Rust and Python.
    try:
        expression = ast.parse(constants[name].replace("Duration::", ""), mode="eval")
    except SyntaxError:
        sys.exit(unsupported)
    return evaluate(expression.body)


def flag_default_constants() -> set[str]:
    """Returns the names of the constants from which the coordinator's flags take their defaults."""
    files = [ROOT / "coordinator/validate/src/limits.rs", *(ROOT / "coordinator/validate/src/limits").glob("*.rs")]
    return {name for file in files for name in re.findall(r"\bMAX_\w+", file.read_text())}


def format_default(default: int, flag_unit: str) -> str:
    """Formats a flag's default. A large number of bytes is also given in a larger unit."""
    if flag_unit == "bytes":
        for unit, size in BYTE_UNITS.items():
            if default >= size:
                return f"{default:,} ({default / size:g} {unit})"
    return f"{default:,}"


def render_page() -> str:
    """Returns the page with current values."""
    flags = read_flags()
    constants = {name for name in read_constants(SHARED_LIMITS) if name.startswith("MAX_")}
    # The limits whose row has not been seen yet. A constant that is a flag's default is covered by that flag's row.
    missing = set(filter(LIMIT_FLAG.match, flags)) | (constants - flag_default_constants())

    lines = []
    for line in PAGE.read_text().splitlines():
        cells = line.removeprefix("| ").removesuffix(" |").split(" | ")
        # Copy prose and table headers unchanged. Each row of a limit has five cells.
        if len(cells) != 5 or cells[3] == "Flag":
            lines.append(line)
            continue

        limit, default, unit, setting, effect = cells
        if source := FLAG_CELL.match(setting):
            name = source[1]
            if name not in flags:
                sys.exit(f"{name} does not exist: correct or remove its row in {PAGE}")
            missing.discard(name)

            flag = flags[name]
            unit = flag.unit
            setting = f"`{name}` ({', '.join(flag.servers)})"
            if flag.default is not None:
                default = format_default(flag.default, flag.unit)
        elif source := CONSTANT_CELL.fullmatch(setting):
            path_end, name = source.groups(default="")
            path = find_constant(name, path_end)
            if path == SHARED_LIMITS:
                missing.discard(name)

            value = evaluate_constant(path, name)
            unit_size = (BYTE_UNITS | TIME_UNITS).get(unit, 1)
            # Format whole numbers as integers, because a float would round those above 2^53.
            number = f"{value / unit_size:,.10g}" if value % unit_size else f"{int(value // unit_size):,}"
            default = LEADING_NUMBER.sub(number, default)
        else:
            sys.exit(f'"{limit}" in {PAGE} names no flag or constant: write "fixed <!-- NAME -->"')
        lines.append(f"| {limit} | {default} | {unit} | {setting} | {effect} |")

    if missing:
        sys.exit(f"add rows to {PAGE} for {', '.join(sorted(missing))}")
    return "\n".join(lines) + "\n"
