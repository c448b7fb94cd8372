"""States ``SaveSnapshot`` and ``SaveSnapshotAgain``, and the scheduled snapshots."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift_guard.create_deployment import save_snapshot
from quorumshift_guard.model.journals import Journal
from tasks.save_snapshot import CLEANUP_SECONDS, save_if_due
from tasks.save_snapshot import handler as save
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Save a snapshot for a deployment, and return the result for ``$.saved``.

    The snapshot schedule also invokes this, and so does the CLI, with a voter's ``address``.
    """
    if event.get("address"):
        return save(event, context)
    seconds = context.get_remaining_time_in_millis() / 1000 - CLEANUP_SECONDS
    if event.get(DAILY):
        store = deployments("schedule").store
        record = store.named(Journal.BACKUP)
        save_if_due(seconds, record, lambda: store.load().has_open_deployment, store.identity.read)
        return {}
    state = DeployState.read(event)
    deadline = wiring().clock.now() + seconds
    return save_snapshot(deployments(state), state, deadline)
