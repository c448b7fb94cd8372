"""Tests how the reconciler handles deployments that no execution tracks.

An *orphan* is an open deployment whose execution has ended. A *follower* is an execution that
tracks a deployment that ECS has already started.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``HELD`` is deployment r-1, held with the message "it is late." A lock that ends at second 2000 has
0.3 hours left. ECS created ``new1`` at second 100.
"""

from dataclasses import replace

from guard_tests.contexts import (
    ALL_OLD,
    ARN,
    DEPLOYING,
    FAILED_EXECUTION,
    HEALTHY,
    HELD,
    NONE_REPLACED,
    ONE_REPLACED,
    RUNNING,
    RUNNING_EXECUTION,
    UNLOCK,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DOWN, UNLOCKED
from guard_tests.situations import build_record, per_service, services, version, with_deployment
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.last_execution import LastExecution
from quorumshift_guard.decisions.duties import unfollowed
from quorumshift_guard.model.actions import Machine, StartExecution
from quorumshift_guard.model.cache import AppliedChange
from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.events import Expiring, FailureDetected, Orphaned
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.record import RecordStatus, derive_record_id
from quorumshift_guard.model.state import GuardState

OVERDUE = replace(HELD, overdue=True)
RESTORING = replace(HELD, started_externally=True, ignores_alarms_and_freeze=True)
SCHEDULED = {"is_scheduled": True}
RETIRES = "AWS retires s0"


def build_held_context(record=HELD, text=ONE_REPLACED, **nodes):
    observation = observe_sketch(text, record, **nodes)
    return build_reconciler_context(
        observation,
        invocation=SCHEDULED,
        second_observation=observation,
        urgent_maintenance="",
        image_gone="",
    )


FAILING = build_held_context(OVERDUE, n2=DOWN)
EXPIRING = build_held_context(n0={"locked_until": 2000})
URGENT = override_context(build_held_context(), urgent_maintenance=RETIRES)
RUN_OUT = "ECS is not renewing the lock on n0 and will stop that voter in 0.3 hours"


def test_only_a_hold_that_begins_to_fail_is_observed_again_after_a_pause():
    assert unfollowed.wait_to_confirm_failure(FAILING) == DutyResult(FAILING, sleep=10)
    for known in (
        build_held_context(OVERDUE),
        build_held_context(n2=DOWN),
        build_reconciler_context(),
    ):
        assert unfollowed.wait_to_confirm_failure(known) is None


def build_withdrawable_context():
    """Return a hold in which no node was replaced, so ECS can roll back to the old tasks."""
    context = build_held_context(OVERDUE, NONE_REPLACED, n0={"locked_until": 2000})
    completed = tuple(
        with_deployment(service, "good0", rolloutState="COMPLETED")
        for service in context.observation.services
    )
    context = override_context(
        context, observation=replace(context.observation, services=completed)
    )
    return context.without_inputs(LoopContext.image_gone)


@parametrize_by_id(
    "known, event",
    {
        "its version fails": (FAILING, FailureDetected("r-1", "a new voter is not responding")),
        "its locks run out": (EXPIRING, Expiring("r-1", RUN_OUT)),
        "it can be withdrawn": (build_withdrawable_context(), Expiring("r-1", RUN_OUT)),
        "maintenance": (URGENT, FailureDetected("r-1", RETIRES, urgent=True, blameless=True)),
    },
)
def test_hold_is_ended_by_a_failure_expiring_locks_or_urgent_maintenance(known, event):
    after = override_context(known, notes={"hold_ends_because": event.why})
    assert unfollowed.end_hold(known) == DutyResult(after, change=event)


@parametrize_by_id(
    "known",
    {
        "no cause": build_held_context().without_inputs(LoopContext.second_observation),
        "one lost reply": override_context(FAILING, second_observation=URGENT.observation),
        "the locks were renewed": override_context(EXPIRING, second_observation=URGENT.observation),
        "an event": override_context(URGENT, invocation={"is_scheduled": False}),
        "unlocked": override_context(
            FAILING, observation=with_state(FAILING.observation, unlock=UNLOCK)
        ),
        "followed": override_context(URGENT, notes={"is_followed": True}),
        "a service is missing": override_context(
            URGENT, observation=replace(URGENT.observation, missing_services=("s3",))
        ),
        "rollbacks are forbidden": override_context(URGENT, settings={"roll_back_others": False}),
        "the good image is gone": override_context(URGENT, image_gone="it is gone"),
    },
)
def test_hold_is_kept_without_a_confirmed_cause_or_a_possible_rollback(known):
    assert unfollowed.end_hold(known) is None


def test_mixed_version_hold_is_ended_even_if_each_service_runs_a_good_version():
    mixed = observe_sketch(
        "good0 | good0 | new1", replace(HELD, primaries_when_held=("good0", "good0", "new1"))
    )
    mixed = with_state(mixed, good=per_service(version, "good0 good0 new1"))
    assert unfollowed.end_hold(override_context(URGENT, observation=mixed)).change.why == RETIRES


GOES_BACK = f"Deployment r-1 was held, and is now rolling back because {RETIRES}."
IS_HELD = f"Deployment r-1 is held: it is late. Next: {HELD.explain_hold_options()}."


def test_a_held_rollback_only_needs_an_execution_again():
    known = override_context(build_held_context(RESTORING), urgent_maintenance=RETIRES)
    after = override_context(known, notes={"hold_rolls_back": True, "news": (GOES_BACK,)})
    assert unfollowed.end_hold(known) == DutyResult(after)


CONDEMNED = replace(HELD, ended_by=EndedBy.CHECK)
ENDING = override_context(
    build_held_context(),
    notes={"hold_ends_because": RETIRES},
    applied=AppliedChange(GuardState(CONDEMNED)),
)


@parametrize_by_id(
    "applied, words",
    {
        "rolled back": (AppliedChange(GuardState(RUNNING), rolls_back=True), GOES_BACK),
        "withdrawn": (
            AppliedChange(GuardState(HELD), withdrawn=("s0", "s1")),
            "was withdrawn from s0 and s1 because AWS",
        ),
        "held as bad": (ENDING.applied, IS_HELD),
    },
)
def test_outcome_of_ending_a_hold_is_reported(applied, words):
    notes = unfollowed.report_end_of_hold(override_context(ENDING, applied=applied)).context.notes
    assert words in notes.news[0]
    assert notes.hold_rolls_back is applied.rolls_back


@parametrize_by_id(
    "changes",
    {
        "it was not ended": {"notes": {"hold_ends_because": ""}},
        "nothing was saved": {"applied": None},
        "it had no record": {"observation": HEALTHY},
        "the record is gone": {"applied": AppliedChange(GuardState())},
        "it is as before": {"applied": AppliedChange(GuardState(HELD))},
        "somebody has ended it": {
            "applied": AppliedChange(GuardState(replace(CONDEMNED, status=RecordStatus.SUPERSEDED)))
        },
    },
)
def test_end_of_hold_is_not_reported_unless_the_reconciler_changed_the_hold(changes):
    assert unfollowed.report_end_of_hold(override_context(ENDING, **changes)) is None


def context_without_execution(observation, **changes):
    context = build_reconciler_context(
        observation, last_deploy=FAILED_EXECUTION, running_deploy=LastExecution()
    )
    return override_context(
        context, **{"owner": FAILED_EXECUTION, "newest_state": observation.state} | changes
    )


@parametrize_by_id(
    "observation, needs_new_tasks",
    {
        "under way": (DEPLOYING, False),
        "ECS deploys nothing": (observe_sketch(ALL_OLD, RUNNING), False),
        "in a swap": (
            observe_sketch("good0 good0 good0 new1 > new1", build_record(), desired=3, n3=UNLOCKED),
            True,
        ),
    },
)
def test_an_orphan_is_ended(observation, needs_new_tasks):
    event = Orphaned("r-1", needs_new_tasks=needs_new_tasks)
    assert unfollowed.end_orphan(context_without_execution(observation)) == DutyResult(
        context_without_execution(observation), change=event
    )


FROZEN = observe_sketch(ONE_REPLACED, replace(HELD, frozen=True))


@parametrize_by_id(
    "known",
    {
        "no record": build_reconciler_context(),
        "not open": context_without_execution(FROZEN),
        "the newest execution runs": context_without_execution(
            DEPLOYING, last_deploy=RUNNING_EXECUTION
        ),
        "an earlier one runs": context_without_execution(
            DEPLOYING, running_deploy=RUNNING_EXECUTION
        ),
        "its own is not listed yet": context_without_execution(DEPLOYING, owner=LastExecution()),
    },
)
def test_deployment_is_not_an_orphan_if_closed_or_an_execution_may_be_running(known):
    assert unfollowed.end_orphan(
        override_context(known, applied=AppliedChange(GuardState(HELD)))
    ) == DutyResult(known)
    assert unfollowed.report_orphan(known) is None


@parametrize_by_id("newest", {"held": GuardState(HELD), "deleted": GuardState()})
def test_a_deployment_that_has_just_ended_is_no_orphan(newest):
    known = context_without_execution(DEPLOYING, newest_state=newest)
    assert unfollowed.end_orphan(known) == DutyResult(override_context(known, state=newest))


@parametrize_by_id(
    "status, news",
    {
        "held": (RecordStatus.HELD, (IS_HELD,)),
        "rolled back": (
            RecordStatus.ROLLING_BACK,
            (
                "Deployment r-1 is rolling back because its Step Functions execution "
                "ended unexpectedly.",
            ),
        ),
        "succeeded": (RecordStatus.SUCCEEDED, ()),
    },
)
def test_orphan_is_reported_unless_its_deployment_succeeded(status, news):
    state = GuardState(replace(HELD, status=status))
    known = build_reconciler_context(applied=AppliedChange(state))
    assert unfollowed.report_orphan(known) == DutyResult(
        override_context(known, state=state, notes={"news": news})
    )


NEW = observe_sketch("good0 > new1 | good0 | good0")
FOLLOWER = LastExecution(ARN, "follow-1", "FAILED", started=100, stopped=940)
SERVICES_ROLLING_BACK = services("new1 > good2 | good0 | good0")


def observe_after_superseded(targets, deployment):
    return with_state(
        NEW, record=build_record(targets, id=deployment, status=RecordStatus.SUPERSEDED)
    )


@parametrize_by_id(
    "known",
    {
        "a new deployment": context_without_execution(
            NEW, last_deploy=replace(FAILED_EXECUTION, started=500)
        ),
        "newer than the last follower": context_without_execution(
            NEW, last_deploy=replace(FOLLOWER, started=99)
        ),
        "not in that one's record": context_without_execution(
            observe_after_superseded("fix1", derive_record_id(ARN)), last_deploy=FOLLOWER
        ),
        "the schedule repeats it": context_without_execution(
            NEW, last_deploy=FOLLOWER, invocation=SCHEDULED
        ),
        "that one has no end": context_without_execution(
            NEW, last_deploy=replace(FOLLOWER, stopped=None), invocation=SCHEDULED, now=60
        ),
        "a freeze has ended": context_without_execution(
            observe_sketch(
                "good0 > new1",
                build_record(status=RecordStatus.HELD, primaries_when_held=("new1",), frozen=True),
            )
        ),
        "a hold goes back": context_without_execution(
            URGENT.observation, notes={"hold_rolls_back": True}, services=SERVICES_ROLLING_BACK
        ),
        "an orphan goes back": context_without_execution(DEPLOYING, services=SERVICES_ROLLING_BACK),
        "its record is gone": context_without_execution(
            DEPLOYING, services=SERVICES_ROLLING_BACK, state=GuardState()
        ),
    },
)
def test_follower_is_started_for_an_untracked_ecs_deployment(known):
    request = {"follow": True, "description": "started outside quorumshift"}
    start = StartExecution(
        Machine.DEPLOY, known.last_deploy.name, "follow", request, why="ECS is deploying s0."
    )
    assert unfollowed.start_following(known) == DutyResult(known, [start])


@parametrize_by_id(
    "known",
    {
        "no deployment": build_reconciler_context(),
        "a hold": build_reconciler_context(URGENT.observation),
        "a freeze": build_reconciler_context(replace(FROZEN, freeze_reason="It is Friday")),
        "an orphan is held": context_without_execution(DEPLOYING, state=GuardState(HELD)),
        "an orphan is back": context_without_execution(DEPLOYING, services=HEALTHY.services),
        "an event repeats none": context_without_execution(NEW, last_deploy=FOLLOWER),
        "the last has just failed": context_without_execution(
            NEW, last_deploy=FOLLOWER, invocation=SCHEDULED, now=999
        ),
        "the record is another's": context_without_execution(
            observe_after_superseded("fix1", "r-1"), last_deploy=FOLLOWER
        ),
        "the last took it in later": context_without_execution(
            observe_after_superseded("new1", derive_record_id(ARN)),
            last_deploy=replace(FOLLOWER, started=99),
        ),
    },
)
def test_follower_is_not_started_if_the_deployment_is_absent_held_or_just_attempted(known):
    """``FOLLOWER`` stopped at second 940, and the schedule only retries it after a minute."""
    assert unfollowed.start_following(known) is None
