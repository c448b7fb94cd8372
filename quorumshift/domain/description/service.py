"""The tables that say what is deployed. ``docs/configuration.md`` explains every key in full."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.description.keys import (
    NAME,
    OPTIONAL_PATH,
    PATH,
    PORT,
    VARIABLE,
    key,
    one_of,
)
from quorumshift.domain.handover.ending_voters import DEPARTURE_SECONDS
from quorumshift.domain.rollout.appspec import ON_DEMAND, Capacity

_GIVEN_NAME = {
    "pattern": "|[A-Za-z0-9_-]{1,100}",
    "says": "up to 100 of A-Z, a-z, 0-9, _ and -, or empty",
}


@dataclass(frozen=True, slots=True)
class Service:
    """``[service]``: the service and its tasks."""

    name: str = key(**NAME)
    """Every other name is made from this one."""
    container: str = key("app", **NAME)
    """The container that the load balancer talks to."""
    port: int = key(8080, **PORT)
    """The port of that container."""
    health_path: str = key("/health", **PATH)
    """Answers 200 to 299 when the task may get traffic."""
    health_port: int = key(0, least=0, most=65535)
    """The port of ``health_path``; 0: the same as ``port``."""
    trial_path: str = key("", **OPTIONAL_PATH)
    """Answers 200 to 299 on ``port``; the hooks ask green for it."""
    websocket_path: str = key("", **OPTIONAL_PATH)
    """Accepts WebSockets; empty: the service has none."""
    desired_count: int = key(3, least=1, most=9, says="3, 5, 7 or 9")
    """The number of tasks."""
    cpu: int = key(256, least=256, most=16384)
    """Of a task, in units of 1/1,024 vCPU."""
    memory: int = key(512, least=512, most=122880)
    """Of a task, in MiB."""
    image_tag: str = key("v1", pattern=r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}", says="an image tag")
    """The image of the first revision."""
    stop_timeout_seconds: int = key(DEPARTURE_SECONDS, least=DEPARTURE_SECONDS, most=120)
    """From SIGTERM to SIGKILL: the time in which the task's vote can leave."""
    health_grace_seconds: int = key(60, least=0, most=3600)
    """How long a new task may fail its health check."""
    environment: Mapping[str, str] = key({}, names=VARIABLE)
    """Variables that are not secret."""
    secrets: Mapping[str, str] = key({}, names=VARIABLE, **NAME)
    """Variable → name of a secret that is generated as ``<service>/<name>``."""
    capacity_providers: Mapping[str, int] = key(
        {"FARGATE": 1}, names="FARGATE|FARGATE_SPOT", least=0, most=1000
    )
    """Provider → weight."""
    on_demand_base: int = key(0, least=0, most=9)
    """So many tasks run on ``FARGATE`` before the weights count."""

    @property
    def capacity(self) -> tuple[Capacity, ...]:
        """The service's capacity provider strategy."""
        weights = dict(self.capacity_providers)
        if self.on_demand_base:
            weights.setdefault(ON_DEMAND, 0)
        return tuple(
            Capacity(name, weight, self.on_demand_base if name == ON_DEMAND else 0)
            for name, weight in sorted(weights.items())
        )

    @property
    def health(self) -> tuple[int, str]:
        """Port and path of the health check."""
        return self.health_port or self.port, self.health_path

    @property
    def health_url(self) -> str:
        """The same behind a task's address: ``:8080/health``."""
        port, path = self.health
        return f":{port}{path}"

    @property
    def trial(self) -> str:
        """The path that answers on ``port``; empty: only WebSockets can be tried there."""
        port, path = self.health
        return self.trial_path or (path if port == self.port else "")


@dataclass(frozen=True, slots=True)
class Environment:
    """``[environment]``: what the stacks are for."""

    name: str = key("prod", **one_of(("prod", "staging")))
    nat_gateways: int = key(0, least=0, most=3)
    """Of the network that is made; 0: as many as ``name`` needs."""

    def gateways(self, zones: int) -> int:
        """The number of NAT gateways.

        ``prod`` has one in each zone: when a zone fails, the functions in the other zones still
        reach AWS, which they need to guard the votes.
        """
        return self.nat_gateways or (zones if self.is_kept else 1)

    @property
    def is_kept(self) -> bool:
        """Whether the stacks are protected from deletion."""
        return self.name == "prod"


@dataclass(frozen=True, slots=True)
class Scaling:
    """``[scaling]``: how the number of tasks changes by itself, between deployments."""

    enabled: bool = key(False)
    """Whether the number of tasks changes by itself."""
    minimum: int = key(3, least=3, most=9)
    """The fewest tasks."""
    maximum: int = key(9, least=3, most=9)
    """The most tasks."""
    cpu_percent: int = key(70, least=10, most=95)
    """The mean processor use to aim at."""
    memory_percent: int = key(80, least=10, most=95)
    """The mean memory use to aim at."""
    out_seconds: int = key(60, least=0, most=3600)
    """The pause after tasks were added."""
    in_seconds: int = key(300, least=0, most=3600)
    """The pause after tasks were ended."""


@dataclass(frozen=True, slots=True)
class GivenNames:
    """``[names]``: names that things in AWS already have. Each empty one is made from
    ``service.name`` (:class:`quorumshift.names.Names`)."""

    service: str = key("", **_GIVEN_NAME)
    """The ECS service."""
    cluster: str = key("", **_GIVEN_NAME)
    """The ECS cluster."""
    family: str = key("", **_GIVEN_NAME)
    """The family of the task definitions."""
    application: str = key("", **_GIVEN_NAME)
    """The CodeDeploy application."""
    deployment_group: str = key("", **_GIVEN_NAME)
    """The CodeDeploy deployment group."""
    repository: str = key(
        "",
        pattern=r"|[a-z0-9]+([._/-][a-z0-9]+){0,100}",
        says="the name of an ECR repository, or empty",
    )
    """The ECR repository."""
    topic: str = key("", **_GIVEN_NAME)
    """The SNS topic for people."""
