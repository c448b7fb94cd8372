"""Tests how a deployment ends after its last poll, or after its execution fails.

``Stuck`` holds a deployment, and ``FailureDetected`` asks for a rollback. ``blameless`` means that
the version isn't known to be bad.

Execution data uses the stored JSON keys: ``meaning`` is a poll's assessment, ``memory`` its
history, and ``left`` the number of outdated tasks.
"""

from dataclasses import replace

from guard_tests.contexts import (
    ARN,
    FAILED_EXECUTION,
    HELD,
    RUNNING,
    RUNNING_EXECUTION,
    build_execution_data,
    build_poll_context,
    parametrize_by_id,
)
from guard_tests.situations import build_record
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.errors import DeploymentHeld, RollbackFailed
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.messages.failure import LOOK_OUTSIDE, explain_how_to_end_hold
from quorumshift_guard.decisions import endings, verdict
from quorumshift_guard.decisions.endings import FailureOutcome
from quorumshift_guard.model.events import Expiring, FailureDetected, Orphaned, Stopped, Stuck
from quorumshift_guard.model.record import RecordStatus, derive_record_id

BEGAN = {"deployment": {"id": "r-1"}}


def build_failure_data(name="Bug"):
    return {"failure": {"Error": name, "Cause": "it broke"}}


def build_failed_poll(error, cause="why", **changes):
    poll = {"assessment": verdict.build_fault(error, cause), "health": "s1 is down."}
    return build_poll_context(poll=poll, **changes).poll


@parametrize_by_id(
    "error, event",
    {
        "locks": (verdict.LOCKS_RUN_OUT, Expiring("r-1", "why")),
        "held": (verdict.HELD, Stuck("r-1", "why")),
        "frozen": (verdict.FROZEN, Stuck("r-1", "why", frozen=True)),
        "overdue": (verdict.OVERDUE, Stuck("r-1", "why", overdue=True)),
        "a task": ("VoterCrashed", FailureDetected("r-1", "why")),
        "an alarm": ("AlarmRang", FailureDetected("r-1", "why", of_cluster=True)),
        "no evidence": ("", FailureDetected("r-1", "why", blameless=True)),
    },
)
def test_the_error_of_the_last_poll_decides_between_hold_and_rollback(error, event):
    assert (
        endings.event_after_polls(build_execution_data(**BEGAN), build_failed_poll(error)) == event
    )


@parametrize_by_id(
    "keys, last, why",
    {
        "no poll": ({}, None, "the deployment's status was never polled"),
        "a failed state": (build_failure_data(), build_failed_poll(verdict.HELD), "it broke"),
    },
)
def test_a_failure_of_the_guard_rolls_back_without_blame(keys, last, why):
    event = endings.event_after_polls(build_execution_data(**BEGAN, **keys), last)
    assert event == FailureDetected("r-1", why, blameless=True)


def test_rollback_continues_while_its_poll_has_no_fault():
    assert endings.find_rollback_failure(build_poll_context().poll) is None
    assert endings.find_rollback_failure(build_poll_context(poll={"assessment": None}).poll) is None


RESTART = build_record(restarted_service="s0", ended_by=EndedBy.CHECK, message="it crashed.")
IN_VAIN = f"it crashed. The deployment was stopped: {verdict.NOTHING_TO_UNDO}"


@parametrize_by_id(
    "poll, why, kind, end",
    {
        "held": (
            build_failed_poll(verdict.HELD),
            "why",
            DeploymentHeld,
            "cannot continue: why. s1 is down.",
        ),
        "late": (
            build_failed_poll("Late", cache=None),
            "why",
            RollbackFailed,
            "did not finish: why. s1 is down.",
        ),
        "the health is the cause": (
            build_failed_poll("Late", "s1 is down"),
            "s1 is down",
            RollbackFailed,
            ": s1 is down. ",
        ),
        "the health is the cause, with different punctuation": (
            replace(
                build_failed_poll("Late", "no quorum It is odd"), health="No quorum. It is odd."
            ),
            "no quorum It is odd",
            RollbackFailed,
            ": no quorum It is odd. ",
        ),
        "nothing to undo": (
            build_failed_poll("Late", cache={"record": RESTART}),
            IN_VAIN,
            DeploymentHeld,
            IN_VAIN,
        ),
    },
)
def test_rollback_that_cannot_continue_is_held_and_fails_its_execution(poll, why, kind, end):
    event, error = endings.find_rollback_failure(poll)
    assert (event, type(error)) == (Stuck("r-1", why), kind)
    assert str(error).endswith(end)


def test_has_been_held_is_true_only_for_hold_and_rollback_errors():
    for name in ("DeploymentHeld", "RollbackFailed"):
        assert endings.has_been_held(build_execution_data(**build_failure_data(name)))
    assert not endings.has_been_held(build_execution_data(**build_failure_data()))
    assert not endings.has_been_held(build_execution_data())


