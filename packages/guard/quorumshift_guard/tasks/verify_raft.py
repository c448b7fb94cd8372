"""State ``VerifyRaft``: waits until the guarded cluster is healthy and stable."""

from typing import Any

from quorumshift.domain.cluster.degraded import is_degraded
from quorumshift.domain.errors import ClusterUnsafe, DeploymentActive
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.deployment.required_safeguards import require_environment_for_revision
from quorumshift_guard.create_deployment import is_repair
from quorumshift_guard.decisions.availability import can_deploy_while_unhealthy
from quorumshift_guard.decisions.change.begin import describe_open_deployment
from tasks.verify_raft import handler as wait_until_healthy
from tasks.wiring import answers_ping, wiring

from .wiring import deployments, observe_cluster


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Check the cluster's health before a rolling deployment, and return the verdict for
    ``$.verification``.

    A deployment that has already begun, or that repairs the cluster, doesn't need a healthy
    cluster, because the guard checks again before it unlocks each node. With ``allowDegraded``, it
    needs only a quorum.
    """
    require_environment_for_revision(DeployState.read(event), wiring().settings)
    knowledge = observe_cluster()
    facts = knowledge.observation.analysis
    if can_deploy_while_unhealthy(knowledge.observation, knowledge.settings) or is_repair(
        deployments(), DeployState.read(event)
    ):
        return dict(to_json(facts.verdict))
    if facts.is_plannable and facts.observation.unsupported:
        raise ClusterUnsafe(f"the Raft check failed: {facts.verdict.sentence}")
    if DeployState.read(event).allows_degraded:
        if is_degraded(facts.observation, wiring().settings.policy):
            return dict(to_json(facts.verdict))
        # The shared check would apply the option's other effects, which are for blue/green.
        event = {**event, "request": {**event["request"], "allowDegraded": False}}
    try:
        return wait_until_healthy(event, context)
    except DeploymentActive:
        record = deployments().read_newest_record()  # it says who started that deployment
        if record and record.is_open:
            raise DeploymentActive(describe_open_deployment(record)) from None
        raise
