"""State ``VerifyRaft``: waits until the Raft cluster is stable, and its copies agree."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.deployment.required_safeguards import require_safeguards_for_revision
from quorumshift.usecases.deployment.verify_raft import RaftVerifier
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Wait until the cluster is healthy enough to deploy, and return ``$.verification``.

    Raises ``ClusterUnsafe``, ``ClusterUnsettled``, ``DeploymentActive`` and ``DeploymentRefused``.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    require_safeguards_for_revision(state, app.settings, lambda: app.alarms.describe())
    verifier = RaftVerifier(
        observer=app.observer.allow_degraded(state.allows_degraded),
        find_active_deployment=lambda: app.deployments.active(),
        read_alarms=lambda: app.alarms.describe(),
        find_blue_alarms=deploying.find_blue_alarms,
        search_for_data=lambda: deploying.data_search.search_all_tasks(),
        list_other_routes=deploying.list_other_routes,
        is_blue_green=not event.get("nodeByNode"),
        declines_backups=app.settings.declines_backups,
    )
    return verifier.verify(state)
