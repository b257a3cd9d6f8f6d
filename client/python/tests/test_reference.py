"""Tests what the API reference shows of errors and results."""

import inspect
import re
from pathlib import Path
from types import ModuleType

import pytest

from omma import errors, results

HERE = Path(__file__).resolve().parents[1]

# Only calls of administrators and nodes have these, which the package does not make.
OTHERS = {
    *("ADDRESS_IN_USE", "BACKUP_EXPIRED", "MEMBERS_CHANGED", "NODE_IN_USE", "NODE_NOT_FOUND", "NODE_REMOVED"),
    *("MODEL_IN_USE", "TOO_FEW_NODES", "WRONG_CLUSTER"),
}


def documented(error: type[errors.OmmaError]) -> set[str]:
    return set(re.findall(r"`([A-Z]+(?:_[A-Z]+)*)`", error.__doc__ or ""))


def test_each_class_of_errors_lists_its_reasons() -> None:
    table = (HERE.parents[1] / "common/src/error.rs").read_text()
    reasons = re.findall(r'^    \w+ = "(\w+)", (\w+), ', table, re.MULTILINE)
    assert len(reasons) > 40
    for reason, code in reasons:
        error = errors._CLASSES.get(re.sub(r"(?<=[a-z])(?=[A-Z])", "_", code).upper(), errors.OmmaError)
        assert (reason in documented(error)) == (reason not in OTHERS), (reason, error)
    sources = "".join(path.read_text() for path in (HERE / "omma").glob("**/*.py"))
    own = {"NOT_FOUND", "UNIMPLEMENTED", errors.FILE_NOT_FOUND, errors.CONNECTION_FAILED}
    own.update(re.findall(r'reason="(\w+)"', sources))
    everywhere = set().union(*(documented(getattr(errors, name)) for name in errors.__all__))
    assert everywhere == own | {reason for reason, _ in reasons} - OTHERS


@pytest.mark.parametrize("module", [errors, results])
def test_the_reference_has_all_classes_and_no_helpers(module: ModuleType) -> None:
    own = {name for name, value in inspect.getmembers(module, inspect.isclass) if value.__module__ == module.__name__}
    assert {name for name in own if not name.startswith("_")} <= {*module.__all__}
    assert not [name for name in module.__all__ if inspect.isfunction(getattr(module, name)) or name.isupper()]
