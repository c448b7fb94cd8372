"""Supports any clustered server through the checks in ``[raft.declared]``.

There's no member list: each task is a node, and only reports whether it's ready. The guard ensures
that it never has two nodes down, but can't observe a quorum or the data's replicas.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Capabilities, Finding
from quorumshift.servers.base import ServerKind

if TYPE_CHECKING:
    from argparse import Namespace
    from types import ModuleType

    from quorumshift.adapters.access import Access
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.settings import Settings
    from quorumshift.doctor.checks import Group
    from quorumshift.domain.ecs.task_definitions import Container, Definition
    from quorumshift.domain.handover.steps import StepKind
    from quorumshift.domain.upgrades import IrreversibleUpgrades
    from quorumshift.ports.raft import RaftControl
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import AwsClients


class Declared(ServerKind):
    name = "declared"

    # Configuration

    counts_votes = False

    def server(self, configuration: Configuration) -> str:
        return configuration.raft.options.server or self.name

    # Running

    abilities = frozenset({Ability.OBSERVE_TASKS})
    full_capabilities = Capabilities(
        name=name,
        learners_at_a_time=0,
        leadership_transfer=False,
        removal=False,
        membership_list=False,
    )

    def client(self, settings: Settings, access: Access, aws: AwsClients) -> RaftControl:
        from quorumshift_guard.servers.declared.control import DeclaredNodes

        return DeclaredNodes(
            settings.raft_options, settings.raft_port, access, self.full_capabilities
        )

    def list_restart_steps(self, settings: Settings) -> frozenset[StepKind]:
        """Return the restart steps for which ``[raft.declared]`` defines a request."""
        from quorumshift.domain.handover.steps import StepKind

        step_by_key = {
            "drain": StepKind.DRAIN,
            "done": StepKind.DONE,
            "handover": StepKind.TRANSFER,
        }
        return frozenset(
            step for key, step in step_by_key.items() if getattr(settings.raft_options, key)
        )

    def find_irreversible_upgrades(self, settings: Settings) -> IrreversibleUpgrades | None:
        from quorumshift_guard.servers.declared.upgrades import IRREVERSIBLE_UPGRADES

        return IRREVERSIBLE_UPGRADES.get(settings.raft_options.server)

    def checks_replacements(self, settings: Settings) -> bool:
        """Whether replacements must be checked for a storage change that could lose a shard."""
        from quorumshift_guard.servers.declared.shards import keeps_shards_in_place

        return keeps_shards_in_place(settings.raft_options)

    def find_data_directories(self, container: Container) -> tuple[str, ...]:
        from quorumshift_guard.servers.declared.shards import find_data_directories

        return find_data_directories(container)

    # Provisioning

    def is_called(self, configuration: Configuration) -> bool:
        return bool(configuration.raft.options.calls)

    # Doctor, probe and adoption

    manual = "docs/servers/any-server.md"
    has_raft_check = True
    raft_check_reads_file = True

    def may_lose_disk(self, settings: Settings) -> bool:
        """Whether the user has declared that a node can restart without its data."""
        return bool(settings.raft_options.empty_disk)

    def check_task_definition(
        self, settings: Settings, definition: Definition
    ) -> Iterable[Finding]:
        """Check that each declared container has a health check, and that the preset is up to date.

        An outdated preset, or an absent ``spare`` or ``leader`` container, is only reported as
        ``unsure``, which doesn't block a deployment.
        """
        from quorumshift_guard.servers.declared.upgrades import why_outdated

        declaration = settings.raft_options
        risks = {
            "ready": "the guard cannot verify that a new node has caught up",
            "spare": "the guard cannot verify that a node is safe to stop",
            "leader": "the leader may not be replaced last",
        }
        for check_name, name in declaration.containers.items():
            container = definition.find_container(name)
            if container and container.health_command:
                yield Finding(check_name, f"the {name} container has a health check")
            else:
                problem = (
                    f"the {name} container is missing or has no health check, so "
                    f"{risks[check_name]}"
                )
                fix = (
                    "add the container definition that `quorumshift doctor` prints, or fix "
                    f"raft.declared.{check_name}_container"
                )
                yield Finding(
                    check_name, problem, fix, unsure=check_name != "ready" and not container
                )
        if outdated_reason := why_outdated(declaration):
            fix = (
                f"run `quorumshift init --server {declaration.server} --config preset.toml`, copy "
                "the new keys under [raft] and [raft.declared] to your configuration, and update "
                "the guard"
            )
            yield Finding(
                "preset",
                f"your copy of the preset is outdated: {outdated_reason}",
                fix,
                unsure=True,
            )

    def checks(self) -> ModuleType:
        from quorumshift_guard.servers.declared import doctor

        return doctor

    def run_custom_raft_check(
        self, options: Namespace, nodes: Nodes, access: Access
    ) -> list[Group]:
        from quorumshift_guard.servers.declared.doctor import check_declaration_on_nodes

        return check_declaration_on_nodes(options, nodes, access, self.full_capabilities)


KIND = Declared()
