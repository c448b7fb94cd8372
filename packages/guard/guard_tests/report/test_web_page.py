"""Tests what the HTML report of a guard's deployment reveals."""

import json
from pathlib import Path

import pytest

from guard_tests.report.crash_report import build_crash_report_data


@pytest.mark.extended
@pytest.mark.parametrize("options", ["", "--share"])
def test_report_identifies_the_guard_and_omits_the_advice_to_run_report(
    tmp_path: Path, options: str
) -> None:
    report = build_crash_report_data(tmp_path, options)
    assert (report["name"], report["cluster"]) == ("sample", "main")
    assert "Next: Read the task's logs, then fix the image" in report["cause"]
    assert "quorumshift report" not in json.dumps(report)
