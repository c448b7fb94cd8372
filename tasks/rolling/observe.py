"""State ``Observe``: for a command it also checks that the guarded cluster is the one that
answers."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.state import (
    ACTIVITY_SINCE,
    COMPARE,
    ClusterState,
    parse_cluster_state,
)
from quorumshift.domain.data import to_json
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.facts import derive_facts
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.observing import REFUSAL
from quorumshift.domain.releases import VERSION, StackRelease
from quorumshift.domain.request.request import KEYS
from quorumshift.guard.decisions.identity import recognised
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import Status
from tasks.observe import handler as observe
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Observe the cluster, and check its identity. Takes and returns the same data as
    ``tasks/observe.py``, but see ``ACTIVITY_SINCE``."""
    wired = wiring()
    fleet = deployments().fleet
    if ACTIVITY_SINCE in event:
        if wired.settings.observe_only:
            return {"refusal": REFUSAL}
        given_up = fleet.given_up_since(float(event[ACTIVITY_SINCE]))
        active = deployments().active() or ""
        record = deployments().newest()
        held = bool(record and record.id == active and record.status is Status.HELD)
        return {"active": active, "held": held, "givenUp": given_up}
    try:
        identity = deployments().store.identity.read() or Identity()
        state = parse_cluster_state(observe(event, context))
    except Transient:
        if HandoverInput.read(event).goal or event.get(COMPARE):
            raise
        # `status` must show the nodes without the table, and says itself that it lacks that.
        identity = Identity()
        observation = wired.observer.of_roster(fleet.roster(None))
        state = ClusterState(observation, stopped=False, release=StackRelease(VERSION, KEYS))
    static = (
        () if wired.settings.manages_members else fleet.tasks(fleet.services(), deploying=False)[1]
    )
    cluster = recognised(derive_facts(state.cluster, wired.dialect, wired.policy), identity, static)
    return dict(to_json(replace(state, cluster=cluster, lock_minutes=wired.policy.lock_minutes)))
