"""Checks the rules of the configuration that hold when CodeDeploy deploys."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from quorumshift.config.deployment import PREDEFINED_CONFIGS
from quorumshift.config.keys import Layout
from quorumshift.engines.blue_green.config import BLUE_GREEN

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import Origin

_OF_ECS = "blue-green"
"""In 0.1.0 it could be the name of a team's own configuration."""
_WAYS_OUT = (
    f'CodeDeploy\'s equivalent is "{PREDEFINED_CONFIGS[0]}". If you have a custom deployment '
    "configuration with this name, copy it to a different name"
)


def _check(configuration: Configuration, origin: Origin) -> None:
    config, where = configuration.deployment.config, "deployment.config"
    of_ecs = 'is an ECS deployment strategy, which requires deployment.engine = "ecs"'
    if not re.fullmatch(r"[A-Za-z0-9+=,.@_-]+", config):
        origin.refuse(where, of_ecs)
    if config == _OF_ECS and (origin.has_format or where in origin.overridden):
        origin.refuse(where, f"{of_ecs}; {_WAYS_OUT}")
    if config.startswith("CodeDeployDefault.") and config not in PREDEFINED_CONFIGS:
        origin.refuse(
            where,
            "must be a custom deployment configuration or one of "
            f'{", ".join(PREDEFINED_CONFIGS)}; CodeDeploy has no "{config}" for ECS',
        )
    BLUE_GREEN.check(configuration, origin)


def _upgrade(tables: dict[str, Any], origin: Origin) -> Iterator[str]:
    yield from BLUE_GREEN.upgrade(tables, origin)
    deployment = tables.get("deployment")
    if isinstance(deployment, dict) and deployment.get("config") == _OF_ECS:
        yield (
            f'{origin.place("deployment.config")}: deployment.config = "{_OF_ECS}" is treated as '
            "a custom CodeDeploy configuration, because the file has no format key. If you meant "
            f"the ECS strategy, {_WAYS_OUT} before you set format"
        )


def _layout(configuration: Configuration) -> Layout:
    adopted = configuration.adopt.deployment_group
    alarms = [*configuration.names.alarms, *configuration.alarms.own] if adopted else None
    groups = _list_rule_groups(configuration)
    return Layout(has_load_balancer=True, brought_alarms=alarms, rule_groups=groups)


def _list_rule_groups(configuration: Configuration) -> tuple[str, ...]:
    adopt = configuration.adopt
    if not (adopt.production_listener or adopt.test_listener):
        return ()
    arns = filter(None, (adopt.blue_target_group, adopt.green_target_group))
    adopted = tuple(arn.split("/")[1] for arn in arns)
    return adopted or (configuration.names.blue, configuration.names.green)


KEYS = BLUE_GREEN._replace(
    exclusive={"adopt.deployment_group": "this key applies only to CodeDeploy"},
    check=_check,
    layout=_layout,
    upgrade=_upgrade,
)
