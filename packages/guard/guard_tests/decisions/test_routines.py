"""Tests that the control loop's inputs, duties and notifications are all wired up.

A *routine* is a list of duties.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.
"""

import inspect
from annotationlib import Format, get_annotations
from importlib import import_module
from pkgutil import iter_modules

from guard_tests.contexts import (
    HEALTHY,
    IDENTITY,
    OUTAGE,
    UNLOCK,
    build_poll_context,
    build_reconciler_context,
    build_step,
    override_context,
    parametrize_by_id,
)
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift_guard.decisions import duties, routines
from quorumshift_guard.decisions.duties import steps
from quorumshift_guard.model import alerts
from quorumshift_guard.model.loop_context import LazyInput, LoopContext, Notes
from quorumshift_guard.model.notifications import (
    DeploymentSeen,
    FailedLate,
    HealthChanged,
    NodesDown,
    NodesDue,
    NotGuarded,
    Notify,
    QuorumLost,
    ResolveAlert,
    SnapshotMissing,
    UnlockChanged,
    Waits,
)
from quorumshift_guard.model.state import GuardState, Watch
from quorumshift_guard.observer import Observer
from quorumshift_guard.views.messages import compose_for_action
from tests.sample import SETTINGS


def test_each_lazy_input_has_an_observer_method():
    readings = {name for name, value in vars(LoopContext).items() if isinstance(value, LazyInput)}
    methods = {name for name in vars(Observer) if not name.startswith("_")}
    assert readings == methods - {"build_context", "load_input"}


def test_each_duty_is_in_a_routine():
    modules = (
        import_module(f"{duties.__name__}.{found.name}") for found in iter_modules(duties.__path__)
    )
    defined = {
        function
        for module in modules
        for name, function in inspect.getmembers(module, inspect.isfunction)
        if not name.startswith("_")
        and get_annotations(function, format=Format.STRING).get("return")
        in ("DutyResult", "DutyResult | None")
    }
    listed = (value for value in vars(routines).values() if isinstance(value, routines.Routine))
    assert defined == {duty for routine in listed for duty in routine.duties}


def test_each_notification_type_has_a_distinct_message():
    examples = [
        Waits("r-1", Headline(Event.WAITS, "waits"), "It is full."),
        UnlockChanged(UNLOCK, is_on=True),
        UnlockChanged(UNLOCK, is_on=False),
        NodesDown("s1 is down.", leaderless=True),
        QuorumLost(find_lost_quorum(OUTAGE.analysis.observation)),
        NotGuarded((ProtectionGap("code", "It is gone", "look"),)),
        HealthChanged("s1 is down.", "look", is_well=False),
        FailedLate(Watch("r-1", 2000), "s1 is down.", "look"),
        ResolveAlert(alerts.OUTAGE, 900),
        DeploymentSeen("It has ended.", lost_quorum=True),
        SnapshotMissing("S3 refused it"),
        NodesDue("AWS retires s1."),
    ]
    unworded = {kind.__name__ for kind in Notify.__subclasses__()}
    assert {type(example).__name__ for example in examples} == unworded
    assert len(
        {compose_for_action(example, SETTINGS, HEALTHY).message for example in examples}
    ) == len(examples)


def test_the_schedule_renews_the_locks_before_all_else():
    assert routines.SCHEDULE.duties[0] is steps.renew_all_locks


@parametrize_by_id(
    "known, identity",
    {
        "from the cache": (build_poll_context(cache={"identity": IDENTITY}), IDENTITY),
        "read before": (build_reconciler_context(identity=IDENTITY), IDENTITY),
        "unread": (build_reconciler_context(), None),
    },
)
def test_context_without_dynamodb_has_the_state_and_identity_preloaded(known, identity):
    known = override_context(
        known, notes={"has_renewed": True, "tried_steps": (build_step(StepKind.LOCK),)}
    )
    given = routines.build_context_without_table(known, (StepKind.LOCK,))
    assert given.inputs == {"state": GuardState(), "identity": identity}
    assert given.notes == Notes(allowed_steps=(StepKind.LOCK,), has_renewed=True)
