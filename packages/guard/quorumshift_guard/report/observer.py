"""The ``StatusReader`` for a guard in observe-only mode, which reports but never locks a task."""

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.errors import Transient
from quorumshift.domain.observe_only_text import HOW_TO_GUARD
from quorumshift.report.model.status import (
    Advice,
    Backups,
    ClusterHealth,
    GuardStatus,
    ObserverStatus,
    Status,
)
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.snapshots import read_snapshot_status
from quorumshift_guard.decisions.observe_only_summary import (
    advice_for,
    build_sample,
    describe_condition,
)
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.report.access import get_deployments, get_reader
from quorumshift_guard.report.fleet import (
    build_guard_inputs,
    find_table_gap,
)
from quorumshift_guard.report.status import describe_serving, read_nodes, recommend_repair

__all__ = ["complete_status", "describe_serving", "diagnose", "read_nodes", "recommend_repair"]


def diagnose(
    service: LiveService, health: ClusterHealth, observation: ClusterObservation, *, deploying: bool
) -> tuple[ClusterHealth, Advice]:
    """If nothing is wrong, the advice explains how to start guarding the cluster."""
    guard_observation, settings = build_guard_inputs(
        service, observation, get_reader(service).services()
    )
    sample = build_sample(guard_observation, settings)
    gap = find_table_gap(get_deployments(service))  # the other gaps are about locks
    repair = "" if deploying else recommend_repair(service, observation)
    health = replace(health, gaps=(gap,) if gap else (), repair=repair)
    if sample.quorum is False:
        health = health.without_quorum()
    if advice := advice_for(sample) or (f"{gap.fix}. {gap.cause}" if gap else ""):
        if sample.down:  # a node without a task may have no row
            advice += f". {describe_condition(sample, guard_observation)}"
        return health, Advice.of(advice)
    if not sample.nodes:  # `install` needs nodes that answer
        return health, Advice("nothing; the cluster is scaled to zero", None)
    return health, Advice(f"to guard the cluster, {HOW_TO_GUARD}", None)


def complete_status(service: LiveService, status: Status) -> Status:
    """Add the guard's latest report. Locks, holds and pauses don't apply in this mode."""
    nodes = status.health.nodes and tuple(
        replace(row, why_unlocked="") for row in status.health.nodes
    )
    return replace(
        status,
        health=replace(status.health, nodes=nodes),
        observer=_read_report(service),
        backups=Backups(read_snapshot_status(service)),
        guard=GuardStatus(" ".join(f"{risk}." for risk in get_reader(service).risks())),
    )


def _read_report(service: LiveService) -> ObserverStatus:
    try:
        state = get_deployments(service).store.named(Journal.SIGHTINGS).read()
    except Transient:
        return ObserverStatus("unknown: cannot read the guard's DynamoDB table", (), True)
    # `tally` exists only during a deployment.
    services = tuple(state.tally.services) if state and state.tally else ()
    return ObserverStatus(state.report if state else "", services, True)
