"""A plugin of pytest that makes each skipped test a failure: the scripts that run Python's tests install all that they need."""

import pytest


def failed_if_skipped(report):
    if report.skipped:
        report.outcome = "failed"
        report.longrepr = f"tests must not skip, see scripts/skip: {report.longrepr}"
        # With it, pytest would not count the failure.
        vars(report).pop("wasxfail", None)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return failed_if_skipped((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return failed_if_skipped((yield))
