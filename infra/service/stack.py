"""Creates the stack ``<name>-service``: load balancer, target groups, cluster and tasks."""

from __future__ import annotations

from aws_cdk import Stack
from constructs import Construct

from infra import resources as imported_resources
from infra.resources import NetworkResources, stack_properties
from infra.service.ecs_service import EcsService
from infra.service.load_balancing import LoadBalancing
from quorumshift.config import Configuration


class ServiceStack(Stack):
    """The service stack. ``traffic`` and ``service``: what the deployment stack uses."""

    def __init__(
        self, scope: Construct, configuration: Configuration, network: NetworkResources
    ) -> None:
        super().__init__(
            scope,
            f"{configuration.service.name}-service",
            **stack_properties(configuration, "service", "load balancer, cluster and tasks"),
        )
        vpc = imported_resources.vpc(self, network.vpc)
        balancing = LoadBalancing(self, configuration, network, vpc)
        service = EcsService(self, configuration, configuration.names, network, vpc, balancing)
        balancing.output()
        self.traffic, self.service = balancing.resources, service.resources
