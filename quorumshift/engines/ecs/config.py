"""Declares and validates the configuration keys for ECS's own deployments.

An *adopted* service is one that the team created. ``adopted_from_ecs`` means that it was created
for ECS's blue/green deployments, and not migrated from CodeDeploy.
"""

from typing import TYPE_CHECKING

from quorumshift.config.keys import Layout
from quorumshift.domain.deployment.strategy import MAX_HOOK_MINUTES, parse_strategy
from quorumshift.engines.blue_green.config import BLUE_GREEN

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_HANDOVER_MINUTES = 60


def _validate_configuration(configuration: Configuration, source: ConfigSource) -> None:
    """Reject settings that the ``ecs`` engine can't use, then apply the shared blue/green rules."""
    deployment, adopt = configuration.deployment, configuration.adopt
    if deployment.hook_minutes != MAX_HOOK_MINUTES and not configuration.created_for_ecs:
        problem = (
            "applies only to a service that quorumshift creates with the ecs engine; remove the key"
        )
        source.refuse("deployment.hook_minutes", problem)
    try:
        parse_strategy(deployment.config)
    except ValueError as error:
        source.refuse("deployment.config", str(error))
    max_wait_minutes = deployment.hook_minutes - _HANDOVER_MINUTES
    if deployment.termination_wait_minutes > max_wait_minutes:
        hook_timeout = (
            "one day" if deployment.hook_minutes == MAX_HOOK_MINUTES else "deployment.hook_minutes"
        )
        source.refuse(
            "deployment.termination_wait_minutes",
            f'must be at most {max_wait_minutes:,} with deployment.engine = "ecs", not '
            f"{deployment.termination_wait_minutes:,}. The ECS hook timeout is {hook_timeout}, "
            "and one hour of that is reserved for the handover",
        )
    if adopt.hook_roles and not configuration.layout.brings_hooks:
        source.refuse("adopt.hook_roles", "applies only to an adopted service; remove the key")
    if adopt.deployment_group and configuration.adopted_from_ecs:
        source.refuse(
            "adopt.deployment_group",
            "applies only to a service deployed by CodeDeploy. Remove the key, or set "
            "deployment.moved_from_codedeploy if you are migrating the service to the ecs engine",
        )
    BLUE_GREEN.check(configuration, source)


def _build_layout(configuration: Configuration) -> Layout:
    """Describe the service's infrastructure, including whether each deployment has to add our
    hooks."""
    moved = configuration.deployment.moved_from_codedeploy
    deployments_add_hooks = moved or configuration.adopt.service
    return Layout(
        is_blue_green=True,
        hooks_in_service=not moved,
        brings_hooks=deployments_add_hooks,
        minutes_after_handover=configuration.deployment.bake_minutes,
    )


KEYS = BLUE_GREEN._replace(
    exclusive={
        "deployment.bake_minutes": (
            "with CodeDeploy, use deployment.termination_wait_minutes instead"
        ),
        "deployment.moved_from_codedeploy": "a service cannot be migrated back to CodeDeploy",
        "deployment.hook_minutes": "this key applies only to a service that quorumshift creates "
        "with the ecs engine",
        "adopt.hook_roles": "ECS uses these roles to invoke an adopted service's existing hooks",
        "adopt.deployment_group": "this key applies only to CodeDeploy",
    },
    check=_validate_configuration,
    layout=_build_layout,
)
