"""Declares and checks the tables that say what is deployed: the service, its tasks and names."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config import choices
from quorumshift.config.keys import (
    ARCHITECTURES,
    OPTIONAL_PATH,
    PATH,
    PORT,
    VARIABLE,
    key,
    keyword,
    one_of,
)
from quorumshift.config.tags import check_tags
from quorumshift.domain.deployment.appspec import ON_DEMAND, SPOT, Capacity
from quorumshift.domain.handover.steps import DEPARTURE_SECONDS

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import Origin

INCLUDED_DISK_GIB = 20
"""What Fargate gives a task that asks for nothing."""
_FARGATE_MEMORY = {
    256: (512, 1024, 2048),
    512: tuple(range(1024, 4097, 1024)),
    1024: tuple(range(2048, 8193, 1024)),
    2048: tuple(range(4096, 16385, 1024)),
    4096: tuple(range(8192, 30721, 1024)),
    8192: tuple(range(16384, 61441, 4096)),
    16384: tuple(range(32768, 122881, 8192)),
}
_TASK_DEFINITION_BYTES = 64 * 1024
"""Amazon ECS service quotas, "Task definition size"."""
_MOST_SECRETS = 450
"""Each is a resource, and a stack takes 500."""
_IN_ECR = re.compile(r"\d{12}\.dkr[.-]ecr[^/]*\.(?:amazonaws\.com(?:\.cn)?|on\.aws)(?:/|$)(.*)")
_NAME = {
    "pattern": r"[a-z][a-z0-9-]{0,23}[a-z0-9]",
    "allowed": "2 to 25 of a-z, 0-9 and -, a letter first",
}
_COMMAND = {
    "pattern": r"[^\x00]*",
    "allowed": "a word of the command, which no shell reads",
    "repeats": True,
    "verbatim": True,
}
_GIVEN_NAME = {
    "pattern": "|[A-Za-z0-9_-]{1,100}",
    "allowed": "up to 100 of A-Z, a-z, 0-9, _ and -, or empty",
}
_IN_CODEDEPLOY = {
    "pattern": "|[A-Za-z0-9+=,.@_-]{1,100}",
    "allowed": "up to 100 of A-Z, a-z, 0-9 and +=,.@_-, or empty",
}
_PLAIN_VARIABLE = r"[A-Za-z_][A-Za-z0-9_.-]*"
_SECRET_VARIABLE = re.compile(
    r"(^|_)(PASS|PASSWD|PASSWORD|PWD|SECRET|TOKEN|CREDENTIALS?|(PRIVATE|API|ACCESS)_KEY(_ID)?)$",
    re.I,
)
_NO_SECRET = re.compile(
    r"(true|false|yes|no|on|off)\Z|arn:aws|/(app|etc|home|mnt|opt|run|secrets|tmp|usr|var)(/|\Z)",
    re.I,
)
"""A switch, or the place where a secret is kept."""
_IN_URL = re.compile(r"://[^/@\s:]*+:[^/@\s]++@")
_PRODUCTION = frozenset({"prod", "production", "prd", "live"})
_DISPOSABLE = frozenset({"staging", "stage", "dev", "development", "test", "qa", "sandbox"})

MOST_NODES = 30
"""Of a declared server. An execution's payload and history are tested with so many."""
_COUNTS = f"3, 5, 7 or 9; for a declared server 2 to {MOST_NODES}"


