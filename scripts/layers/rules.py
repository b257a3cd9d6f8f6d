"""Loads rules.toml, and checks dependencies against it. Each check yields one message per violation."""

import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase

from layers.workspace import Crate, Dependency

# In `must_not_reach`, this name stands for all format decoders.
DECODERS = "decoders"


@dataclass(frozen=True)
class Rules:
    """The fields are explained in rules.toml."""

    max_lines: int
    may_use: dict[str, list[str]]
    tests_may_use: dict[str, list[str]]
    must_not_reach: dict[str, list[str]]
    decoders: list[str]
    may_name_decoders: list[str]

    @classmethod
    def from_toml(cls, text: str) -> "Rules":
        return cls(**tomllib.loads(text))

    def is_decoder(self, dependency: Dependency) -> bool:
        names = [dependency.name, *(f"{dependency.name}/{feature}" for feature in dependency.features)]
        return any(fnmatchcase(name, pattern) for name in names for pattern in self.decoders)

    def with_lower_layers(self, names: list[str]) -> set[str]:
        """Returns these crates, and all that they may use."""
        found: set[str] = set()
        pending = set(names)
        while pending:
            found |= pending
            pending = {lower for name in pending for lower in self.may_use.get(name, [])} - found
        return found


def check_table(rules: Rules, crates: list[Crate]) -> Iterator[str]:
    names = {crate.name for crate in crates}
    for name in sorted(names - rules.may_use.keys()):
        yield f"{name} is missing from the table may_use"

    mentioned = {*rules.may_use, *rules.tests_may_use, *rules.must_not_reach, *rules.may_name_decoders}
    for name in sorted(mentioned.union(*rules.tests_may_use.values()) - names - {"*"}):
        yield f"the rules name {name}, which is not in the workspace"

    above: set[str] = set()
    for name, used in rules.may_use.items():
        for other in sorted(set(used) - above):
            yield f"the row of {name} in may_use names {other}, which has no row above it"
        above.add(name)


def check_forbidden_names(rules: Rules, locked_names: set[str]) -> Iterator[str]:
    """Rejects names that match no package, because a misspelled name would forbid nothing."""
    for crate, forbidden in rules.must_not_reach.items():
        for name in sorted(set(forbidden) - locked_names - {DECODERS}):
            yield f"the row of {crate} in must_not_reach names {name}, which is not in Cargo.lock"


def check_dependencies(rules: Rules, crates: list[Crate]) -> Iterator[str]:
    names = {crate.name for crate in crates}
    for crate in crates:
        if crate.name not in rules.may_use:
            continue
        allowed = rules.with_lower_layers(rules.may_use[crate.name])
        for_tests = [crate.name, *rules.tests_may_use.get("*", []), *rules.tests_may_use.get(crate.name, [])]
        allowed_in_tests = rules.with_lower_layers(for_tests)
        for dependency in crate.dependencies:
            if dependency.is_dev:
                if dependency.name in names - allowed_in_tests:
                    yield f"the tests of {crate.name} may not use {dependency.name}"
            elif dependency.name in names - allowed:
                yield f"{crate.name} may not use {dependency.name}"
            elif rules.is_decoder(dependency) and crate.name not in rules.may_name_decoders:
                yield f"{crate.name} names the format decoder {dependency.name}, which belongs in the media worker"


def check_tree(rules: Rules, crate: str, tree: list[Dependency]) -> Iterator[str]:
    forbidden = rules.must_not_reach[crate]
    reached = {
        entry.name for entry in tree if entry.name in forbidden or (DECODERS in forbidden and rules.is_decoder(entry))
    }
    for name in sorted(reached):
        yield f"{crate} reaches {name}: see `cargo tree -p {crate} -i {name}`"
