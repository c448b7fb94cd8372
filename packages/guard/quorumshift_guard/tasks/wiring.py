"""Wires the guard. Each invocation gets its own loop, because that remembers what it has read.

The decisions are imported where they are used, so a function compiles only what it runs.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, cast

from quorumshift.domain.deployment.poll import TOLERANCE, build_embedded_metrics
from quorumshift.domain.text import as_json
from quorumshift_guard.model.loop_context import Invocation, LoopContext
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.state import GuardState
from tasks.wiring import wiring

if TYPE_CHECKING:
    from quorumshift.domain.execution_state import DeployState
    from quorumshift.usecases.repairs.periodic import PeriodicResult
    from quorumshift_guard.decisions.routines import Routine
    from quorumshift_guard.deployments import RollingDeployments
    from quorumshift_guard.observer import Observer


def deployments(requester: DeployState | str = "guard", execution: str = "") -> RollingDeployments:
    """Return the guard's interface to its deployment records and ECS services.

    Its actions are logged as requested by ``requester``: an execution's initiator, or a cause such
    as "schedule".
    """
    records = cast("RollingDeployments", wiring().deployments)
    if isinstance(requester, str):
        return records.on_behalf_of(requester, execution)
    request = requester.known_request
    initiator = request.initiator if request else ""
    return records.on_behalf_of(initiator or "guard", requester.execution.name)


def _build_observer(records: RollingDeployments) -> Observer:
    """Build the observer of one invocation."""
    from quorumshift_guard.observer import Observer

    if records.settings.raft_secret:
        wiring().access.expect_rotation()
    return Observer(records, records.executor.ports)


def run_routine(
    routine: Routine, invocation: Invocation, records: RollingDeployments
) -> LoopContext:
    """Run the guard's control loop with this routine, and return what it observed and decided."""
    from quorumshift_guard.loop import Loop

    observer = _build_observer(records)
    with records.executor.log.batch():
        return Loop(observer, records, observer.build_context(invocation)).run(routine)


def advance_deployment(state: DeployState, previous: PollState) -> PollState:
    """Run the control loop on a deployment or rollback for one polling interval, and return the new
    status."""
    from quorumshift.domain.rules import Phase
    from quorumshift_guard.decisions import pacing, routines

    seconds = min(state.timing.poll_seconds, pacing.MAX_POLL_SECONDS)
    previous = replace(previous, cache=unpack_last_cache(state.data))
    snapshot = None if previous.phase is Phase.ROLLING_BACK else state.saved
    invocation = Invocation(wiring().clock.now(), previous, seconds, snapshot=snapshot)
    return run_routine(routines.POLL, invocation, deployments(state)).poll


def reconcile(*, is_scheduled: bool, maintains: bool) -> PeriodicResult:
    """Run the control loop for the schedule or an event, and log the fault tolerance metric.

    With ``maintains``, it also checks for nodes that AWS is going to stop.
    """
    from quorumshift.usecases.repairs.periodic import PeriodicResult
    from quorumshift_guard.decisions import routines
    from quorumshift_guard.decisions.gaps import is_hold

    now = wiring().clock.now()
    invocation = Invocation(
        now,
        PollState.without_execution(now),
        is_scheduled=is_scheduled,
        checks_maintenance=maintains,
    )
    routine, requester = (
        (routines.SCHEDULE, "schedule") if is_scheduled else (routines.EVENT, "event")
    )
    if wiring().settings.observe_only:
        routine = routines.OBSERVE_ON_SCHEDULE if is_scheduled else routines.OBSERVE
    notes = run_routine(routine, invocation, deployments(requester)).notes
    if notes.tolerance is not None:
        print(
            as_json(
                build_embedded_metrics(wiring().settings.store, now, {TOLERANCE: notes.tolerance}),
                indent=None,
            )
        )
    gaps = tuple(gap for gap in notes.gaps if not is_hold(gap))
    return PeriodicResult(notes.done, notes.failed, notes.news, gaps)


def observe_cluster() -> LoopContext:
    """Observe the cluster once, without the stored state."""
    now = wiring().clock.now()
    observer = _build_observer(deployments())
    knowledge = observer.build_context(Invocation(now, PollState.without_execution(now)))
    return observer.load_input(
        LoopContext.observation.name, knowledge.with_input(LoopContext.state, GuardState())
    )
