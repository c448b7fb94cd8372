"""State ``Repair``: keeps the voters in sync with the tasks when no deployment is doing so."""

from typing import Any

from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift_guard.decisions import routines
from quorumshift_guard.decisions.duties.reconciler import is_watch
from quorumshift_guard.decisions.pacing import MAX_POLL_SECONDS
from quorumshift_guard.model.loop_context import Invocation
from quorumshift_guard.model.poll_state import PollState, RepairLoopState
from tasks.wiring import answers_ping, wiring

from .wiring import deployments, run_routine


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run one round of repairing or watching the cluster outside a deployment. Return whether it's
    done, or how long to pause, for ``$.repair``.

    Raises ``Transient``.
    """
    now = wiring().clock.now()
    execution_name = str(get_mapping(event, "execution").get("name"))
    try:
        previous = from_json(RepairLoopState, event["repair"])
    except KeyError, ValueError:  # the first round, or a watch that began before an upgrade
        previous = RepairLoopState(PollState.without_execution(now))
    invocation = Invocation(
        now, previous.poll, MAX_POLL_SECONDS, execution=execution_name, polls=previous.polls
    )
    routine = routines.WATCH if is_watch(execution_name) else routines.REPAIR
    if wiring().settings.observe_only:
        routine = routines.OBSERVE_CLOSELY
    knowledge = run_routine(routine, invocation, deployments(execution=execution_name))
    pause = knowledge.notes.next_poll_seconds
    return dict(
        to_json(RepairLoopState(knowledge.poll, previous.polls + 1, pause or 0, done=pause is None))
    )
