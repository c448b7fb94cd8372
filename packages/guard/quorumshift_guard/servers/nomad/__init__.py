"""The servers of Nomad 1.4 and later, unmodified."""

from types import MappingProxyType
from typing import TYPE_CHECKING

from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift_guard.servers.autopilot import AutopilotKind, Table

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings

_LOCAL_READ_QUERY = "stale&namespace=*"
"""Reads all namespaces from the server's own copy of the data."""


class Nomad(AutopilotKind):
    name = "nomad"
    title = "Nomad"
    images = (name,)
    defaults = MappingProxyType({"raft.port": 4646, "raft.peer_port": 4647})
    oldest = (1, 4)
    transfers_from = (1, 7)
    transfer = ("PUT", "operator/raft/transfer-leadership")
    join = "agent/join?address={gossip}"
    snapshot = "operator/snapshot"
    rights = "a management token"
    rights_test = ("GET", "operator/raft/configuration")
    tables = (
        Table(
            "the jobs",
            f"jobs?{_LOCAL_READ_QUERY}",
            "{0[Namespace]} {0[ID]} {0[JobModifyIndex]}".format,
        ),
        Table(
            "the variables",
            f"vars?{_LOCAL_READ_QUERY}",
            "{0[Namespace]} {0[Path]} {0[ModifyIndex]}".format,
        ),
    )
    whole_snapshots_from = (1, 9)  # hashicorp/nomad issue 23665

    def find_irreversible_upgrades(self, settings: Settings) -> IrreversibleUpgrades:
        """Declare minor upgrades irreversible as soon as a new server starts. According to "Upgrade
        Nomad", a downgrade requires provisioning the cluster again."""
        return IrreversibleUpgrades(self.images, MINOR, at_first_start=True)


KIND = Nomad()
