"""Function ``PollRollback``, in the state ``RollingBack``: replaces the new nodes by old ones."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.rollback import RollbackDecision
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.usecases.deployment.poll_deployment import RollbackStatus
from quorumshift_guard.model.payload_compaction import pack_poll
from quorumshift_guard.model.poll_state import WAIT, PollState
from quorumshift_guard.stop_deployment import hold_if_stuck
from tasks.wiring import answers_ping, wiring

from .wiring import advance_deployment, deployments

_OPPOSITE_COLOUR = {Colour.BLUE: Colour.GREEN, Colour.GREEN: Colour.BLUE, Colour.NONE: Colour.NONE}
"""In a report, blue is the revision from before."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the guard's control loop for the rollback, and return its status for ``$.rollback``.

    There's nothing to roll back if a later deployment has replaced this one. Raises
    ``RollbackFailed`` and ``DeploymentHeld``.

    The colours are swapped, because the guard calls its target green, whereas a report always calls
    the old revision blue.
    """
    state = DeployState.read(event)
    deployment_id = state.deployment.id
    deployment_poll = state.read_optional_section(PollState, "observation")
    if deployment_poll and deployment_poll.deployment.replaced_by:
        done = RollbackStatus(
            RollbackDecision.DONE,
            reason="",
            waited=0,
            undo=None,
            deployment=deployment_poll.deployment,
            cluster=None,
        )
        return dict(to_json(done))
    previous = PollState.create_initial(
        deployment_id, wiring().clock.now(), state.timing.deadline_seconds, Phase.ROLLING_BACK
    )
    if stored := get_mapping(event, "rollback").get("poll"):
        previous = from_json(PollState, stored)
    poll = advance_deployment(state, previous)
    hold_if_stuck(deployments(state), poll)
    cluster = poll.cluster
    if cluster:
        nodes = (replace(node, colour=_OPPOSITE_COLOUR[node.colour]) for node in cluster.nodes)
        cluster = replace(cluster, nodes=tuple(nodes))
    status = RollbackStatus(
        RollbackDecision.WAIT if poll.assessment in (None, WAIT) else RollbackDecision.DONE,
        poll.waits_for,
        poll.waited,
        poll.deployment.undone_by,
        poll.deployment,
        cluster,
    )
    return {
        **to_json(status),
        "poll": pack_poll(replace(poll, cluster=None), event, "rollback"),
    }
