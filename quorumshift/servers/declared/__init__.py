"""Any clustered server, by what ``[raft.declared]`` says of it.

It has no member list. Each task is a node, and says only whether it is ready. So the guard keeps
"never two nodes down", and sees neither a quorum nor the copies of the data.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import ConfigExtension
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from argparse import Namespace
    from types import ModuleType

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.doctor.checks import Group
    from quorumshift.domain.handover.steps import StepKind
    from quorumshift.guard.model.versions import IrreversibleUpgrades
    from quorumshift.ports.raft import RaftControl
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Declared(ServerKind):
    name = "declared"

    # Configuration

    @property
    def own_keys(self) -> ConfigExtension:
        from quorumshift.servers.declared.config import KEYS

        return KEYS

    counts_votes = False

    def server(self, configuration: Configuration) -> str:
        return configuration.raft.options.server or self.name

    # Running

    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=0,
        leadership_transfer=False,
        removal=False,
        membership_list=False,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift.servers.declared.control import DeclaredNodes

        port, dialect = settings.raft_port, self.full_capabilities
        return DeclaredNodes(settings.raft_options, port, access, dialect)

    def requests(self, settings: Settings) -> frozenset[StepKind]:
        from quorumshift.domain.handover.steps import StepKind

        keys = {"drain": StepKind.DRAIN, "done": StepKind.DONE, "handover": StepKind.TRANSFER}
        return frozenset(kind for key, kind in keys.items() if getattr(settings.raft_options, key))

    def one_way(self, settings: Settings) -> IrreversibleUpgrades | None:
        from quorumshift.servers.declared.upgrades import ONE_WAY

        return ONE_WAY.get(settings.raft_options.server)

    def checks_replacements(self, settings: Settings) -> bool:
        from quorumshift.servers.declared.shards import keeps_shards_in_place

        return keeps_shards_in_place(settings.raft_options)

    def find_data_directories(self, container: Mapping[str, Any]) -> tuple[str, ...]:
        from quorumshift.servers.declared.shards import find_data_directories

        return find_data_directories(container)

    # Provisioning

    def is_called(self, configuration: Configuration) -> bool:
        return bool(configuration.raft.options.calls)

    # Doctor, probe and adoption

    manual = "docs/servers/any-server.md"
    has_raft_check = True
    raft_check_reads_file = True

    def may_lose_disk(self, settings: Settings) -> bool:
        return bool(settings.raft_options.empty_disk)

    def judge_task(self, settings: Settings, definition: Mapping[str, Any]) -> Iterable[Finding]:
        from quorumshift.servers.declared.upgrades import why_outdated

        table, containers = settings.raft_options, definition.get("containerDefinitions") or ()
        risks = {
            "ready": "the guard cannot verify that a new node has caught up",
            "spare": "the guard cannot verify that a node is safe to stop",
            "leader": "the leader may not be replaced last",
        }
        for question, name in table.containers.items():
            if any(one["name"] == name and one.get("healthCheck") for one in containers):
                yield Finding(question, f"the {name} container has a health check")
            else:
                seen = (
                    f"the {name} container is missing or has no health check, so {risks[question]}"
                )
                fix = (
                    "add the container definition that `quorumshift doctor` prints, or fix "
                    f"raft.declared.{question}_container"
                )
                is_absent = all(one["name"] != name for one in containers)
                yield Finding(question, seen, fix, unsure=question != "ready" and is_absent)
        if why := why_outdated(table):
            fix = (
                f"run `quorumshift init --server {table.server} --config preset.toml`, copy "
                "the new keys under [raft] and [raft.declared] to your configuration, and update "
                "the guard"
            )
            yield Finding("preset", f"your copy of the preset is outdated: {why}", fix, unsure=True)

    def checks(self) -> ModuleType:
        from quorumshift.servers.declared import doctor

        return doctor

    def own_raft_check(self, options: Namespace, nodes: Nodes, access: Access) -> list[Group]:
        from quorumshift.servers.declared.doctor import try_declaration

        return try_declaration(options, nodes, access, self.full_capabilities)


KIND = Declared()
