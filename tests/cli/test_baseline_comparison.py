"""Tests how ``rehearse --baseline`` combines the results of its two runs (*arms*).

The baseline run deploys without quorumshift, and the other run deploys with it.
tests/rehearsal/test_baseline.py tests the runs themselves.
"""

from __future__ import annotations

import pytest

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.command import arms
from quorumshift_rehearsal.deploying.modes import RehearsalMode
from quorumshift_rehearsal.result import Result
from tests.report.sample_results import BAD, GOOD
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.extended

RunOutcomes = dict[str, tuple[int, Result | None]]


def run_comparison(monkeypatch: pytest.MonkeyPatch, outcomes: RunOutcomes) -> int:
    """Return the command's exit code, given each run's exit code and result."""

    def arm(way: RehearsalMode, _options: object) -> tuple[int, Result | None]:
        return outcomes[way.name]

    monkeypatch.setattr(arms, "_run_arm_in_child", arm)
    return arms.compare_with_baseline(
        build_parser().parse_args(["rehearse", "--baseline", "--output", "json"])
    )


def test_both_results_are_printed_and_the_quorumshift_run_decides_the_exit_code(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_comparison(monkeypatch, {"baseline": (1, BAD), "quorumshift": (0, GOOD)}) == 0
    output = capsys.readouterr()
    results = parse_validated_json("rehearse", output.out)
    assert list(results) == ["baseline", "quorumshift"]
    assert results["baseline"]["quorum"]["lostAtEnd"]  # from the sample result BAD
    assert [line[:10] for line in output.err.splitlines()] == ["run 1 of 2", "run 2 of 2"]


def test_the_comparison_fails_without_output_if_the_baseline_run_has_no_result(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_comparison(monkeypatch, {"baseline": (1, None)}) == 1
    assert capsys.readouterr().out == ""