@dataclass(frozen=True, slots=True)
class Service:
    """``[service]``: the service and its tasks."""

    name: str = key(**_NAME)
    """The root of all other names, such as the stack ``<name>-service``, the state machine
    ``<name>-deploy`` and the function ``<name>-observe``."""
    container: str = key(
        "app", pattern=r"[A-Za-z0-9_-]{1,255}", allowed="up to 255 of A-Z, a-z, 0-9, _ and -"
    )
    """The container whose image is deployed. In an adopted service the load balancer may talk to
    another one, such as a proxy."""
    port: int = key(8080, **PORT)
    """The port of a task that the load balancer talks to."""
    health_path: str = key("/health", **PATH)
    """Answers 200 to 299 when the task may get traffic. It must not depend on a quorum or on
    leading. ECS also requests it inside the container, with ``curl``, unless there is a
    ``health_command``."""
    health_command: tuple[str, ...] = keyword((), **_COMMAND)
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
    desired_count: int = key(3, least=1, most=MOST_NODES, allowed=_COUNTS)
    """The number of tasks, in all services."""
    cpu: int = key(256, least=256, most=16384)
    """Of a task, in 1/1,024 vCPU; a size that Fargate offers."""
    memory: int = key(512, least=512, most=122880)
    """Of a task, in MiB; what Fargate offers with ``cpu``."""
    disk_gib: int = keyword(INCLUDED_DISK_GIB, least=INCLUDED_DISK_GIB, most=200)
    """The ephemeral storage of a task, which also holds its image."""
    architecture: str = keyword(ARCHITECTURES[0], **one_of(ARCHITECTURES))
    """The processor of the tasks, and of the machine that builds their image."""
    command: tuple[str, ...] = keyword((), **_COMMAND)
    """Replaces the image's ``CMD``; its ``ENTRYPOINT`` stays."""
    image_tag: str = key("v1", pattern=r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}", allowed="an image tag")
    """The image of the first revision."""
    stop_timeout_seconds: int = key(DEPARTURE_SECONDS, least=DEPARTURE_SECONDS, most=120)
    """From SIGTERM to SIGKILL: the time in which the task's vote can leave. On Spot set 120."""
    health_grace_seconds: int = key(60, least=0, most=3600)
    """How long a new task may fail its health check."""
    environment: Mapping[str, str] = key({}, names=_PLAIN_VARIABLE, verbatim=True)
    """Plain variables. A name like ``…_PASSWORD`` or ``…_TOKEN`` is refused."""
    not_secret: tuple[str, ...] = keyword((), pattern=r"[^=]+", allowed="the name of a variable")
    """Plain variables that only look like secrets."""
    secrets: Mapping[str, str] = key({}, names=VARIABLE, **_NAME)
    """Variable → name of a secret that is generated as ``<service>/<name>``."""
    kms_key_variable: str = keyword("", pattern=f"|{VARIABLE}", allowed="a variable, or empty")
    """The stack creates a KMS key that the tasks may use, and puts its ARN into this variable. The
    key is kept when the stack is deleted."""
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
        """The health check's URL without the task's address: ``:8080/health``."""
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
        allowed="a name such as prod, staging or dev-2",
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
        allowed="an IPv4 range of /16 to /24",
    )
    """Of a VPC that the stacks create. Choose it at the start: a change replaces the VPC."""
    permissions_boundary: str = keyword(
        "",
        pattern=r"|([\w+=,.@-]+/)*[\w+=,.@-]{1,128}",
        allowed="the name of an IAM policy, or empty",
    )
    """The boundary of every role that the stacks create; with its path, if it has one."""
    tags: Mapping[str, str] = keyword(
        {},
        names=r"(?![Aa][Ww][Ss]:|service$|environment$)[\w .:/=+@-]{1,128}",
        pattern=r"[\w .:/=+@-]{0,256}",
        allowed="letters, digits, spaces and _.:/=+@-",
    )
    """More tags for the stacks, their resources, and the bucket with a guard's packages. Ours
    are ``service`` and ``environment``; a key such as ``Environment`` takes the place of ours."""
    cloudformation_role: str = keyword(
        "",
        pattern=r"|arn:aws[a-z-]*:iam::\d{12}:role/[\w+=,.@/-]{1,512}",
        allowed="the ARN of a role, or empty",
    )
    """The role with which CloudFormation acts for ``install`` and ``uninstall``; empty: with your
    credentials."""
    upload_key: str = keyword(
        "",
        pattern=r"|arn:aws[a-z-]*:kms:[a-z0-9-]+:\d{12}:key/[\w-]{1,64}",
        allowed="the ARN of a KMS key, or empty",
    )
    """Encrypts the packages that ``install`` uploads; empty: S3's own key does."""

    def gateways(self, zones: int) -> int:
        """Return the number of NAT gateways.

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
class Cluster:
    """``[cluster]``: with the engine ``rolling``, the services that run the nodes."""

    services: tuple[str, ...] = key(
        (), pattern=r"[A-Za-z0-9_-]{1,255}", allowed="the bare name of a service of names.cluster"
    )
    """One for each node, all in ``names.cluster``; those of a declared server may have several.
    Empty: ``names.service`` runs all nodes."""
    other_containers: tuple[str, ...] = keyword(
        (), pattern=r"[A-Za-z0-9_-]{1,255}", allowed="up to 255 of A-Z, a-z, 0-9, _ and -"
    )
    """The names that ``service.container`` has in the other services, if they differ."""
    membership: str = key("", pattern="|managed|static", allowed="managed, static, or empty")
    """``managed``: a new task joins, and the old member is removed. ``static``: a node comes back
    under its id, and the members are only read. Empty: ``static`` with ``services`` and without
    the launcher."""
    may_scale_to_zero: bool = keyword(False)
    """For a test cluster. When no service wants a task, the guard releases every lock, and accepts
    an empty cluster afterwards. **Data that are on no lasting volume are lost.**"""


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """``[rehearsal]``: what only ``quorumshift rehearse`` reads."""

    command: tuple[str, ...] = key((), **_COMMAND)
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
        allowed="the name of an ECR repository, or empty",
    )
    """The ECR repository."""
    topic: str = key("", **_GIVEN_NAME)
    """The SNS topic; empty: ``<name>-deployments``."""
    by_guard: bool = keyword(False)
    """A guard's tables, evidence log and metrics have ``<name>`` in their names, and not the ECS
    service's, which another cluster may have too. It cannot change while the guard is installed."""
    by_region: bool = keyword(False)
    """The names of the dashboard and of GitHub's role end with the region, because all regions of
    an account share them. ``init`` sets it. A change would replace both, so ``install`` refuses
    that."""


