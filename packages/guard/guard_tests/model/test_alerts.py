"""Tests which alerts page the operator, and when an alert is resolved.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.

``OpenAlert`` takes the event, when it was first sent, and whether it paged.
"""

from dataclasses import replace
from types import SimpleNamespace

from guard_tests.contexts import (
    HEALTHY,
    HELD,
    NO_QUORUM,
    ONE_REPLACED,
    OUTAGE,
    RUNNING,
    SERVICE_MISSING,
    UNLOCK,
    build_reconciler_context,
    observe_sketch,
    override_context,
    parametrize_by_id,
    with_state,
)
from guard_tests.observations import DEAD, DOWN, reporting
from guard_tests.situations import build_record
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift_guard.decisions.duties import all_clear, reports
from quorumshift_guard.model import alerts
from quorumshift_guard.model.actions import Rewrite
from quorumshift_guard.model.alerts import KINDS, OpenAlert, Severity, add_open_alert
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.notifications import HealthChanged, ResolveAlert
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import Watch

ONE_DOWN = observe_sketch(n1=DOWN)
UNREACHABLE = observe_sketch(**NO_QUORUM | {"n0": DOWN})
STOPPED = replace(
    UNREACHABLE,
    analysis=replace(
        UNREACHABLE.analysis, observation=replace(UNREACHABLE.analysis.observation, nodes=())
    ),
)
FIVE = " | ".join(["good0"] * 5)


def test_every_event_has_a_kind():
    events = [event for event in Event if event not in (Event.MISROUTED, Event.UNFINISHED)]
    assert [alerts.get_alert_kind(event).event for event in events] == events


def test_every_critical_alert_has_a_resolved_notification():
    assert all(kind.all_clear for kind in KINDS if kind.severity is Severity.CRITICAL)


def test_repeated_alert_keeps_its_start_time_and_paged_flag():
    known = (OpenAlert("held", 1, False), OpenAlert("unhealthy", 2, True))
    assert add_open_alert(known, OpenAlert("unhealthy", 3, False)) == known[::-1]


def _maintenance_due_for(*nodes):
    return {"maintenance": (SimpleNamespace(nodes=nodes), None)}


@parametrize_by_id(
    "event, observation, changes, is_over",
    {
        "a majority is back": ("outage", ONE_DOWN, {}, True),
        "the outage lasts": ("outage", OUTAGE, {}, False),
        "nobody answers": ("outage", UNREACHABLE, {"settings": {"managed": True}}, False),
        "a service is gone": ("outage", SERVICE_MISSING, {}, False),
        "it was reported meanwhile": ("outage", HEALTHY, {"invocation": {"began": 500}}, False),
        "whole after the watch": ("failed-late", HEALTHY, {}, True),
        "one still fails": ("failed-late", ONE_DOWN, {}, False),
        "the watch remembers": (
            "failed-late",
            with_state(HEALTHY, watch=Watch("r-1", 2000, failure="s1 crashed")),
            {},
            False,
        ),
        "a hold is left": (
            "not-guarded",
            HEALTHY,
            {"notes": {"gaps": (ProtectionGap("held-r-1", "", ""),)}},
            True,
        ),
        "a gap is left": (
            "not-guarded",
            HEALTHY,
            {"notes": {"gaps": (ProtectionGap("lock-failed", "", ""),)}},
            False,
        ),
        "a gap is not confirmed": ("not-guarded", replace(HEALTHY, outsiders=("far",)), {}, False),
        "no node is left to show a gap": ("not-guarded", STOPPED, {}, False),
        "a node is unlocked": ("not-guarded", with_state(HEALTHY, unlock=UNLOCK), {}, False),
        "the hold lasts": ("held", observe_sketch(ONE_REPLACED, HELD), {}, False),
        "the hold has ended": ("held", HEALTHY, {}, True),
        "a stuck rollback has left a voter down": ("held", ONE_DOWN, {}, False),
        "a node is due": ("nodes-due", HEALTHY, _maintenance_due_for("n1"), False),
        "none is due": ("nodes-due", HEALTHY, _maintenance_due_for(), True),
    },
)
def test_alert_is_resolved_only_when_the_recovery_is_observed(event, observation, changes, is_over):
    known = build_reconciler_context(
        observation, troubles=(OpenAlert(event, 500, True),), **changes
    )
    actions = all_clear.resolve_alerts(known).actions
    assert [action.kind.event for action in actions if isinstance(action, ResolveAlert)] == [
        event
    ] * is_over


