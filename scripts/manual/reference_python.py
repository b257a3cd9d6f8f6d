"""Generates the Python reference from the package's source code.

It reads the syntax tree, because the way in which `inspect` prints signatures depends on the version of Python.
"""

import ast
import inspect
import itertools
from collections.abc import Iterator

from pages import ROOT, link

PACKAGE = ROOT / "client/python"
MODULES = ["omma", "omma.results", "omma.errors"]

# The name, the statement and the docstring of a definition.
Member = tuple[str, ast.stmt, str]


def parse(module: str) -> ast.Module:
    path = PACKAGE / module.replace(".", "/")
    return ast.parse((path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text())


def members(parent: ast.Module | ast.ClassDef) -> Iterator[Member]:
    """Yields everything that a module or a class defines."""
    for node, following in itertools.pairwise([*parent.body, None]):
        match node:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                yield node.name, node, ast.get_docstring(node) or ""
            case ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]):
                match following:
                    case ast.Expr(ast.Constant(str(text))):
                        yield name, node, inspect.cleandoc(text)
                    case _:
                        yield name, node, ""


def exports(module: str) -> Iterator[Member]:
    """Yields a module's public members, and those that its `__all__` lists from private modules."""
    tree = parse(module)
    lists = [node.value for name, node, _ in members(tree) if name == "__all__" and isinstance(node, ast.Assign)]
    listed: list[str] = ast.literal_eval(lists[0]) if lists else []
    yield from (
        member for member in members(tree) if (member[0] in listed if listed else not member[0].startswith("_"))
    )
    for node in tree.body:
        if isinstance(node, ast.ImportFrom) and node.module and "._" in node.module:
            names = {alias.name for alias in node.names} & set(listed)
            if names:
                yield from (member for member in members(parse(node.module)) if member[0] in names)


def signature(name: str, node: ast.stmt) -> str:
    """Formats a function without its body, or an assignment in full."""
    if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        return ast.unparse(node)
    decorators = {ast.unparse(decorator) for decorator in node.decorator_list}
    returns = ast.unparse(node.returns) if node.returns else "None"
    if decorators & {"property", "cached_property", "functools.cached_property"}:
        return f"{name}: {returns}"
    arguments = ast.unparse(node.args).removeprefix("self").removeprefix("cls").removeprefix(", ")
    return f"{name}({arguments})" + ("" if returns == "None" else f" -> {returns}")


def item(code: str, docstring: str) -> str:
    """Formats a list item. A docstring is Markdown already."""
    lines = "\n".join(f"  {line}".rstrip() for line in docstring.splitlines())
    return f"- `{code}`\n\n{lines}"


def describe_class(node: ast.ClassDef, docstring: str, documented: set[str]) -> Iterator[str]:
    bases = [ast.unparse(base) for base in node.bases]
    yield docstring
    if inherited := [link(base) for base in bases if base in documented]:
        yield f"Inherits from {', '.join(inherited)}."
    for name, member, text in members(node):
        if name == "__init__" and text:
            yield item(signature(node.name, member), text)
        elif not name.startswith("_"):
            yield item(signature(name, member), text)


def paragraphs() -> Iterator[str]:
    modules = {module: sorted(exports(module), key=lambda member: member[0].lower()) for module in MODULES}
    documented = {name for exported in modules.values() for name, _, _ in exported}
    for module, exported in modules.items():
        yield f"## {module}"
        yield ast.get_docstring(parse(module)) or ""
        for name, node, docstring in exported:
            yield f"### {name}"
            if isinstance(node, ast.ClassDef):
                yield from describe_class(node, docstring, documented)
            else:
                yield f"`{signature(name, node)}`"
                yield docstring
