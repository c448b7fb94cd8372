"""The seam between the stacks and their engine.

Each engine has a subclass of :class:`EngineResources` named ``Resources``. A blue/green engine's is
in ``infra/engines``, and the guard's is in its own package.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any, ClassVar

from aws_cdk import Environment, Stack
from aws_cdk import aws_events as events
from constructs import Construct

from quorumshift import registry
from quorumshift.config import Configuration

from ..packaging.packages import Artifacts
from ..permissions.grants import Arns
from ..resources import NetworkResources, ServiceResources, TrafficResources

DeploymentStackType = Callable[
    [
        Construct,
        Configuration,
        NetworkResources,
        TrafficResources | None,
        ServiceResources,
        Artifacts,
        Environment | None,
    ],
    Stack,
]
"""It gets no ``TrafficResources`` if no stack has made them."""


@dataclass(frozen=True)
class EngineResources:
    """An engine's part of the stacks. By default it has no resource of its own.

    ``alarms``: the names of the alarms that watch deployments.
    """

    deployment_stack: ClassVar[DeploymentStackType]
    service_options: ClassVar[Mapping[str, Any]]
    """The arguments of ``FargateService`` that say who deploys it."""
    service_export: ClassVar[str]
    """The export of the service's name. Engines that cannot take over each other's service differ
    in it."""

    stack: Construct
    configuration: Configuration
    arns: Arns
    network: NetworkResources
    traffic: TrafficResources
    service: ServiceResources
    alarms: list[str]

    @property
    def own_routes(self) -> tuple[str, ...]:
        """The ARNs of the rules or listeners that deployments change, if our stacks own them."""
        traffic, adopt = self.traffic, self.configuration.adopt
        if self.configuration.created_for_ecs:
            return traffic.production_rule, traffic.test_rule
        listeners = (
            (traffic.production_listener, adopt.production_listener),
            (traffic.test_listener, adopt.test_listener),
        )
        return tuple(arn for arn, adopted in listeners if not adopted)

    def create(self) -> Sequence[Construct]:
        """Create the engine's resources. Return those that the periodic reconciler needs."""
        return ()

    def create_service(self) -> Construct | None:
        """Create the ECS service, if it belongs in this stack because it needs the hooks."""
        return None

    def statements(self) -> Mapping[str, dict[str, Any]]:
        """Map each of the engine's actions that ``Grants`` does not know to its IAM statement."""
        return {}

    def extra_actions(self) -> Mapping[str, tuple[str, ...]]:
        """Map functions to the IAM actions that only this configuration needs."""
        return {}

    def starter_settings(self) -> Mapping[str, Any]:
        """Return the fields of ``Settings`` that only the function ``CreateDeployment`` gets."""
        return {}

    def progress_events(self) -> Mapping[str, events.EventPattern]:
        """Return the events that trigger an immediate poll of the deployment, keyed by subject."""
        return {}


def resources_of(configuration: Configuration) -> type[EngineResources]:
    """Load the configured engine's part of the deployment stack."""
    if not configuration.is_blue_green:
        return registry.guard_module("infra.engine").Resources
    return import_module(f"..engines.{configuration.deployment.engine}", __package__).Resources
