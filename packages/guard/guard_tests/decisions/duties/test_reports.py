"""Tests the reconciler's notifications about the cluster's health.

A *gap* is a reason why the guard can't fully protect the cluster. A *late failure* happens during
the watch that follows a deployment. ``ReportedHealth`` holds the healthy tasks, followed by the
last reported count, its time, and how often it was reported.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from guard_tests.contexts import (
    ALL_NEW,
    HEALTHY,
    HELD,
    IDENTITY,
    NO_QUORUM,
    NONE_REPLACED,
    ONE_REPLACED,
    OUTAGE,
    SERVICE_MISSING,
    UNLOCK,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DEAD, DOWN, NOT_A_MEMBER, reporting
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.identity import Identity
from quorumshift.domain.messages.failure import LOOK_OUTSIDE
from quorumshift.domain.reminders import SentAlert
from quorumshift_guard.decisions.duties import reports
from quorumshift_guard.model.actions import Append, Rewrite
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.notifications import (
    FailedLate,
    NodesDown,
    NotGuarded,
    QuorumLost,
    UnlockChanged,
)
from quorumshift_guard.model.state import GuardState, Watch

ONE_DOWN = observe_sketch(n1=DOWN)
MANAGED = {"managed": True}


def test_the_end_of_an_unlock_is_reported():
    """``UNLOCK`` lasts from second 900 to 2000. ``once`` is the key that prevents duplicates."""
    plan = reports.report_unlock(
        build_reconciler_context(with_state(HEALTHY, unlock=UNLOCK), now=2000)
    )
    assert plan.actions == [UnlockChanged(UNLOCK, is_on=False, once="relocked-900")]
    assert reports.report_unlock(build_reconciler_context()).actions == []


@parametrize_by_id(
    "observation, advice",
    {
        "at rest": (
            HEALTHY,
            "run `quorumshift rollback`, unless you know that the new version is not the cause. "
            "Shortly after deployment r-1, s1 crashed",
        ),
        "in a hold": (observe_sketch(ONE_REPLACED, HELD), LOOK_OUTSIDE),
    },
)
def test_a_late_failure_is_reported_until_it_is_stored(observation, advice):
    watch = Watch("r-1", 2000, failure="s1 crashed.")
    known = build_reconciler_context(with_state(observation, watch=watch))
    message = FailedLate(watch, f"s1 crashed. {HEALTHY.health}", advice, once="failed-late-r-1")
    assert reports.report_late_failure(override_context(known, stored=GuardState())).actions == [
        message
    ]
    assert reports.report_late_failure(known) is None


@parametrize_by_id("watch", {"no watch": None, "no failure": Watch("r-1", 2000)})
def test_late_failure_is_not_reported_without_a_failed_watch(watch):
    assert (
        reports.report_late_failure(build_reconciler_context(with_state(HEALTHY, watch=watch)))
        is None
    )


def test_an_outage_counts_as_reported_only_after_its_message():
    message, note = reports.plan_outage_alerts(
        build_reconciler_context(OUTAGE, reported_outages=())
    )
    assert message.text.startswith(
        "s1 and s2 are unhealthy or unreachable. Next: check the logs for s1"
    )
    assert note == Rewrite(Journal.OUTAGES, (SentAlert("s1 s2", 1000),), may_fail=True)
    assert (
        reports.plan_outage_alerts(build_reconciler_context(OUTAGE, reported_outages=note.values))
        == []
    )


def test_an_outage_stays_the_same_when_one_of_its_tasks_stops():
    stopped = observe_sketch("good0 | good0:failed | good0", desired=1, **NO_QUORUM | {"n1": DEAD})
    known = build_reconciler_context(stopped, reported_outages=(SentAlert("s1 s2", 999),))
    assert reports.plan_outage_alerts(known) == []


def test_outage_alert_during_a_hold_explains_how_to_end_the_hold():
    known = build_reconciler_context(
        observe_sketch(ALL_NEW, HELD, **NO_QUORUM), reported_outages=()
    )
    assert reports.plan_outage_alerts(known)[0].text.endswith(
        f"Next: {HELD.explain_hold_options()}."
    )


def test_lost_quorum_alert_is_only_sent_for_managed_members_without_a_quorum():
    (message,) = reports.plan_lost_quorum_alert(build_reconciler_context(OUTAGE, settings=MANAGED))
    assert message.once.startswith("lost-quorum-")
    assert reports.plan_lost_quorum_alert(build_reconciler_context(OUTAGE)) == []
    assert reports.plan_lost_quorum_alert(build_reconciler_context(settings=MANAGED)) == []


@parametrize_by_id(
    "identity, emptied_at, then",
    {
        "lately": (Identity(), 1, LoopControl.RETURN),
        "long ago": (None, 0, LoopControl.NEXT_DUTY),
        "never": (None, None, LoopControl.NEXT_DUTY),
        "healthy since": (IDENTITY, 1, LoopControl.NEXT_DUTY),
    },
)
def test_nothing_is_reported_while_an_emptied_cluster_comes_back(identity, emptied_at, then):
    """The allowance is 1500 seconds: one reconciler interval (600) plus the node timeout (900)."""
    known = build_reconciler_context(
        observe_sketch(at=1500), identity=identity, emptied_at=emptied_at
    )
    assert (
        reports.confirm_problems(override_context(known, settings={"may_scale_to_zero": True})).then
        is then
    )


def test_missing_service_raises_unless_the_cluster_has_run_before():
    known = build_reconciler_context(replace(SERVICE_MISSING, services=()), identity=None)
    with pytest.raises(MissingResource):
        reports.confirm_problems(known)
    assert reports.confirm_problems(override_context(known, identity=IDENTITY)).sleep


@parametrize_by_id(
    "observation, configured, seconds",
    {
        "a gap": (SERVICE_MISSING, 10, 10),
        "an outage": (observe_sketch(n1=DOWN, n2=DOWN), 300, 30),
    },
)
def test_problem_is_confirmed_by_a_second_observation_after_a_pause(
    observation, configured, seconds
):
    """The pause is the stabilization time, up to 30 seconds."""
    known = build_reconciler_context(observation, policy={"stabilisation_seconds": configured})
    after = replace(override_context(known, notes={"first_observation": observation}), inputs={})
    assert reports.confirm_problems(known) == DutyResult(after, sleep=seconds)


def test_a_healthy_cluster_is_observed_once():
    expected = DutyResult(build_reconciler_context(notes={"first_observation": HEALTHY}))
    assert reports.confirm_problems(build_reconciler_context()) == expected


def report_gaps_between(first, second, **changes):
    """Run ``report_gaps`` on two consecutive observations, with no earlier alerts."""
    context = build_reconciler_context(
        second, notes={"first_observation": first}, reported_gaps=(), reported_outages=()
    )
    return reports.report_gaps(override_context(context, **changes))


@parametrize_by_id(
    "first, second, changes, codes, actions",
    {
        "healthy": (None, HEALTHY, {}, [], []),
        "a gap": (SERVICE_MISSING, SERVICE_MISSING, {}, ["service-missing"], [NotGuarded, Rewrite]),
        "a gap that is new": (HEALTHY, SERVICE_MISSING, {}, [], []),
        "a gap that is over": (
            HEALTHY,
            HEALTHY,
            {"reported_gaps": (SentAlert("a", -3000),)},
            [],
            [Rewrite],
        ),
        "a hold": (
            HEALTHY,
            observe_sketch(ONE_REPLACED, HELD),
            {},
            ["held-r-1"],
            [NotGuarded, Rewrite],
        ),
        "an outage": (OUTAGE, OUTAGE, {}, ["quorum-lost"], [NodesDown, Rewrite]),
        "an election": (HEALTHY, OUTAGE, {}, [], []),
        "an outage that is over": (
            HEALTHY,
            HEALTHY,
            {"reported_outages": (SentAlert("a", 1),)},
            [],
            [Rewrite],
        ),
        "a managed outage": (OUTAGE, OUTAGE, {"settings": MANAGED}, ["quorum-lost"], [QuorumLost]),
        "a managed election": (HEALTHY, OUTAGE, {"settings": MANAGED}, [], []),
        "the bootstrap says it": (
            OUTAGE,
            OUTAGE,
            {"notes": {"no_cluster_reason": "none"}},
            ["quorum-lost"],
            [],
        ),
    },
)
def test_problem_in_both_observations_gets_one_notification(first, second, changes, codes, actions):
    plan = report_gaps_between(first, second, **changes)
    assert [gap.code for gap in plan.context.notes.gaps] == codes
    assert [*map(type, plan.actions)] == actions


def test_a_failed_step_is_a_gap_that_is_not_repeated_at_once():
    notes = {"failed": ("denied.",)}
    message, note = report_gaps_between(HEALTHY, HEALTHY, notes=notes).actions
    assert message.gaps[0].cause == "A guard action failed: denied"
    assert note == Rewrite(Journal.GAPS, (SentAlert("lock-failed", 1000),), may_fail=True)
    assert (
        report_gaps_between(HEALTHY, HEALTHY, notes=notes, reported_gaps=note.values).actions == []
    )


THREE = ("s0/good0/0", "s1/good0/0", "s2/good0/0")
TWO = ("s0/good0/0", "s2/good0/0")


@parametrize_by_id(
    "observation, last, stored",
    {
        "down in two runs": (ONE_DOWN, ReportedHealth(TWO), ReportedHealth(TWO, 2, 1000, 1)),
        "down in a hold": (
            observe_sketch(NONE_REPLACED, HELD, n1=DOWN),
            None,
            ReportedHealth(TWO, 2, 1000, 1),
        ),
        "down for an hour": (
            ONE_DOWN,
            ReportedHealth(TWO, 2, -2600, 1),
            ReportedHealth(TWO, 2, 1000, 2),
        ),
        "a voter is lacking": (
            observe_sketch(n1=NOT_A_MEMBER),
            ReportedHealth(TWO),
            ReportedHealth(TWO, 2, 1000, 1),
        ),
        "an alarm": (
            observe_sketch(n1=reporting(alarms=("NOSPACE",))),
            ReportedHealth(THREE),
            ReportedHealth(THREE, 3, 1000, 1),
        ),
        "well again": (
            HEALTHY,
            ReportedHealth(TWO, 2, 900, 3),
            ReportedHealth(THREE, None, 1000, 1),
        ),
    },
)
def test_health_is_reported_for_a_lasting_problem_or_a_recovery(observation, last, stored):
    message, note = reports.report_health(
        build_reconciler_context(observation, reported_health=last)
    ).actions
    assert message.text.startswith(observation.health)
    assert message.is_well == (stored.reported_count is None)
    assert note == Append(Journal.HEALTH, stored)


@parametrize_by_id(
    "observation, last, stored",
    {
        "well for long": (HEALTHY, ReportedHealth(THREE, None, -9000), []),
        "down in one run": (ONE_DOWN, ReportedHealth(THREE), [ReportedHealth(TWO)]),
        "reported within the hour": (ONE_DOWN, ReportedHealth(TWO, 2, -2599, 1), []),
        "another task": (
            observe_sketch(n2={"task": "a"}),
            ReportedHealth(THREE),
            [ReportedHealth(("a", *THREE[:2]))],
        ),
    },
)
def test_brief_or_already_reported_health_change_sends_no_notification(observation, last, stored):
    plan = reports.report_health(build_reconciler_context(observation, reported_health=last))
    assert plan.actions == [Append(Journal.HEALTH, reported) for reported in stored]


@parametrize_by_id(
    "known",
    {
        "membership unknown": build_reconciler_context(OUTAGE, settings=MANAGED),
        "two services have no task": build_reconciler_context(
            observe_sketch("good0 | > good0 | > good0", desired=1)
        ),
        "unsupported": build_reconciler_context(
            observe_sketch(cluster={"unsupported": ("Twins.",)})
        ),
        "an outage": build_reconciler_context(observe_sketch(n1=DOWN, n2=DOWN)),
    },
)
def test_health_is_not_reported_for_an_outage_or_an_unsupported_cluster(known):
    assert reports.report_health(known) is None