def looks_secret(name: str, value: str) -> bool:
    """Whether a variable's name says that it is a secret, or its value is a URL with a password."""
    if _IN_URL.search(value):
        return True
    if not _SECRET_VARIABLE.search(name) or _NO_SECRET.match(value):
        return False
    kinds = map(choices.kind_rules, choices.SERVERS)
    return not any(name in kind.own_keys.plain_variables for kind in kinds)


def check(configuration: Configuration, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule of these tables that is broken."""
    _check_count(configuration, origin)
    _check_size(configuration, origin)
    _check_scaling(configuration, origin)
    _check_commands(configuration, origin)
    _check_variables(configuration, origin)
    _check_task_definition(configuration, origin)
    _check_names(configuration, origin)
    _check_vpc_range(configuration, origin)
    check_tags(configuration, origin)


def _check_count(configuration: Configuration, origin: Origin) -> None:
    count = configuration.service.desired_count
    where = "service.desired_count"
    if not choices.kind_rules(configuration.raft.dialect).counts_votes:
        if count == 1:
            origin.refuse(where, f"must be 2 to {MOST_NODES}: a single node has none to wait for")
        return
    if count > 9:
        origin.refuse(where, f"must be 3, 5, 7 or 9, not {count}")
    if count < 3:
        origin.refuse(where, f"must be 3, 5, 7 or 9, not {count}: fewer than 3 survive no failure")
    if count % 2 == 0:
        near = f"{count - 1} or {count + 1}"
        origin.refuse(
            where,
            f"must be 3, 5, 7 or 9, not {count}: {count} voters survive no more failures than "
            f"{count - 1}, and a network failure can cut them into two halves without a quorum; "
            f"use {near}",
        )


def _check_size(configuration: Configuration, origin: Origin) -> None:
    service = configuration.service
    if service.cpu not in _FARGATE_MEMORY:
        sizes = ", ".join(str(size) for size in _FARGATE_MEMORY)
        origin.refuse("service.cpu", f"must be one of Fargate's sizes {sizes}, not {service.cpu}")
    sizes_of_memory = _FARGATE_MEMORY[service.cpu]
    if service.memory not in sizes_of_memory:
        step = sizes_of_memory[1] - sizes_of_memory[0]
        steps = "" if service.cpu == 256 else f" in steps of {step:,}"
        origin.refuse(
            "service.memory",
            f"must be {sizes_of_memory[0]:,} to {sizes_of_memory[-1]:,} MiB{steps} "
            f"with service.cpu = {service.cpu}, not {service.memory}",
        )
    if not any(service.capacity_providers.values()):
        origin.refuse(
            "service.capacity_providers", "must give one provider a weight over 0: FARGATE = 1"
        )
    if service.on_demand_base and not service.capacity_providers.get(SPOT):
        origin.refuse(
            "service.on_demand_base",
            f"needs {SPOT} in service.capacity_providers: without it every task runs on demand",
        )


def _check_scaling(configuration: Configuration, origin: Origin) -> None:
    scaling, count = configuration.scaling, configuration.service.desired_count
    if scaling.enabled and not scaling.minimum <= count <= scaling.maximum:
        origin.refuse(
            "scaling.minimum" if count < scaling.minimum else "scaling.maximum",
            f"must include service.desired_count ({count}), which is not within {scaling.minimum} "
            f"to {scaling.maximum}",
        )


def _check_commands(configuration: Configuration, origin: Origin) -> None:
    health = configuration.service.health_command
    for name, command in (
        ("service.health_command", health),
        ("rehearsal.command", configuration.rehearsal.command),
    ):
        if command and not command[0].strip():
            origin.refuse(name, "must begin with a program, not with an empty string")
    if health and health[0] in {"CMD", "CMD-SHELL"}:
        origin.refuse(
            "service.health_command",
            f'must begin with the program, not with "{health[0]}"; for a shell, write '
            '["sh", "-c", "…"]',
        )


def _check_variables(configuration: Configuration, origin: Origin) -> None:
    """Check that every variable has one source, and that no secret is a plain variable."""
    service, provided = configuration.service, configuration.provided_variables
    sources: dict[str, str] = {}
    if service.kms_key_variable:
        provided = {**provided, service.kms_key_variable: "the ARN of service.kms_key_variable"}
    for table, variables in (
        ("service.secrets", service.secrets),
        ("service.environment", service.environment),
        ("database.environment", configuration.database.environment),
        ("adopt.secrets", configuration.adopt.secrets),
    ):
        for name in variables:
            where = f"{table}.{name}"
            if name in provided:
                origin.refuse(where, f'is set by the stacks, to "{provided[name]}"; remove the key')
            if (other := sources.setdefault(name, table)) != table:
                origin.refuse(where, f"is in [{other}] too; remove one of them")
    for name, value in service.environment.items():
        if name in service.not_secret or not looks_secret(name, value):
            continue
        if _IN_URL.search(value):
            origin.refuse(
                f"service.environment.{name}",
                "contains a password in its URL, but everybody with the console can read plain "
                "variables; put the URL into [service.secrets]",
            )
        origin.refuse(
            f"service.environment.{name}",
            "looks like a secret, but everybody with the console can read plain variables; "
            "move it to [service.secrets], [adopt.secrets] or [database.environment]; if it "
            "is no secret, name it in service.not_secret",
        )


def _check_task_definition(configuration: Configuration, origin: Origin) -> None:
    if configuration.adopt.service:
        return
    service = configuration.service
    sizes = {
        f"service.environment.{name}": len(f"{name}{value}".encode())
        for name, value in service.environment.items()
    }
    for name in ("command", "health_command"):
        sizes[f"service.{name}"] = len("".join(getattr(service, name)).encode())
    if (size := sum(sizes.values())) > _TASK_DEFINITION_BYTES:
        origin.refuse(
            max(sizes, key=sizes.__getitem__),
            f"is too long: variables and commands have {size:,} bytes, and a task definition may "
            f"have {_TASK_DEFINITION_BYTES:,}; put long texts into the image or a secret",
        )
    if (count := len(service.secrets)) > _MOST_SECRETS:
        origin.refuse("service.secrets", f"may have {_MOST_SECRETS} entries, not {count:,}")
    owners: dict[str, str] = {}
    for variable, secret in service.secrets.items():
        if (other := owners.setdefault(secret, variable)) != variable:
            origin.refuse(
                f"service.secrets.{variable}",
                f'must differ from {other}: both would generate the secret "{secret}"',
            )


def _check_names(configuration: Configuration, origin: Origin) -> None:
    if configuration.creates_load_balancer and configuration.names.balancer.startswith("internal-"):
        origin.refuse(
            "service.name",
            'must not begin with "internal-": it names the load balancer too, and AWS reserves '
            "that prefix; choose another name, and keep the ECS service's with names.service",
        )
    repository = configuration.names.repository
    if found := _IN_ECR.fullmatch(repository):
        origin.refuse(
            "names.repository",
            f'must be the name alone, "{found[1] or configuration.service.name}", without the '
            "registry's host; for a repository of another account or region, use images.allow",
        )
    if not 2 <= len(repository) <= 256:
        origin.refuse("names.repository", f"must have 2 to 256 characters, not {len(repository)}")


def _check_vpc_range(configuration: Configuration, origin: Origin) -> None:
    wanted = configuration.environment.vpc_range
    if configuration.adopt.vpc and wanted != Environment().vpc_range:
        origin.refuse("environment.vpc_range", "has no effect with adopt.vpc; leave it out")
    try:
        ipaddress.IPv4Network(wanted)
    except ValueError as error:
        origin.refuse("environment.vpc_range", f"must be a range such as 10.1.0.0/16: {error}")
