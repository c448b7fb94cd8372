"""Validates the configuration rules that apply to every blue/green engine."""

from typing import TYPE_CHECKING

from quorumshift.config import adopt, choices, load_balancer
from quorumshift.config.deployment import MAX_OWN_ALARMS
from quorumshift.config.keys import ConfigExtension, Layout

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource


def _validate_configuration(configuration: Configuration, source: ConfigSource) -> None:
    """Reject a server type, alarm list or load balancer that blue/green deployments can't use."""
    kind = choices.kind_rules(configuration.raft.dialect)
    if kind.full_capabilities.automatic_promotion:
        source.refuse(
            "raft.dialect",
            f'"{kind.name}" promotes new nodes automatically. In a blue/green deployment, every '
            "green task would become an unlocked voter, and a rollback would lose the quorum. Set "
            'deployment.engine = "rolling" to add one node at a time '
            "(see docs/guard/getting-started.md)",
        )
    if (count := len(configuration.alarms.own)) > MAX_OWN_ALARMS:
        problem = f"can list at most {MAX_OWN_ALARMS} alarms, not {count}"
        source.refuse(
            "alarms.own", f"{problem} (CodeDeploy allows ten, and quorumshift creates six)"
        )
    adopt.check_with_balancer(configuration, source)
    load_balancer.check(configuration, source)


BLUE_GREEN = ConfigExtension(
    check=_validate_configuration,
    layout=lambda _: Layout(is_blue_green=True),
)
