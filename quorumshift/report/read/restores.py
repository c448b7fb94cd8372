"""Reads the restores that ``history`` lists, which ``recover`` records apart from executions."""

from typing import TYPE_CHECKING

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.snapshots.occasions import CompletedRestore
from quorumshift.wiring.recovery import RecoveryWiring

if TYPE_CHECKING:
    from quorumshift.report.read.live_service import LiveService


def fetch_restores(service: LiveService, since: float) -> list[CompletedRestore]:
    """Return the restores from ``since`` (epoch seconds) on. If they can't be read, print why."""
    if not service.configuration.raft.snapshot_days:
        return []
    try:
        with readable_errors(service.names):
            restores = service.wiring.job(RecoveryWiring).completed_restores.newest_first(since)
            return [restore for restore in restores if restore.at >= since]
    except QuorumshiftError as error:
        service.warn(f"Could not list the restores: {error}")
        return []
