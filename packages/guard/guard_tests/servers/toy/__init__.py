"""Defines a minimal read-only server kind for tests. Its nodes report their Raft groups at ``GET
/state``."""

from collections.abc import Sequence
from dataclasses import dataclass
from types import ModuleType
from typing import Any

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import in_parallel
from quorumshift.adapters.http import post
from quorumshift.config.keys import ConfigExtension, key
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.servers.base import ServerKind


@dataclass(frozen=True)
class Groups:
    """``[raft.toy]``: the toy's groups."""

    replicas: int = key(3, least=1, most=9)
    """How many replicas each group needs."""


@dataclass
class ToyRaft:
    abilities = frozenset()

    dialect: Capabilities
    port: int
    replicas: int

    def observe(self, addresses: Sequence[str]) -> RaftView:
        reports = dict(zip(addresses, in_parallel(self._report, addresses), strict=True))
        members = tuple(
            RaftMember(report.raft_id, address, RaftRole.VOTER)
            for address, report in reports.items()
        )
        return RaftView(members, MemberListSource.CONFIRMED, reports)

    def _report(self, address: str) -> MemberStatus:
        state = post(address, self.port, "/state", {}, 30, method="GET").body
        under_replicated = [
            name for name, count in state["groups"].items() if count < self.replicas
        ]
        alarms = tuple(f"The group {name} lacks a replica." for name in under_replicated)
        return MemberStatus(address, 1, state["leader"], 9, 9, alarms=alarms)


class Toy(ServerKind):
    name = "toy"
    own_keys = ConfigExtension(Groups, defaults={"raft.port": 4222})
    full_capabilities = Capabilities(name, 0, leadership_transfer=False, removal=False)

    def client(self, settings: Settings, access: Access, aws: Any) -> Any:
        return ToyRaft(self.capabilities(), settings.raft_port, settings.raft_options.replicas)

    def checks(self) -> ModuleType:
        from guard_tests.servers.toy import doctor

        return doctor


KIND = Toy()
