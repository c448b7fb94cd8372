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
from quorumshift.guard.decisions.identity import check_identity
from quorumshift.guard.decisions.revisions import find_previous_revision
from quorumshift.guard.model.record import RecordStatus
from quorumshift.names import LAUNCHERS, REVISIONS_IN_USE, TRY_CLIENT_SECRET, VARIABLES
from tasks.observe import handler as observe
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Observe the cluster like ``tasks/observe.py``, and check it against the stored cluster
    identity.

    If the event has ``ACTIVITY_SINCE``, report the deployment activity since that time instead.
    """
    if event.get(VARIABLES) or event.get(LAUNCHERS) or TRY_CLIENT_SECRET in event:
        return observe(event, context)
    app = wiring()
    fleet = deployments().fleet
    if REVISIONS_IN_USE in event:
        services = fleet.read_services_with_tasks()
        # The guard stores its own rollback target, which the deployment history may not show.
        target = find_previous_revision(deployments().read_full_state(services), services)
        revisions = observe(event, context)[REVISIONS_IN_USE]
        return {REVISIONS_IN_USE: [*revisions, target] if target else revisions}
    if ACTIVITY_SINCE in event:
        if app.settings.observe_only:
            return {"refusal": REFUSAL}
        given_up = fleet.given_up_since(float(event[ACTIVITY_SINCE]))
        active = deployments().active() or ""
        record = deployments().read_newest_record()
        held = bool(record and record.id == active and record.status is RecordStatus.HELD)
        return {"active": active, "held": held, "givenUp": given_up}
    try:
        identity = deployments().store.identity.read() or Identity()
        state = parse_cluster_state(observe(event, context))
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
