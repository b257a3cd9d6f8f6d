"""Runs all checks on a workspace."""

import sys
from collections.abc import Iterator
from pathlib import Path

from layers.modules import Code, find_cycles, has_root_glob, read_code
from layers.rules import Rules, check_dependencies, check_forbidden_names, check_table, check_tree
from layers.workspace import read_crates, read_locked_names, read_tree

RULES = "scripts/layers/rules.toml"


def count_crate_lines(targets: list[Code]) -> int:
    """Counts a file only once, even if several targets include it."""
    return sum({file: count for code in targets for file, count in code.line_counts.items()}.values())


def check_code(root: Path, crate: str, targets: list[Code], max_lines: int) -> Iterator[str]:
    if (line_count := count_crate_lines(targets)) > max_lines:
        yield f"{crate} has {line_count:,} lines of production code, more than {max_lines:,}: split it"
    for code in targets:
        if has_root_glob(code):
            yield f"{crate} has a glob import from or into its root, which could hide a cycle: list the names"
        for cycle in find_cycles(code):
            steps = (
                f"\n    {step.module} uses {step.name} at {step.file.relative_to(root)}:{step.line}" for step in cycle
            )
            yield f"{crate} has an import cycle:{''.join(steps)}"


def main(root: Path) -> int:
    rules = Rules.from_toml((root / RULES).read_text())
    crates = sorted(read_crates(root), key=lambda crate: crate.name)

    violations = [*check_table(rules, crates), *check_dependencies(rules, crates)]
    violations += check_forbidden_names(rules, read_locked_names(root))
    for crate in crates:
        targets = [read_code(file) for file in crate.root_files]
        print(f"{count_crate_lines(targets):7,} lines  {crate.name}")
        violations += check_code(root, crate.name, targets, rules.max_lines)
        if crate.name in rules.must_not_reach:
            violations += check_tree(rules, crate.name, read_tree(root, crate.name))

    if violations:
        print("", *violations, f"\nThe rules are in {RULES}.", sep="\n", flush=True, file=sys.stderr)
    return 1 if violations else 0
