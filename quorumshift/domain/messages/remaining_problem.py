"""Decides whether a service still needs the operator after a deployment or its rollback."""

from quorumshift.domain.cluster.alarms import AlarmKind, find_alarm_kinds
from quorumshift.domain.cluster.degraded import (
    FULL_DATABASE_MANUAL,
    explain_rejected_writes,
    has_members,
)
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.cluster.server_problems import warn_of_refused_writes
from quorumshift.domain.execution_state import RemainingProblem

_RECOVER = "quorumshift recover"
_NO_DATA = RemainingProblem(
    "the cluster has no data",
    f"The new tasks have no data, so requests still fail. Run `{_RECOVER}` to restore a snapshot.",
    _RECOVER,
)
_STILL_DOWN = RemainingProblem(
    "the service is still down",
    "No Raft member responds, so the service is still down. If the old revision cannot start, "
    f"deploy a working one with --allow-degraded. Then run `{_RECOVER}`.",
    _RECOVER,
)


def find_remaining_problem(
    cluster: ClusterObservation, *, started_empty: bool, is_deployed: bool
) -> RemainingProblem | None:
    """Return why the cluster can't accept writes after a deployment or its rollback, if so."""
    if started_empty and not has_members(cluster):
        return _NO_DATA if is_deployed else _STILL_DOWN
    if not (kinds := find_alarm_kinds(cluster)):
        return find_refusing_server(cluster)
    command = FULL_DATABASE_MANUAL if kinds == {AlarmKind.NO_SPACE} else "quorumshift status"
    return RemainingProblem("the cluster rejects writes", explain_rejected_writes(cluster), command)


def find_refusing_server(cluster: ClusterObservation) -> RemainingProblem | None:
    """Return the problem if a team's own server is halted or full. It still counts as healthy."""
    if not (warnings := warn_of_refused_writes(cluster)):
        return None
    text = explain_rejected_writes(cluster)
    return RemainingProblem(warnings[0].title, text, "quorumshift status")


def find_data_difference(copies: Comparison | None) -> RemainingProblem | None:
    """Return the problem if the voters' copies of the data differ."""
    if copies is None or copies.agreement is not Agreement.DIFFER:
        return None
    return RemainingProblem("the nodes' data differs", copies.sentence, "quorumshift verify")
