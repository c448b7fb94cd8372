"""State ``Observe``: observes the cluster for the CLI, and checks that it's the guarded one."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.state import (
    ACTIVITY_SINCE,
    COMPARE,
    ClusterState,
    parse_cluster_state,
)
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.identity import Identity
from quorumshift.domain.observe_only_text import REFUSAL
from quorumshift.domain.releases import OLDEST_SUPPORTED, VERSION, StackRelease
from quorumshift.domain.request.request import KEYS
from quorumshift.domain.serialization import to_json
from quorumshift.names import REVISIONS_IN_USE
from quorumshift_guard.decisions.identity import check_identity
from quorumshift_guard.decisions.revisions import find_previous_revision
from quorumshift_guard.model.record import RecordStatus
from tasks import observe
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Observe the cluster like ``tasks/observe.py``, and check it against the stored cluster
    identity. An event with a key of ``QUERIES`` gets that query's answer instead."""
    if (answer := observe.answer_query(QUERIES, event)) is not None:
        return answer
    app = wiring()
    fleet = deployments().fleet
    try:
        identity = deployments().store.identity.read() or Identity()
        state = parse_cluster_state(observe.handler(event, context))
    except Transient:
        if HandoverInput.read(event).goal or event.get(COMPARE):
            raise
        # `status` must show the nodes even if DynamoDB is down. It reports that outage itself.
        identity = Identity()
        observation = app.observer.of_roster(fleet.roster(None))
        state = ClusterState(
            observation, stopped=False, release=StackRelease(VERSION, KEYS, OLDEST_SUPPORTED)
        )
    static_nodes = (
        ()
        if app.settings.manages_members
        else fleet.build_roster(fleet.read_services(), deploying=False)[1]
    )
    cluster = check_identity(
        analyse_cluster(state.cluster, app.dialect, app.policy), identity, static_nodes
    )
    return dict(to_json(replace(state, cluster=cluster, lock_minutes=app.policy.lock_minutes)))


def _report_revisions_in_use(request: object) -> dict[str, Any]:
    """Add the guard's stored rollback target, which the deployment history may not show."""
    services = deployments().fleet.read_services_with_tasks()
    target = find_previous_revision(deployments().read_full_state(services), services)
    revisions = observe.QUERIES[REVISIONS_IN_USE](request)[REVISIONS_IN_USE]
    return {REVISIONS_IN_USE: [*revisions, target] if target else revisions}


def _report_activity(since: float) -> dict[str, Any]:
    """Tell the GitHub action about the deployments since this time, in epoch seconds."""
    if wiring().settings.observe_only:
        return {"refusal": REFUSAL}
    given_up = deployments().fleet.given_up_since(float(since))
    active = deployments().active() or ""
    record = deployments().read_newest_record()
    held = bool(record and record.id == active and record.status is RecordStatus.HELD)
    return {"active": active, "held": held, "givenUp": given_up}


QUERIES: dict[str, observe.Query] = {
    **observe.QUERIES,
    REVISIONS_IN_USE: _report_revisions_in_use,
    ACTIVITY_SINCE: _report_activity,
}
