"""Tests how ``rehearse --baseline`` combines the results of its two runs (*arms*).

The baseline run deploys without quorumshift, and the other run deploys with it.
tests/rehearsal/blue_green/test_baseline.py tests the runs themselves.
"""

import pytest

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.command import arms
from quorumshift_rehearsal.deploying.modes import BASELINE, QUORUMSHIFT, RehearsalMode
from quorumshift_rehearsal.result import Result
from tests.report.sample_results import BAD, GOOD
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.extended

ALL_AT_ONCE = "CodeDeployDefault.ECSAllAtOnce"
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


def parse_arm_options(mode, *arguments):
    """Return the rehearsal options that one run's child process gets from these arguments."""
    options = build_parser().parse_args(["rehearse", "--baseline", "--service=etcd", *arguments])
    child_options = arms.build_arm_parser().parse_args(arms.build_arm_arguments(mode, options))
    return arms.resolve_arm_options(mode, child_options)


def test_the_quorumshift_run_gets_the_engine_strategy_and_check_options(tmp_path):
    options = parse_arm_options(
        QUORUMSHIFT,
        "--engine=ecs",
        "--strategy=canary",
        "--uncertain=guards_rollback=false",
        f"--function=smoke={tmp_path}/smoke.py",
        "--run-pre-deploy",
    )
    assert (options.engine, options.strategy) == ("ecs", "canary:10%/5m")
    assert options.uncertain == (("guards_rollback", False),)
    assert options.functions == (("smoke", tmp_path / "smoke.py"),)
    assert options.run_pre_deploy


@pytest.mark.parametrize(
    ("engine", "strategy", "expected_strategy"),
    [("ecs", "canary", None), ("codedeploy", ALL_AT_ONCE, ALL_AT_ONCE)],
)
def test_the_blue_green_baseline_always_uses_codedeploy(engine, strategy, expected_strategy):
    options = parse_arm_options(BASELINE, f"--engine={engine}", f"--strategy={strategy}")
    assert (options.engine, options.strategy) == ("codedeploy", expected_strategy)
