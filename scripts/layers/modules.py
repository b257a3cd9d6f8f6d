"""Reads the production code of a crate, and finds the import cycles among its top-level modules."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from layers.tokens import Token, count_lines, find_group_end, join, production_tokens

# A module or an item, as the segments of its path from the crate's root.
RustPath = tuple[str, ...]


@dataclass(frozen=True)
class Reference:
    """A use of a name from the crate's root by a top-level module or one of its descendants."""

    module: str
    name: str
    file: Path
    line: int


@dataclass
class Code:
    """The production code of a library or an executable."""

    line_counts: dict[Path, int] = field(default_factory=dict)
    modules: set[str] = field(default_factory=set)
    # For each name that the root imports, the first segment of its path.
    root_imports: dict[str, str] = field(default_factory=dict)
    references: list[Reference] = field(default_factory=list)


def read_code(root_file: Path) -> Code:
    """Reads lib.rs or main.rs, and the modules that it declares. Skips generated files."""
    code = Code()
    read_file(code, root_file, (), root_file.parent)
    return code


def read_file(code: Code, file: Path, module: RustPath, folder: Path) -> None:
    source = file.read_text()
    if "@generated" not in source.partition("\n")[0]:
        tokens = production_tokens(source)
        code.line_counts[file.resolve()] = count_lines(tokens)
        read_module(code, file, tokens, module, folder)


def read_module(code: Code, file: Path, tokens: list[Token], module: RustPath, folder: Path) -> None:
    """Reads the body of `module`. The files of its submodules are in `folder`."""
    explicit_file = None
    index = 0
    while index < len(tokens):
        token = tokens[index]
        following = [token.text for token in tokens[index + 1 : index + 3]]
        if token.text == "#" and following == ["[", "path"]:
            explicit_file = file.parent / tokens[index + 4].text.strip('"')
        elif token.text == "mod" and following[1:] in ([";"], ["{"]):
            name = following[0].removeprefix("r#")
            child = (*module, following[0])
            code.modules.add(child[0])
            if following[1] == "{":
                end = find_group_end(tokens, index + 2)
                read_module(code, file, tokens[index + 3 : end - 1], child, folder / name)
                index = end - 1
            elif explicit_file:
                read_file(code, explicit_file, child, explicit_file.parent)
            else:
                flat_file = folder / f"{name}.rs"
                read_file(code, flat_file if flat_file.exists() else folder / name / "mod.rs", child, folder / name)
            explicit_file = None
        elif token.text == "use" and not module:
            for path, name in parse_paths(tokens, index + 1):
                code.root_imports[name] = next(iter(resolve(path, module)), "")
        elif module and token.text in {"crate", "super"} and tokens[index - 1].text != "::":
            for path, _ in parse_paths(tokens, index):
                target = resolve(path, module)
                is_visibility = len(path) == 1 or join(tokens[index - 3 : index]) == "pub(in"
                if target and not is_visibility:
                    code.references.append(Reference(module[0], target[0], file, token.line))
        index += 1


def parse_paths(tokens: list[Token], index: int, prefix: RustPath = ()) -> Iterator[tuple[RustPath, str]]:
    """Expands the path at `index`, such as `a::{b, c::d as e}`. Yields each path with the name that it binds."""
    while tokens[index].text != "{":
        prefix = (*prefix, tokens[index].text)
        following = [token.text for token in tokens[index + 1 : index + 3]]
        if following[:1] != ["::"]:
            path = prefix[:-1] if prefix[1:] and prefix[-1] == "self" else prefix
            yield path, following[1] if following[:1] == ["as"] else path[-1]
            return
        index += 2

    end = find_group_end(tokens, index) - 1
    index += 1
    while index < end:
        yield from parse_paths(tokens, index, prefix)
        while index < end and tokens[index].text != ",":
            index = find_group_end(tokens, index)
        index += 1


def resolve(path: RustPath, module: RustPath) -> RustPath:
    """Turns a path that is written in `module` into a path from the crate's root."""
    for segment in path:
        if segment == "crate":
            module = ()
        elif segment == "super":
            module = module[:-1]
        elif segment != "self":
            module = (*module, segment)
    return module


def find_cycles(code: Code) -> list[list[Reference]]:
    """Returns cycles, each as one reference per step. The first step of each is the one with the fewest references.

    An item that the root itself defines belongs to no module, and is thus part of no cycle.
    """
    edges: dict[str, dict[str, list[Reference]]] = {module: {} for module in sorted(code.modules)}
    for reference in code.references:
        name = reference.name
        target = name if name in code.modules else code.root_imports.get(name, "")
        if target in code.modules and target != reference.module:
            edges[reference.module].setdefault(target, []).append(reference)

    cycles: list[list[Reference]] = []
    while True:
        try:
            TopologicalSorter(edges).prepare()
            return cycles
        except CycleError as error:
            steps = list(itertools.pairwise(reversed(error.args[1])))
        user, used = min(steps, key=lambda step: len(edges[step[0]][step[1]]))
        first = steps.index((user, used))
        cycles.append([edges[source][target][0] for source, target in steps[first:] + steps[:first]])
        del edges[user][used]


def has_root_glob(code: Code) -> bool:
    """Returns whether a glob import from or into the root could hide a cycle."""
    return code.root_imports.get("*") in code.modules or any(reference.name == "*" for reference in code.references)
