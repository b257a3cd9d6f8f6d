"""Tests the checks of the dependencies."""

import json
import unittest
from dataclasses import replace
from pathlib import Path

from layers.rules import Rules, check_dependencies, check_forbidden_names, check_table, check_tree
from layers.workspace import Crate, Dependency, parse_metadata, parse_tree

RULES = Rules.from_toml("""
max_lines = 10
decoders = ["dicom-*", "image/png"]
may_name_decoders = ["worker"]

[may_use]
support = []
base = []
engine = ["base"]
worker = []
app = ["engine"]

[tests_may_use]
"*" = ["support"]
app = ["worker"]

[must_not_reach]
engine = ["ort", "decoders"]
base = ["ort"]
""")
CRATES = [Crate(name, [], []) for name in RULES.may_use]


def check(name: str, dependency: Dependency) -> list[str]:
    crates = [replace(crate, dependencies=[dependency]) if crate.name == name else crate for crate in CRATES]
    return list(check_dependencies(RULES, crates))


class RuleTests(unittest.TestCase):
    def test_the_table_must_match_the_workspace(self) -> None:
        self.assertEqual(list(check_table(RULES, CRATES)), [])
        self.assertEqual(
            list(check_table(RULES, [*CRATES[:-1], Crate("new", [], [])])),
            ["new is missing from the table may_use", "the rules name app, which is not in the workspace"],
        )

    def test_a_row_may_only_name_rows_above_it(self) -> None:
        rules = replace(RULES, may_use={**RULES.may_use, "base": ["app"]})
        self.assertEqual(
            list(check_table(rules, CRATES)), ["the row of base in may_use names app, which has no row above it"]
        )

    def test_a_forbidden_name_must_exist(self) -> None:
        rules = replace(RULES, must_not_reach={"engine": ["decoders", "ort", "orb"]})
        self.assertEqual(
            list(check_forbidden_names(rules, {"ort"})),
            ["the row of engine in must_not_reach names orb, which is not in Cargo.lock"],
        )

    def test_a_crate_may_use_only_its_lower_layers(self) -> None:
        for name in ["engine", "base", "serde"]:
            self.assertEqual(check("app", Dependency(name)), [])
        for name in ["app", "worker", "support"]:
            self.assertEqual(check("engine", Dependency(name)), [f"engine may not use {name}"])

    def test_tests_may_use_more(self) -> None:
        for name in ["base", "support", "worker", "dicom-object"]:
            self.assertEqual(check("app", Dependency(name, is_dev=True)), [])
        self.assertEqual(check("engine", Dependency("worker", is_dev=True)), ["the tests of engine may not use worker"])

    def test_only_listed_crates_may_name_decoders(self) -> None:
        for decoder in [Dependency("dicom-object"), Dependency("image", frozenset({"png"}))]:
            self.assertEqual(check("worker", decoder), [])
            (violation,) = check("app", decoder)
            self.assertIn(f"app names the format decoder {decoder.name}", violation)
        self.assertEqual(check("app", Dependency("image")), [])

    def test_trees_are_searched_for_crates_and_features(self) -> None:
        def reached(crate: str, tree: str) -> list[str]:
            return [violation.split(":")[0] for violation in check_tree(RULES, crate, parse_tree(tree))]

        tree = "engine v0.1.0 (/a b)||\nort v2.0.0|std|\nimage v0.25.0|gif,png|\n\nort v2.0.0|std| (*)\n"
        self.assertEqual(reached("engine", tree), ["engine reaches image", "engine reaches ort"])
        self.assertEqual(reached("base", tree), ["base reaches ort"])
        self.assertEqual(reached("engine", "image v0.25.0||\nsort v1.0.0||"), [])

    def test_metadata_yields_production_targets_and_default_features(self) -> None:
        package = {
            "name": "app",
            "dependencies": [{"name": "image", "kind": "dev", "features": ["png"], "uses_default_features": True}],
            "targets": [{"kind": [kind], "src_path": f"{kind}.rs"} for kind in ["lib", "bin", "test", "example"]],
        }
        image = Dependency("image", frozenset({"png", "default"}), is_dev=True)
        self.assertEqual(
            parse_metadata(json.dumps({"packages": [package]})),
            [Crate("app", [image], [Path("lib.rs"), Path("bin.rs")])],
        )
