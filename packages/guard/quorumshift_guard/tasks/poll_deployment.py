"""State ``PollDeployment``, and the states of the other phases: advances a rolling deployment."""

from typing import Any

from quorumshift.domain.deployment.poll import build_poll_metrics
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.rules import Phase
from quorumshift.domain.text import as_json
from quorumshift_guard.decisions import snapshots
from quorumshift_guard.model.payload_compaction import pack_poll
from quorumshift_guard.model.poll_state import PollState
from tasks.wiring import answers_ping, wiring

from .wiring import advance_deployment


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the guard's control loop for up to ``pollSeconds``, log the metrics, and return the
    deployment's status for ``$.observation``."""
    state = DeployState.read(event)
    previous = state.read_optional_section(PollState, "observation")
    first = PollState.create_initial(
        state.deployment.id, wiring().clock.now(), state.timing.deadline_seconds, Phase.REPLACING
    )
    poll = advance_deployment(state, previous or first)
    print(as_json(build_poll_metrics(wiring().settings.store, poll, previous), indent=None))
    result = dict(pack_poll(poll, event, "observation"))
    if snapshots.is_due(poll, state.saved):
        result["triesSnapshot"] = True
    return result