def test_repair_loop_resolves_an_outage_that_it_observed_once_the_cluster_recovers():
    assert all_clear.report_end_of_outage(build_reconciler_context()) is None
    known = build_reconciler_context(history={"down_since": 400})
    assert all_clear.report_end_of_outage(override_context(known, observation=OUTAGE)) is None
    plan = all_clear.report_end_of_outage(
        override_context(known, troubles=(OpenAlert("outage", 500, True),))
    )
    assert plan.actions == [Rewrite(Journal.OUTAGES, ()), ResolveAlert(alerts.OUTAGE, 500)]


@parametrize_by_id(
    "observation, can_wait",
    {
        "one of three": (ONE_DOWN, False),
        "one of five": (observe_sketch(FIVE, n1=DOWN), True),
        "the server's alarm": (observe_sketch(FIVE, n1=reporting(alarms=("NOSPACE",))), False),
    },
)
def test_unhealthy_node_is_not_urgent_if_the_cluster_tolerates_another_failure(
    observation, can_wait
):
    last = ReportedHealth(tuple(sorted(node.task for node in observation.analysis.health.healthy)))
    plan = reports.report_health(build_reconciler_context(observation, reported_health=last))
    assert plan.actions[0].can_wait is can_wait


CANARY_DOWN = observe_sketch(ONE_REPLACED, RUNNING, n2=DOWN)
ROLLING_BACK = replace(RUNNING, status=RecordStatus.ROLLING_BACK)
RESTARTING = "good0 | good0 | new1:failed good2 > good2"
SHARED = "good0 good0 new1 > new1"


@parametrize_by_id(
    "observation, changes, pages",
    {
        "the canary hasn't joined": (CANARY_DOWN, {}, False),
        "it is being rolled back": (
            observe_sketch(RESTARTING, ROLLING_BACK, n3=DOWN, at=1899),
            {},
            False,
        ),
        "the rollback is stuck": (
            observe_sketch(RESTARTING, ROLLING_BACK, n3=DOWN, at=1900),
            {},
            True,
        ),
        "the deployment is held": (observe_sketch(ONE_REPLACED, HELD, n2=DOWN), {}, True),
        "no execution runs": (CANARY_DOWN, {"notes": {"is_followed": False}}, True),
        "an unlock prevents the rollback": (with_state(CANARY_DOWN, unlock=UNLOCK), {}, True),
        "an old node is down": (observe_sketch(ONE_REPLACED, RUNNING, n1=DOWN), {}, True),
        "an old node has no task": (
            observe_sketch(
                "good0 | good0:failed | new1:failed good2 > good2", ROLLING_BACK, desired=1, n1=DEAD
            ),
            {},
            True,
        ),
        "two nodes are down": (
            observe_sketch("good0 | good0 | new1 | good0 | good0", RUNNING, n2=DOWN, n3=DOWN),
            {},
            True,
        ),
        "the server raises an alarm": (
            observe_sketch(ONE_REPLACED, RUNNING, n2=DOWN, n1=reporting(alarms=("NOSPACE",))),
            {},
            True,
        ),
        "a new task of a shared service": (
            observe_sketch(SHARED, build_record(), n2=DOWN),
            {},
            False,
        ),
        "an old task of a shared service": (
            observe_sketch("good0 good0 good0 new1:failed > new1", build_record(), n1=DOWN),
            {},
            True,
        ),
    },
)
def test_a_failed_canary_pages_only_if_the_deployment_cannot_handle_it(observation, changes, pages):
    """The canary was created at second 100. It and its rollback each get the 900-second node
    timeout, which lasts until second 1900."""
    last = ReportedHealth(tuple(sorted(node.task for node in observation.analysis.health.healthy)))
    known = build_reconciler_context(observation, reported_health=last, notes={"is_followed": True})
    actions = reports.report_health(override_context(known, **changes)).actions
    assert any(isinstance(action, HealthChanged) for action in actions) is pages


def test_a_deployment_does_not_silence_the_reminder_of_an_open_alert():
    healthy = tuple(sorted(node.task for node in CANARY_DOWN.analysis.health.healthy))
    last = ReportedHealth(healthy, reported_count=2, reported_at=CANARY_DOWN.at - 3600, times=1)
    known = build_reconciler_context(CANARY_DOWN, reported_health=last, notes={"is_followed": True})
    assert isinstance(reports.report_health(known).actions[0], HealthChanged)


@parametrize_by_id(
    "observation, tolerance",
    {"whole": (HEALTHY, 1), "lost": (OUTAGE, -1), "unreachable": (UNREACHABLE, None)},
)
def test_the_tolerance_is_measured_if_it_is_known(observation, tolerance):
    assert (
        reports.measure_tolerance(build_reconciler_context(observation)).context.notes.tolerance
        == tolerance
    )
