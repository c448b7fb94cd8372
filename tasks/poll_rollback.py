"""State ``PollRollback``: observes the rollback, and has the votes moved back to blue."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.deployment.poll_deployment import PollIntervals, RollbackStatus
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Poll the rollback, and return its status for ``$.rollback``.

    Raises ``RollbackFailed`` and ``CannotRollBack``.
    """
    deploying = wiring().job(DeploymentWiring)
    state = DeployState.read(event)
    intervals = PollIntervals.from_state(state)
    previous = state.read_optional_section(RollbackStatus, "rollback")
    if previous is None:  # no wait precedes the first poll
        intervals = replace(intervals, seconds_saved=intervals.poll_seconds)
    missed = state.missed_of_rollback.count
    return dict(
        to_json(deploying.monitor.poll_rollback(state.deployment.id, previous, intervals, missed))
    )
