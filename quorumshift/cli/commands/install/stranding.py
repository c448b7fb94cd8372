"""Keeps ``uninstall`` from leaving a cluster that no new task can join."""

from quorumshift.cli.options import command_line
from quorumshift.cli.service import Service
from quorumshift.config import Configuration
from quorumshift.config.keys import MANAGED
from quorumshift.install.changes import Obstacle


def check_not_stranded(service: Service, installed: Configuration) -> list[Obstacle]:
    """Return an obstacle if the service would keep running with nothing to manage its members,
    unless the operator has chosen that."""
    manages_members = installed.membership == MANAGED and not installed.deployment.observe_only
    if service.options.keep_service or not manages_members:
        return []
    uninstall = command_line("uninstall", service.options, with_file=True)
    reason = (
        "quorumshift adds this cluster's new tasks as members, and removes the stopped ones. "
        "Without it, each task that AWS replaces costs a voter, until the quorum is lost. "
    )
    if installed.adopt.service:
        reason += "Delete the service first, with the tool that created it. "
    else:
        snapshot = "save a final snapshot and " if installed.raft.snapshot_days else ""
        reason += (
            f"To {snapshot}delete the service and its data, run `{uninstall} --delete-service "
            f"{service.names.root}`. "
        )
    reason += (
        "If something else will manage the members, or you're about to install again, run "
        f"`{uninstall} --keep-service`."
    )
    return [Obstacle(reason)]