@parametrize_by_id(
    "keys, newest, left",
    {
        "superseded": (BEGAN, RUNNING, FailureOutcome.LOCKED),
        "a request": ({}, None, FailureOutcome.UNTOUCHED),
        "another follows": ({"follow": True}, RUNNING, FailureOutcome.UNTOUCHED),
        "nobody follows": ({"follow": True}, HELD, None),
        "the first follower": ({"follow": True}, None, None),
    },
)
def test_failed_execution_without_a_record_only_ends_an_untracked_deployment(keys, newest, left):
    """``left`` is the outcome. ``None`` means that the execution must still end the deployment."""
    assert endings.find_outcome_without_record(build_execution_data(**keys), newest) is left


def test_a_failed_execution_blames_the_version_only_if_a_poll_has():
    event = endings.event_after_failure(build_execution_data(**build_failure_data()))
    assert event == FailureDetected(derive_record_id(ARN), "it broke", blameless=True)
    event = endings.event_after_failure(
        build_execution_data(observation={"meaning": {"cause": "a crash"}})
    )
    assert event == FailureDetected(derive_record_id(ARN), "its Step Functions execution failed")


@parametrize_by_id(
    "newest, left",
    {
        "none": (None, FailureOutcome.LOCKED),
        "another's": (replace(HELD, id="r-2"), FailureOutcome.LOCKED),
        "held": (HELD, FailureOutcome.HELD),
        "rolling back": (
            build_record(status=RecordStatus.ROLLING_BACK),
            FailureOutcome.ROLLING_BACK,
        ),
        "succeeded": (build_record(status=RecordStatus.SUCCEEDED), FailureOutcome.ENDED),
    },
)
def test_failure_outcome_is_derived_from_the_newest_record(newest, left):
    assert endings.get_recorded_outcome(newest, "r-1") is left


ADVISED = {"observation": {"advice": "unlock", "ifHeld": "read the log"}}
TWINS = {"observation": {"meaning": {"error": verdict.TWINS}}}
CRASHES = {"rollback": {"poll": {"failures": ["task"], "advice": "wait"}}}


@parametrize_by_id(
    "keys, held, managed, ways",
    {
        "no advice": ({}, RESTART, False, RESTART.explain_hold_options()),
        "twins": (TWINS, HELD, False, HELD.explain_hold_options(twins=True)),
        "twins and no record": (TWINS, None, False, explain_how_to_end_hold(False, twins=True)),
        "a freeze and no record": (
            {"observation": {"meaning": {"error": verdict.FROZEN}}},
            None,
            False,
            explain_how_to_end_hold(True),
        ),
        "it may be the fix": (ADVISED, HELD, False, "unlock"),
        "a bad version": (ADVISED, RESTART, False, "read the log"),
        "managed": (ADVISED, RESTART, True, "unlock"),
        "the rollback's advice": (ADVISED | CRASHES, HELD, True, "wait"),
        "another error": (CRASHES | build_failure_data(), HELD, True, "wait"),
        "a late rollback": (ADVISED | build_failure_data("RollbackFailed"), HELD, True, "unlock"),
        "the rollback has no task left to replace": (
            {"rollback": {"poll": {"failures": ["task"], "memory": {"left": 0}}}}
            | build_failure_data("RollbackFailed"),
            HELD,
            False,
            f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool",
        ),
        "the good version fails too": (
            CRASHES | build_failure_data("RollbackFailed"),
            HELD,
            True,
            f"{LOOK_OUTSIDE}. Then wait",
        ),
    },
)
def test_advice_for_ending_a_hold_matches_its_cause(keys, held, managed, ways):
    assert (
        endings.describe_hold_options(build_execution_data(**keys), held, managed=managed) == ways
    )


@parametrize_by_id(
    "other, owner, now, event",
    {
        "followed": (RUNNING, RUNNING_EXECUTION, 2000, Stopped("r-1", preempted=True)),
        "not listed yet": (RUNNING, LastExecution(), 1059, Stopped("r-1", preempted=True)),
        "never listed": (RUNNING, LastExecution(), 1060, Orphaned("r-1", preempted=True)),
        "succeeded": (
            RUNNING,
            replace(FAILED_EXECUTION, status="SUCCEEDED"),
            1000,
            Orphaned("r-1", succeeded=True, preempted=True),
        ),
        "rolling back": (
            build_record(status=RecordStatus.ROLLING_BACK),
            RUNNING_EXECUTION,
            2000,
            None,
        ),
    },
)
def test_preempted_deployment_is_stopped_or_ended_as_orphaned(other, owner, now, event):
    """The record began at second 1000, and its execution (``owner``) gets a minute to be listed."""
    assert endings.event_to_preempt(other, owner, now) == event
