"""The seam between the deployment stack and its engine.

Each engine's package has a module ``cdk`` with a subclass of :class:`EngineResources` named
``Resources``. Only this module loads it, so no function or command imports the CDK.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any

from aws_cdk import aws_events as events
from constructs import Construct

from infra.permissions.grants import Arns
from infra.resources import NetworkResources, ServiceResources, TrafficResources
from quorumshift import registry
from quorumshift.config import Configuration


@dataclass(frozen=True)
class EngineResources:
    """An engine's part of the deployment stack. By default it has none.

    ``alarms``: the names of the alarms that watch deployments.
    """

    stack: Construct
    configuration: Configuration
    arns: Arns
    network: NetworkResources
    traffic: TrafficResources
    service: ServiceResources
    alarms: list[str]

    def create(self) -> Sequence[Construct]:
        """Create the engine's resources. Return those that the periodic reconciler needs."""
        return ()

    def create_service(self) -> Construct | None:
        """Create the ECS service, if it belongs in this stack because it needs the hooks."""
        return None

    def statements(self) -> Mapping[str, dict[str, Any]]:
        """Map each of ``Engine.actions`` that ``Grants`` does not know to its IAM statement."""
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
    return import_module(f"{registry.ENGINES[configuration.deployment.engine]}.cdk").Resources
