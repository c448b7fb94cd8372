"""Validates the configuration rules that apply to the ``codedeploy`` engine.

An *adopted* resource is one that the team created, and named in ``[adopt]``.
"""

import re
from typing import TYPE_CHECKING

from quorumshift.config.deployment import PREDEFINED_CONFIGS
from quorumshift.config.keys import Layout
from quorumshift.engines.blue_green.config import BLUE_GREEN

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource


def _validate_configuration(configuration: Configuration, source: ConfigSource) -> None:
    """Reject a ``deployment.config`` that CodeDeploy can't use, then apply the shared blue/green
    rules."""
    config, key = configuration.deployment.config, "deployment.config"
    if not re.fullmatch(r"[A-Za-z0-9+=,.@_-]+", config):
        source.refuse(
            key, 'is an ECS deployment strategy, which requires deployment.engine = "ecs"'
        )
    if config.startswith("CodeDeployDefault.") and config not in PREDEFINED_CONFIGS:
        source.refuse(
            key,
            "must be a custom deployment configuration or one of "
            f'{", ".join(PREDEFINED_CONFIGS)}; CodeDeploy has no "{config}" for ECS',
        )
    BLUE_GREEN.check(configuration, source)


def _build_layout(configuration: Configuration) -> Layout:
    """Describe the service's infrastructure, including the alarms to add to an adopted deployment
    group."""
    adopted = configuration.adopt.deployment_group
    alarms = [*configuration.names.alarms, *configuration.alarms.own] if adopted else None
    groups = _list_rule_groups(configuration)
    return Layout(
        is_blue_green=True,
        brought_alarms=alarms,
        rule_groups=groups,
        minutes_after_handover=configuration.deployment.termination_wait_minutes,
    )


def _list_rule_groups(configuration: Configuration) -> tuple[str, ...]:
    """Return the target group names that identify the service's rules on an adopted listener, if
    any."""
    adopt = configuration.adopt
    if not (adopt.production_listener or adopt.test_listener):
        return ()
    arns = filter(None, (adopt.blue_target_group, adopt.green_target_group))
    # An ARN ends in ``targetgroup/NAME/ID``.
    adopted = tuple(arn.split("/")[1] for arn in arns)
    return adopted or (configuration.names.blue, configuration.names.green)


KEYS = BLUE_GREEN._replace(
    exclusive={"adopt.deployment_group": "this key applies only to CodeDeploy"},
    check=_validate_configuration,
    layout=_build_layout,
)
