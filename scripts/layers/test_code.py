"""Tests the checks of the source code."""

import tempfile
import unittest
from pathlib import Path

from layers.check import check_code
from layers.modules import read_code
from layers.tokens import count_lines, join, production_tokens


def check(files: dict[str, str], max_lines: int = 100) -> list[str]:
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return list(check_code(root, "demo", [read_code(root / "lib.rs")], max_lines))


def has_cycle(b: str, lib: str = "") -> bool:
    """Returns whether there is a cycle if module `a` uses module `b`, whose code is `b`."""
    return bool(check({"lib.rs": f"mod a; mod b; {lib}", "a.rs": "use crate::b::B;", "b.rs": b}))


class TokenTests(unittest.TestCase):
    def test_comments_are_dropped_but_not_from_literals(self) -> None:
        for source, expected in [
            ("a // b\n/* c /* d */ e */ f", "af"),
            ('"// \\" /*" a', '"// \\" /*"a'),
            ('r#"a" // b"# c', 'r#"a" // b"#c'),
            ("'\"' // \"\n'\\'' &'a b // '", "'\"''\\''&'ab"),
        ]:
            self.assertEqual(join(production_tokens(source)), expected)

    def test_only_the_item_after_a_test_attribute_is_dropped(self) -> None:
        for item in [
            "mod tests;",
            "#[path = \"x.rs\"] mod tests { fn f() { '}'; } }",
            "use a::{b, c};",
            "impl<A, B> T for S<A, B> where A: X, B: Y { }",
            "let a = if b { c } else { d };",
            "field: u8,",
        ]:
            for condition in ["test", "all(test, unix)", "any(test, fuzzing)"]:
                self.assertEqual(join(production_tokens(f"a; #[cfg({condition})] {item} b;")), "a;b;", item)
        self.assertEqual(join(production_tokens("S { #[cfg(test)] last: u8 } b")), "S{}b")
        for condition in ["not(test)", "any(test, unix)"]:
            self.assertIn("mod", join(production_tokens(f"#[cfg({condition})] mod a;")))

    def test_only_lines_with_code_count(self) -> None:
        source = '//! Doc.\n\nconst A: &str = "a\nb"; // c\n/*\nd\n*/\nfn f() {}\n#[cfg(test)]\nmod tests {\n}\n'
        self.assertEqual(count_lines(production_tokens(source)), 3)


class ModuleTests(unittest.TestCase):
    def test_each_way_of_naming_a_module_counts(self) -> None:
        for code in [
            "use crate::a::A;",
            "use crate::{c::{d, e}, a::{self}};",
            "use super::a;",
            "fn f() { crate::a::g::<u8>() }",
            "fn f() { for x in crate::a::ALL {} }",
            "mod inner { use super::super::a::A; }",
        ]:
            self.assertTrue(has_cycle(code), code)

    def test_other_mentions_do_not_count(self) -> None:
        for code in [
            '/// See [`crate::a`].\nconst B: &str = "crate::a";',
            "#[cfg(test)] mod tests { use crate::a::A; }",
            "mod a {} mod inner { use super::a; }",
            "pub(crate) fn a() {} pub(super) fn b() {}",
            "use other::a::A;",
            "use crate::DefinedInTheRoot;",
        ]:
            self.assertFalse(has_cycle(code), code)

    def test_reexports_are_resolved(self) -> None:
        for lib in ["pub use a::A;", "use self::a::{inner::A, Z};", "pub use crate::{a::Z as A};"]:
            self.assertTrue(has_cycle("use crate::A;", lib), lib)
        self.assertFalse(has_cycle("use crate::A;", "pub use other::A; pub use a::Z;"))

    def test_glob_imports_of_the_root_are_rejected(self) -> None:
        for lib, a in [("pub use a::*;", ""), ("", "use super::*;")]:
            (violation,) = check({"lib.rs": f"mod a; {lib}", "a.rs": a})
            self.assertIn("glob import", violation)

    def test_a_cycle_is_reported_from_its_weakest_step(self) -> None:
        files = {
            "lib.rs": 'mod a; mod b; #[path = "other/file.rs"] mod c;',
            "a/mod.rs": "mod child;",
            "a/child.rs": "use crate::b::X;\nuse crate::b::Y;",
            "b.rs": "mod child;",
            "b/child.rs": "\nuse super::super::c::X;",
            "other/file.rs": "use crate::a::{X, Y};",
        }
        steps = ["b uses c at b/child.rs:2", "c uses a at other/file.rs:1", "a uses b at a/child.rs:1"]
        self.assertEqual(check(files), ["\n    ".join(["demo has an import cycle:", *steps])])

    def test_the_size_excludes_tests_and_generated_files(self) -> None:
        files = {
            "lib.rs": "mod a;\nmod generated;\n#[cfg(test)]\nmod tests;",
            "a.rs": "struct A;",
            "generated.rs": "// This file is @generated.\nstruct B;",
            "tests.rs": "struct C;",
        }
        self.assertEqual(check(files, max_lines=3), [])
        self.assertEqual(check(files, max_lines=2), ["demo has 3 lines of production code, more than 2: split it"])
