"""Turns snapshots on for nodes without volumes, or explains that nothing backs them up."""

from typing import TYPE_CHECKING

from quorumshift.config import Configuration, choices

if TYPE_CHECKING:
    from quorumshift.adopt.running_service import RunningService

_DAYS_KEY = "raft.snapshot_days"
_DAYS_LINE = "snapshot_days = 30"


def draft_snapshot_keys(running: RunningService) -> list[str]:
    """Return the lines of ``[raft]`` that turn snapshots on if a node has no volume, or else
    suggest them. A server that needs more setup for snapshots gets only the suggestion."""
    if not _supports_snapshots(running.dialect):
        return []
    has_volumes = not any(service.empty_disks for service in running.services)
    if has_volumes or choices.kind_rules(running.dialect).own_keys.snapshots_need_setup:
        advice = "# Uncomment this key for backups to S3. See `quorumshift manual recovery` first."
        return [advice, f"# {_DAYS_LINE}"]
    return [f"{_DAYS_LINE} # the nodes have no volumes, so back up their data to S3"]


def explain_missing_backup(configuration: Configuration, *, has_volumes: bool) -> str:
    """Return the warning for a cluster with neither volumes nor snapshots, or an empty string."""
    if has_volumes or configuration.raft.snapshot_days:
        return ""
    remedy = (
        f"To save snapshots, set {_DAYS_KEY} (see `quorumshift manual recovery#snapshots`)."
        if _supports_snapshots(configuration.raft.dialect)
        else "quorumshift can't take snapshots of this server, so set up your own backups."
    )
    return (
        "This cluster has NO BACKUP: the nodes have no persistent volumes, so their data is lost "
        f"for good if all tasks stop. {remedy}"
    )


def _supports_snapshots(dialect: str) -> bool:
    # ``exclusive`` lists the keys that this server accepts and some others don't.
    return _DAYS_KEY in choices.kind_rules(dialect).own_keys.exclusive
