"""The servers of Nomad 1.4 and later, unmodified."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING

from quorumshift.guard.model.versions import MINOR, IrreversibleUpgrades
from quorumshift.servers.autopilot import AutopilotKind, Table

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings

_EVERY = "stale&namespace=*"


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
        Table("the jobs", f"jobs?{_EVERY}", "{0[Namespace]} {0[ID]} {0[JobModifyIndex]}".format),
        Table(
            "the variables", f"vars?{_EVERY}", "{0[Namespace]} {0[Path]} {0[ModifyIndex]}".format
        ),
    )
    whole_snapshots_from = (1, 9)  # hashicorp/nomad issue 23665

    def one_way(self, settings: Settings) -> IrreversibleUpgrades:
        """By "Upgrade Nomad", a server can be downgraded only by provisioning the cluster anew."""
        return IrreversibleUpgrades(self.images, MINOR, at_first_start=True)


KIND = Nomad()
