"""Creates the stack ``<name>-service``: load balancer, target groups, cluster and tasks."""

from __future__ import annotations

from aws_cdk import Environment, Stack
from constructs import Construct

from quorumshift.config import Configuration

from .. import resources as imported_resources
from ..packaging.packages import Artifacts
from ..resources import NetworkResources, build_stack_properties
from .cluster_secrets import ClusterSecrets
from .ecs_service import EcsService
from .load_balancing import LoadBalancing


class ServiceStack(Stack):
    """``traffic`` and ``service``: what the stack of deployments uses. An engine that shifts no
    traffic gets no load balancer."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        network: NetworkResources,
        artifacts: Artifacts,
        env: Environment | None,
    ) -> None:
        is_blue_green = configuration.is_blue_green
        what = "load balancer, cluster and tasks" if is_blue_green else "cluster and tasks"
        super().__init__(
            scope,
            f"{configuration.service.name}-service",
            env=env,
            **build_stack_properties(configuration, "service", what),
        )
        vpc = imported_resources.import_vpc(self, network.vpc)
        balancing = LoadBalancing(self, configuration, network, vpc) if is_blue_green else None
        secrets = (
            ClusterSecrets(self, configuration, artifacts) if configuration.raft.secure else None
        )
        names = configuration.names
        service = EcsService(self, configuration, names, network, vpc, balancing, secrets)
        self.client_secret = secrets.client if secrets else None
        if balancing:
            balancing.output()
        self.traffic, self.service = balancing.resources if balancing else None, service.resources
        self.task_role = service.task_role
