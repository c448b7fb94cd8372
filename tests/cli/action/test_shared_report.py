"""Tests that the report that the example workflow uploads is fit for a public repository."""

import re
from pathlib import Path

import pytest

from tests.cli.action.simulated_jobs import GUARD, open_pipeline
from tests.sample import ACCOUNT


@pytest.mark.extended
@pytest.mark.parametrize("mode", ["codedeploy", GUARD])
def test_the_report_has_no_account_id_or_address(mode, tmp_path):
    with open_pipeline(mode, tmp_path) as pipeline:
        step = pipeline.step(1, image=pipeline.push())
    report = Path(step.outputs["report"]).read_text(encoding="utf-8")
    assert step.outputs["deployment-id"] in report
    assert ACCOUNT not in report
    assert not re.search(r"\b10\.[01]\.0\.\d+\b", report)
