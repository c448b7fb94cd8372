"""The tables that say what is deployed, and where it comes from."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.config.keys import (
    ARCHITECTURES,
    COMMAND,
    NAME,
    OPTIONAL_PATH,
    PATH,
    PORT,
    VARIABLE,
    key,
    keyword,
    one_of,
)
from quorumshift.domain.deployment.appspec import ON_DEMAND, Capacity
from quorumshift.domain.handover.ending_voters import DEPARTURE_SECONDS

INCLUDED_DISK_GIB = 20
"""What Fargate gives a task that asks for nothing."""
_GIVEN_NAME = {
    "pattern": "|[A-Za-z0-9_-]{1,100}",
    "says": "up to 100 of A-Z, a-z, 0-9, _ and -, or empty",
}
_IN_CODEDEPLOY = {
    "pattern": "|[A-Za-z0-9+=,.@_-]{1,100}",
    "says": "up to 100 of A-Z, a-z, 0-9 and +=,.@_-, or empty",
}
_PLAIN_VARIABLE = r"[A-Za-z_][A-Za-z0-9_.-]*"
_PRODUCTION = frozenset({"prod", "production", "prd", "live"})
_DISPOSABLE = frozenset({"staging", "stage", "dev", "development", "test", "qa", "sandbox"})


@dataclass(frozen=True, slots=True)
class Service:
    """``[service]``: the service and its tasks."""

    name: str = key(**NAME)
    """The root of all other names, such as the stack ``<name>-service``, the state machine
    ``<name>-deploy`` and the function ``<name>-observe``."""
    container: str = key(
        "app", pattern=r"[A-Za-z0-9_-]{1,255}", says="up to 255 of A-Z, a-z, 0-9, _ and -"
    )
    """The container whose image is deployed. In an adopted service the load balancer may talk to
    another one, such as a proxy."""
    port: int = key(8080, **PORT)
    """The port of a task that the load balancer talks to."""
    health_path: str = key("/health", **PATH)
    """Answers 200 to 299 when the task may get traffic. It must not depend on a quorum or on
    leading. ECS also requests it inside the container, with ``curl``, unless there is a
    ``health_command``."""
    health_command: tuple[str, ...] = keyword((), **COMMAND)
    """The container's health check, for an image without a shell or ``curl``. It must succeed
    without a quorum."""
    health_port: int = key(0, least=0, most=65535)
    """The port of ``health_path``; 0: the same as ``port``."""
    trial_path: str = key("", **OPTIONAL_PATH)
    """Answers 200 to 299 on ``port``; a hook requests it from green. Empty: ``health_path`` if that
    is on ``port``, otherwise only WebSockets are tried. With ``load_balancer.grpc``: a method that
    answers an empty message with OK; empty: gRPC's standard health check, if the server has it."""
    websocket_path: str = key("", **OPTIONAL_PATH)
    """Accepts WebSockets; empty: the service has none."""
    desired_count: int = key(3, least=1, most=9, says="3, 5, 7 or 9")
    """The number of tasks."""
    cpu: int = key(256, least=256, most=16384)
    """Of a task, in 1/1,024 vCPU; a size that Fargate offers."""
    memory: int = key(512, least=512, most=122880)
    """Of a task, in MiB; what Fargate offers with ``cpu``."""
    disk_gib: int = keyword(INCLUDED_DISK_GIB, least=INCLUDED_DISK_GIB, most=200)
    """The ephemeral storage of a task, which also holds its image."""
    architecture: str = keyword(ARCHITECTURES[0], **one_of(ARCHITECTURES))
    """The processor of the tasks, and of the machine that builds their image."""
    command: tuple[str, ...] = keyword((), **COMMAND)
    """Replaces the image's ``CMD``; its ``ENTRYPOINT`` stays."""
    image_tag: str = key("v1", pattern=r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}", says="an image tag")
    """The image of the first revision."""
    stop_timeout_seconds: int = key(DEPARTURE_SECONDS, least=DEPARTURE_SECONDS, most=120)
    """From SIGTERM to SIGKILL: the time in which the task's vote can leave. On Spot set 120."""
    health_grace_seconds: int = key(60, least=0, most=3600)
    """How long a new task may fail its health check."""
    environment: Mapping[str, str] = key({}, names=_PLAIN_VARIABLE)
    """Plain variables. A name like ``…_PASSWORD`` or ``…_TOKEN`` is refused."""
    not_secret: tuple[str, ...] = keyword((), pattern=r"[^=]+", says="the name of a variable")
    """Plain variables that only look like secrets."""
    secrets: Mapping[str, str] = key({}, names=VARIABLE, **NAME)
    """Variable → name of a secret that is generated as ``<service>/<name>``."""
    capacity_providers: Mapping[str, int] = key(
        {"FARGATE": 1}, names="FARGATE|FARGATE_SPOT", least=0, most=1000
    )
    """``FARGATE`` or ``FARGATE_SPOT`` → weight."""
    on_demand_base: int = key(0, least=0, most=9)
    """So many tasks run on ``FARGATE`` before the weights count, and get the votes first. AWS can
    reclaim all Spot tasks at once, so give each voter a place here."""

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

    name: str = key(
        "prod",
        pattern=r"[A-Za-z0-9]([A-Za-z0-9 _.:/=+@-]{0,254}[A-Za-z0-9])?",
        says="a name such as prod, staging or dev-2",
    )
    """Stacks and load balancer are protected from deletion, and secrets and evidence outlive them,
    unless the name has the word ``staging``, ``stage``, ``dev``, ``development``, ``test``, ``qa``
    or ``sandbox``, and none like ``prod`` or ``live``."""
    nat_gateways: int = key(0, least=0, most=3)
    """Of a network that the stacks create; 0: one per zone if it is protected, else one. Each
    costs about 33 dollars a month."""
    vpc_range: str = keyword(
        "10.0.0.0/16",
        pattern=r"(\d{1,3}\.){3}\d{1,3}/(1[6-9]|2[0-4])",
        says="an IPv4 range of /16 to /24",
    )
    """Of a VPC that the stacks create. Choose it at the start: a change replaces the VPC."""
    permissions_boundary: str = keyword(
        "", pattern=r"|([\w+=,.@-]+/)*[\w+=,.@-]{1,128}", says="the name of an IAM policy, or empty"
    )
    """The boundary of every role that the stacks create; with its path, if it has one."""

    def gateways(self, zones: int) -> int:
        """The number of NAT gateways.

        ``prod`` has one in each zone: when a zone fails, the functions in the other zones still
        reach AWS, which they need to guard the votes.
        """
        return self.nat_gateways or (zones if self.is_kept else 1)

    @property
    def is_kept(self) -> bool:
        """Whether the stacks are protected from deletion."""
        words = set(re.findall(r"[a-z]+", self.name.lower()))
        return bool(words & _PRODUCTION) or not words & _DISPOSABLE


