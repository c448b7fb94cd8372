"""Tests how the result of an action or event updates the control loop's context.

The context is at second 1000, and each action finishes at second 1001.
"""

from guard_tests.contexts import (
    DEPLOYING,
    HELD,
    IDENTITY,
    build_done_step,
    build_poll_context,
    build_reconciler_context,
    build_step,
    override_context,
    parametrize_by_id,
)
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.results import record_action_result, record_event_result
from quorumshift_guard.model.actions import (
    AddEvidence,
    Append,
    Bootstrap,
    CheckNode,
    CompareCopies,
    Machine,
    RenewLocks,
    Result,
    StartExecution,
    TakeStep,
)
from quorumshift_guard.model.cache import AppliedChange
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.poll_state import ComparisonHistory
from quorumshift_guard.model.state import GuardState

CLUSTER = DEPLOYING.analysis.observation
CHECK = HookResult("s2", False, "It is slow.")
REMOVAL = TakeStep(build_step(StepKind.REMOVE), CLUSTER, 1005, node="s1", why="It is due.")
AGREE = Comparison(Agreement.AGREE, "their hashes")
COMPARED = ComparisonHistory.from_result(None, AGREE, DEPLOYING.analysis, 1001)
FAILURE = Result(1001, error=Transient("down"))


def test_an_execution_keeps_the_record_of_an_event():
    applied = AppliedChange(GuardState(HELD))
    assert record_event_result(build_poll_context(), applied) == build_poll_context(
        applied=applied, cache={"record": HELD}
    )
    assert record_event_result(build_reconciler_context(), applied) == build_reconciler_context(
        applied=applied
    )


@parametrize_by_id(
    "action, value, changes",
    {
        "step": (
            REMOVAL,
            None,
            {"poll": {"steps": (build_done_step(StepKind.REMOVE, 1001),)}, "next_round_seconds": 0},
        ),
        "renewal": (RenewLocks(("a",), node="s0"), None, {}),
        "identity": (
            Append(Journal.IDENTITY, IDENTITY),
            None,
            {"identity": IDENTITY, "cache": {"identity": IDENTITY}},
        ),
        "comparison": (
            CompareCopies(CLUSTER),
            AGREE,
            {"history": {"copies": COMPARED}, "next_round_seconds": 0},
        ),
        "no comparison": (CompareCopies(CLUSTER), None, {}),
        "done": (Append(Journal.DONE, "r-1 held"), None, {"notes": {"done": ("sent done",)}}),
        "execution": (
            StartExecution(Machine.DEPLOY, "", "due"),
            "due-1",
            {"notes": {"done": ("started due-1",)}},
        ),
        "check": (CheckNode("n2", None, None), CHECK, {"notes": {"unstored_check": CHECK}}),
        "bootstrap": (Bootstrap(), "no task", {"notes": {"no_cluster_reason": "no task"}}),
    },
)
def test_result_of_each_action_is_stored_in_the_context(action, value, changes):
    assert record_action_result(
        build_poll_context(), action, Result(1001, value)
    ) == build_poll_context(**changes)


def test_a_reconciler_knows_the_identity_only_if_it_was_stored():
    action = Append(Journal.IDENTITY, IDENTITY)
    assert record_action_result(
        build_reconciler_context(), action, Result(1001)
    ) == build_reconciler_context(identity=IDENTITY)
    assert (
        record_action_result(build_reconciler_context(), action, FAILURE)
        == build_reconciler_context()
    )


def test_execution_avoids_dynamodb_for_80_seconds_after_a_failed_write():
    failed_at = 1001
    failure = Result(failed_at, error=Transient("down"))
    after = record_action_result(build_poll_context(), AddEvidence("r-1", CHECK), failure)
    # ``read_at`` is the earliest time at which the table is tried again.
    assert after == build_poll_context(cache={"read_at": failed_at + 80})


def test_failed_lock_renewal_leaves_the_poll_context_unchanged():
    assert (
        record_action_result(build_poll_context(), RenewLocks(("a",)), FAILURE)
        == build_poll_context()
    )


def test_a_repeated_step_is_listed_once_and_followed_by_a_pause():
    """The pause is a quarter of the two seconds since the first attempt."""
    known = build_poll_context(poll={"steps": (build_done_step(StepKind.REMOVE, 999),)})
    assert record_action_result(known, REMOVAL, Result(1001)) == override_context(
        known, next_round_seconds=0.5
    )


def test_only_the_last_hundred_steps_are_kept():
    known = build_poll_context(
        poll={"steps": (build_done_step(StepKind.LOCK, 999),) * 100}, move={"rescues": True}
    )
    kept = record_action_result(known, REMOVAL, Result(1001)).poll.steps
    assert (len(kept), kept[-1].kind, kept[-1].rescues) == (100, StepKind.REMOVE, True)


@parametrize_by_id(
    "error, progress_at, rule, pause",
    {
        "an outage": (Transient("no"), 921, None, 0.2),
        "a lasting outage": (Transient("no"), 920, Rule.STEP_REFUSED, 1),
        "a refusal": (ChangeRefused("no"), 921, Rule.STEP_REFUSED, 1),
    },
)
def test_failed_step_reports_its_error_and_is_retried(error, progress_at, rule, pause):
    """A failure is lasting after 80 seconds without progress. It's then retried after 1 second
    instead of 0.2."""
    known = build_poll_context(history={"progress_at": progress_at})
    why = "remove s1 failed: no"
    after = override_context(
        known,
        poll={"waits_for": why, "rule": rule},
        notes={"failed": (why,)},
        next_round_seconds=pause,
    )
    assert record_action_result(known, REMOVAL, Result(1001, error=error)) == after
