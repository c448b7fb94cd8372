"""Tests which result counts when a hook reports several, and which deployment controls the
voters."""

import pytest

from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    HookResult,
    build_step_evidence,
    explain_lost_control,
    is_from_step,
    select_effective_results,
)


def build_hook_result(green_percent: float, reason: str, *, passed: bool = True) -> HookResult:
    return HookResult("BeforeAllowTraffic", passed, reason, build_step_evidence(green_percent))


def test_first_hook_result_counts_until_the_next_traffic_step() -> None:
    first, again = build_hook_result(0, "first"), build_hook_result(0, "again", passed=False)
    other = HookResult("AfterInstall", True, "green is healthy")
    assert select_effective_results((first, other, again)) == (first, other)
    later = build_hook_result(10, "at 10 %")
    assert select_effective_results((first, other, again, later)) == (later, other)


def test_a_failed_hook_result_is_not_replaced_by_a_later_pass() -> None:
    no = build_hook_result(10, "at 10 %", passed=False)
    assert select_effective_results(
        (build_hook_result(0, "first"), no, build_hook_result(20, "at 20 %"))
    ) == (no,)


def test_an_unsent_pass_is_replaced_only_by_a_failure() -> None:
    unsent = HookResult("BeforeAllowTraffic", True, "first", {"unsent": True})
    no = build_hook_result(0, "no", passed=False)
    assert select_effective_results((unsent, build_hook_result(0, "again"))) == (unsent,)
    assert select_effective_results((unsent, no)) == (no,)


def test_a_hook_result_is_matched_to_its_traffic_step_by_percentage() -> None:
    logged = HookResult("AllowTraffic", True, "", {"greenPercent": 10})
    assert (is_from_step(logged, 10), is_from_step(logged, 20)) == (True, False)


# Which deployment controls the voters and their locks.


@pytest.mark.parametrize(
    ("progress", "another", "says"),
    [
        (DeploymentStatus.RUNNING, "", ""),
        (DeploymentStatus.RUNNING, "d-9", ""),
        (DeploymentStatus.STOPPED, "", ""),
        (DeploymentStatus.FAILED, "", ""),
        (
            DeploymentStatus.SUCCEEDED,
            "",
            "Deployment d-1 has already succeeded and can no longer be reversed.",
        ),
        (
            DeploymentStatus.STOPPED,
            "d-9",
            "Deployment d-9 is in progress and has taken over control of the voters and their "
            "locks.",
        ),
        (
            DeploymentStatus.FAILED,
            "d-9",
            "Deployment d-9 is in progress and has taken over control of the voters and their "
            "locks.",
        ),
        (
            DeploymentStatus.SUCCEEDED,
            "d-9",
            "Deployment d-9 is in progress and has taken over control of the voters and their "
            "locks.",
        ),
    ],
)
def test_deployment_loses_control_once_it_succeeds_or_has_ended_and_another_runs(
    progress: DeploymentStatus, another: str, says: str
) -> None:
    """``another`` is a second running deployment. An empty ``says`` means that d-1 keeps
    control."""
    assert explain_lost_control(Deployment("d-1", progress), another) == says
