"""State ``CreateDeployment``: starts the deployment, or adopts that of an earlier attempt."""

from typing import Any

from quorumshift.domain.deployment.empty_start import move_approval_before_traffic
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.deployment.required_safeguards import may_roll_back
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Start the blue/green deployment, suspend auto scaling, and return the ID for
    ``$.deployment``. If an earlier attempt already started the deployment, adopt that one.

    Raises ``DeploymentActive``, ``DeploymentRefused``, ``StoppedForAnother`` and ``Transient``.
    Scaling is suspended after the start, so that a refused start leaves nothing behind.
    """
    app = wiring()
    deploying = app.job(DeploymentWiring)
    state = DeployState.read(event)
    request, execution = state.request, state.execution
    deploying.preflight.wait_for_handovers(
        execution.id, execution.start_time, supersedes=state.supersedes_handover
    )
    revision, approval = state.revision, request.approval
    tests_restores = app.settings.tests_restores
    # The mark is stored in the deployment, so that hooks can read its execution and options.
    mark = build_metadata(
        execution.id,
        revision.new,
        revision.old,
        irreversible=state.irreversible,
        approve=move_approval_before_traffic(approval) if state.starts_empty else approval,
        previous_digest=revision.serves,
        ignored_alarms=state.ignored_alarms,
        ignores_all_alarms=request.ignore_alarms,
        allows_degraded=state.allows_degraded,
        starts_empty=state.starts_empty,
        is_urgent=tests_restores and bool(request.ignore_firing_alarms),
        is_rollback=tests_restores and may_roll_back(request, revision),
        accepts_data_loss=bool(request.accept_data_loss),
    )
    # Without a cluster, a gradual shift would only prolong the outage.
    shift = app.blue_green.all_at_once if state.starts_empty else request.deployment_config
    deploying.ownership.begin_creation(state)
    started = deploying.starter.start(
        revision.new,
        shift,
        request.description,
        mark,
        execution.start_time,
        ignore_alarms=request.ignore_alarms or state.starts_empty,
    )
    suspended = app.scaling.suspend(started.id)
    deploying.ownership.end_creation(state)
    return {**to_json(started), "scalingSuspended": suspended}
