"""Tests that the API reference covers all errors and result types."""

import inspect
import re
from pathlib import Path
from types import ModuleType

import pytest

from omma import errors, results

HERE = Path(__file__).resolve().parents[1]

# Reasons that only occur in administrative and internal RPCs, which this package does not use.
ADMIN_REASONS = {
    *("ADDRESS_IN_USE", "BACKUP_EXPIRED", "MEMBERS_CHANGED", "NODE_IN_USE", "NODE_NOT_FOUND", "NODE_REMOVED"),
    *("MODEL_IN_USE", "NOT_RESTORING", "TOO_FEW_NODES", "WRONG_CLUSTER"),
}


def documented_reasons(error: type[errors.OmmaError]) -> set[str]:
    return set(re.findall(r"`([A-Z]+(?:_[A-Z]+)*)`", error.__doc__ or ""))


def test_each_class_of_errors_lists_its_reasons() -> None:
    table = (HERE.parents[1] / "common/src/error.rs").read_text()
    reasons = re.findall(r'^    \w+ = "(\w+)", (\w+), ', table, re.MULTILINE)
    assert len(reasons) > 40

    for reason, code in reasons:
        error = errors._ERROR_CLASS_BY_CODE.get(re.sub(r"(?<=[a-z])(?=[A-Z])", "_", code).upper(), errors.OmmaError)
        assert (reason in documented_reasons(error)) == (reason not in ADMIN_REASONS), (reason, error)

    sources = "".join(path.read_text() for path in (HERE / "omma").glob("**/*.py"))
    client_reasons = {"NOT_FOUND", "UNIMPLEMENTED", errors.FILE_NOT_FOUND, errors.CONNECTION_FAILED}
    client_reasons.update(re.findall(r'reason="(\w+)"', sources))
    all_documented = set().union(*(documented_reasons(getattr(errors, name)) for name in errors.__all__))
    assert all_documented == client_reasons | {reason for reason, _ in reasons} - ADMIN_REASONS


@pytest.mark.parametrize("module", [errors, results])
def test_the_reference_has_all_classes_and_no_helpers(module: ModuleType) -> None:
    classes = {name for name, value in inspect.getmembers(module, inspect.isclass) if value.__module__ == module.__name__}
    assert {name for name in classes if not name.startswith("_")} <= {*module.__all__}
    assert not [name for name in module.__all__ if inspect.isfunction(getattr(module, name)) or name.isupper()]
