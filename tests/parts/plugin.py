"""A pytest plugin that lists the tests, selects one job's tests, and records their outcomes."""

import json
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from tests.suites import fail_unexpected_skip

WANTED, OUTCOMES = "wanted.json", "outcomes.jsonl"
"""The files in a job's folder: the ids of its tests, and a line for each outcome."""


def pytest_addoption(parser):
    parser.addoption("--list-to", type=Path, help="write each test's id and marks to this file")
    parser.addoption("--job", type=Path, help=f"run the tests in this folder's {WANTED}")


def pytest_configure():
    die_with_parent()


def pytest_collection_modifyitems(config, items):
    if file := config.getoption("list_to"):
        file.write_text(json.dumps([(item.nodeid, _list_marks(item)) for item in items]))
    if folder := config.getoption("job"):
        wanted = set(json.loads((folder / WANTED).read_text()))
        items[:] = [item for item in items if item.nodeid in wanted]


def pytest_collectreport(report):
    if report.skipped:
        raise pytest.UsageError(f"{report.nodeid} skips itself, so its tests would be in no part")


def _list_marks(item):
    seams = [f"seam:{name}" for mark in item.iter_markers("seam") for name in mark.args]
    aws_marks = ["aws"] if "aws" in item.fixturenames else []
    return [mark.name for mark in item.iter_markers()] + seams + aws_marks


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    """Record the outcome. A job's prerequisites are all installed, so an unexpected skip fails."""
    report = yield
    is_xfail = hasattr(report, "wasxfail")
    skip_reason = report.longrepr[2] if report.skipped and not is_xfail else ""
    fail_unexpected_skip(item, report)
    if report.when == "call" or not report.passed:
        outcome = "xfailed" if is_xfail and report.skipped else report.outcome
        with (item.config.getoption("job") / OUTCOMES).open("a") as file:
            print(json.dumps((item.nodeid, outcome, skip_reason)), file=file)
    return report
