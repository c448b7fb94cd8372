"""The side of pytest: lists the tests, runs those of one job, and reports how each has ended."""

from __future__ import annotations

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
        file.write_text(json.dumps([(item.nodeid, _marks(item)) for item in items]))
    if folder := config.getoption("job"):
        wanted = set(json.loads((folder / WANTED).read_text()))
        items[:] = [item for item in items if item.nodeid in wanted]


def pytest_collectreport(report):
    if report.skipped:
        raise pytest.UsageError(f"{report.nodeid} skips itself, so its tests would be in no part")


def _marks(item):
    seams = [f"seam:{name}" for mark in item.iter_markers("seam") for name in mark.args]
    stage = ["aws"] if "aws" in item.fixturenames else []
    return [mark.name for mark in item.iter_markers()] + seams + stage


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    """All that a job needs has been installed. So a skip is a failure, unless it is foreseen."""
    report = yield
    expected = hasattr(report, "wasxfail")
    why = report.longrepr[2] if report.skipped and not expected else ""
    fail_unexpected_skip(item, report)
    if report.when == "call" or not report.passed:
        outcome = "xfailed" if expected and report.skipped else report.outcome
        with (item.config.getoption("job") / OUTCOMES).open("a") as file:
            print(json.dumps((item.nodeid, outcome, why)), file=file)
    return report