@dataclass(frozen=True, slots=True)
class Scaling:
    """``[scaling]``: target tracking. A deployment suspends it."""

    enabled: bool = key(False)
    """Whether the number of tasks changes by itself."""
    minimum: int = key(3, least=3, most=9)
    """The fewest tasks; at most ``service.desired_count``."""
    maximum: int = key(9, least=3, most=9)
    """The most tasks; at least ``service.desired_count``."""
    cpu_percent: int = key(70, least=10, most=95)
    """The mean processor use to aim at."""
    memory_percent: int = key(80, least=10, most=95)
    """The mean memory use to aim at."""
    out_seconds: int = key(60, least=0, most=3600)
    """The pause after tasks were added."""
    in_seconds: int = key(300, least=0, most=3600)
    """The pause after tasks were stopped."""
    alarms_via_service: bool = keyword(True)
    """To suspend scaling, functions need to write alarms. They may only through Application Auto
    Scaling; false: also directly."""


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """``[rehearsal]``: what only ``quorumshift rehearse`` reads."""

    command: tuple[str, ...] = key((), **COMMAND)
    """The program that a rehearsal runs in each task."""


@dataclass(frozen=True, slots=True)
class GivenNames:
    """``[names]``: for resources that have a name already. An empty one is ``service.name``, unless
    stated."""

    service: str = key("", **_GIVEN_NAME)
    """The ECS service."""
    cluster: str = key("", **_GIVEN_NAME)
    """The ECS cluster; empty: ``<name>-cluster``."""
    family: str = key("", **_GIVEN_NAME)
    """The family of the task definitions."""
    application: str = key("", **_IN_CODEDEPLOY)
    """The CodeDeploy application."""
    deployment_group: str = key("", **_IN_CODEDEPLOY)
    """The CodeDeploy deployment group."""
    repository: str = key(
        "",
        pattern=r"|[a-z0-9]+([._/-][a-z0-9]+){0,100}",
        says="the name of an ECR repository, or empty",
    )
    """The ECR repository."""
    topic: str = key("", **_GIVEN_NAME)
    """The SNS topic; empty: ``<name>-deployments``."""


# The tables that say where new versions come from, and who may deploy them.
#
# Their docstrings become docs/configuration.md.


_HOST = r"(?=[^/]*[.:]|localhost/)[A-Za-z0-9.-]+(?::[0-9]+)?"
_REPOSITORY = rf"{_HOST}(?:/[a-z0-9._-]+)*/(?:\*|[a-z0-9._-]+)"
_REPOSITORIES = "registry/name, or registry/* for all below, with the registry's host written out"


@dataclass(frozen=True, slots=True)
class Images:
    """``[images]``: an image gets the service's secrets, so only those of its own repository are
    deployed."""

    allow: tuple[str, ...] = key((), pattern=_REPOSITORY, says=_REPOSITORIES)
    """Further repositories, such as ``docker.io/library/nginx``. Their images must be named by
    digest. An ECR repository of another account must also allow the pull in its own policy."""


@dataclass(frozen=True, slots=True)
class Build:
    """``[build]``: CodeBuild builds a commit for ``service.architecture``, within an hour, and
    tags the image with it. The ECR repository's tags must be immutable."""

    repository: str = key(
        "",
        pattern=r"|https://github\.com/[A-Za-z0-9_.-]+/[A-Za-z0-9_.-]+",
        says="https://github.com/<owner>/<repository>, or empty",
    )
    """Empty: there is no build project."""
    branch: str = key("release", pattern=r"[A-Za-z0-9_./-]{1,100}", says="the name of a branch")
    """Built when somebody starts a build by hand."""
    dockerfile: str = key("Dockerfile", pattern=r"[A-Za-z0-9_./-]{1,200}", says="a path")
    """The Dockerfile in the repository."""


@dataclass(frozen=True, slots=True)
class GitHub:
    """``[github]``: which GitHub jobs may start deployments (docs/github-actions.md)."""

    # Both values are part of the role's trust policy. So they may not contain what IAM reads as a
    # wildcard or a variable, and no character after ÿ (IAM API reference, CreateRole,
    # AssumeRolePolicyDocument).
    repository: str = key(
        "",
        pattern=r"|[A-Za-z0-9_.-]+(@[0-9]+)?/[A-Za-z0-9_.-]+(@[0-9]+)?",
        says="<owner>/<repository>, or empty",
    )
    """As in the subject of GitHub's tokens, which may have ids: ``owner@1/name@2``. Empty: no
    role."""
    environment: str = key(
        "production",
        pattern=r"(?! )(?:(?![*?$])[ -~¡-ÿ]){1,255}(?<! )",
        says="an environment's name: up to 255 Latin letters, digits and signs, but *, ? and $",
    )
    """The environment that the job must name."""
    register: bool = keyword(False)
    """The role may also register task definitions with the tasks' roles, as the action does for a
    file. A job can then run any command with the service's secrets."""

    @property
    def subject(self) -> str:
        """The subject of the token that a job of this environment gets. GitHub keeps every
        character of the names but the colon (GitHub documentation, "OpenID Connect reference",
        example subject claims)."""
        environment = self.environment.replace(":", "%3A")
        return f"repo:{self.repository}:environment:{environment}"
