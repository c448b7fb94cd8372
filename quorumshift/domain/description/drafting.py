"""Writes a first ``quorumshift.toml``, from a name or from a running service.

Nothing is guessed: what could not be read becomes a comment in the draft.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorumshift.domain.description.choices import ECS, ETCD_PEER_PORT, ETCD_PORT
from quorumshift.domain.description.plain_secrets import looks_secret
from quorumshift.domain.handover.ending_voters import DEPARTURE_SECONDS
from quorumshift.domain.releases import FORMAT
from quorumshift.domain.rollout.appspec import SPOT
from quorumshift.names import HOOKS, kebab

CODE_DEPLOY = "CODE_DEPLOY"
_LONGEST_NAME = 25
_SECRETS_MANAGER = ":secretsmanager:"
COUNTS = (3, 5, 7, 9)
"""How many tasks a Raft service may have. An even number survives no more failures."""


@dataclass(frozen=True, slots=True)
class RunningContainer:
    """The container that the load balancer talks to.

    ``name``: the container's.
    ``port``: the port that gets the requests.
    ``image``: its image.
    ``ports``: all ports that it maps.
    ``environment``: its plain variables.
    ``secrets``: variable → name, ARN, or ARN and key as ECS writes them.
    ``stop_seconds``: from SIGTERM to SIGKILL; 0: not set.
    """

    name: str
    port: int
    image: str = ""
    ports: tuple[int, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)
    stop_seconds: int = 0


@dataclass(frozen=True, slots=True)
class RunningListener:
    """A listener of the load balancer.

    ``arn``: the listener's.
    ``port``: where it listens.
    ``secured``: it speaks HTTPS.
    ``certificate``: ARN of its certificate.
    """

    arn: str
    port: int
    secured: bool = False
    certificate: str = ""


@dataclass(frozen=True, slots=True)
class RunningService:
    """What was read of a service. An empty field was not read, or does not exist.

    ``cluster``: its name.
    ``service``: its name.
    ``controller``: the type of its deployment controller.
    ``desired``: how many tasks it should have.
    ``family``: of its task definitions.
    ``cpu``: of a task, in units of 1/1,024 vCPU.
    ``memory``: of a task, in MiB.
    ``task_role``: ARN.
    ``execution_role``: ARN.
    ``container``: the one that the load balancer talks to.
    ``capacity``: capacity provider → weight.
    ``on_demand_base``: how many tasks run on demand before the weights count.
    ``grace_seconds``: how long a new task may fail its health check.
    ``vpc``: id.
    ``subnets``: ids of the tasks' subnets.
    ``security_groups``: ids of the tasks' security groups.
    ``health_path``: of the health check.
    ``health_port``: of the health check.
    ``grpc``: the target groups speak gRPC, and their health check is a gRPC method.
    ``balancer``: ARN of the load balancer.
    ``balancer_dns``: its DNS name.
    ``balancer_groups``: ids of its security groups.
    ``groups``: ARNs of the target groups; the one that serves comes first.
    ``production``: the production listener.
    ``test``: the test listener.
    ``application``: its name in CodeDeploy.
    ``deployment_group``: its name in CodeDeploy.
    ``hook_roles``: name of each function that ECS asks, and ARN of the role that calls it.
    ``alarms``: names of those that stop a deployment of ECS.
    ``unseen``: what could not be read, one sentence each.
    """

    cluster: str
    service: str
    controller: str
    desired: int = 0
    family: str = ""
    cpu: int = 0
    memory: int = 0
    task_role: str = ""
    execution_role: str = ""
    container: RunningContainer | None = None
    capacity: Mapping[str, int] = field(default_factory=dict)
    on_demand_base: int = 0
    grace_seconds: int = 0
    vpc: str = ""
    subnets: tuple[str, ...] = ()
    security_groups: tuple[str, ...] = ()
    health_path: str = ""
    health_port: int = 0
    grpc: bool = False
    balancer: str = ""
    balancer_dns: str = ""
    balancer_groups: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    production: RunningListener | None = None
    test: RunningListener | None = None
    application: str = ""
    deployment_group: str = ""
    hook_roles: frozenset[tuple[str, str]] = frozenset()
    alarms: tuple[str, ...] = ()
    unseen: tuple[str, ...] = ()

    @property
    def is_ours_to_deploy(self) -> bool:
        """Whether this service can be deployed as it is. Beside any other service a new one is
        created (docs/adopting.md)."""
        return self.controller == CODE_DEPLOY or self.shifts_by_ecs

    @property
    def shifts_by_ecs(self) -> bool:
        """Whether ECS itself can move its traffic, and tests do not share the users' listener."""
        shared = self.test is not None and self.test == self.production
        return self.controller == "ECS" and len(self.groups) == 2 and not shared

    @property
    def is_guarded(self) -> bool:
        """Whether ECS asks functions that are named as all of our hooks are."""
        names = [name for name, _ in self.hook_roles]
        return all(any(name.endswith(kebab(hook)) for name in names) for hook in HOOKS)


def draft(name: str) -> str:
    """A description of a new service with this name."""
    return _FRESH.replace("NAME", name)


def draft_of(seen: RunningService) -> str:
    """A description of a running service."""
    sections = [
        (None, _opening(seen)),
        ("service", _service(seen)),
        ("service.environment", _environment(seen)),
        ("adopt", _adopt(seen)),
        ("adopt.secrets", _secrets(seen)),
        ("names", _names(seen)),
        ("raft", _raft(seen)),
        ("load_balancer", _balancer(seen)),
        ("deployment", [_key("engine", ECS)] if seen.shifts_by_ecs else []),
        ("alarms", [_key("own", seen.alarms)] if seen.alarms else []),
    ]
    return (
        "\n\n".join(
            "\n".join([*([f"[{title}]"] if title else []), *lines])
            for title, lines in ((title, list(lines)) for title, lines in sections)
            if lines
        )
        + "\n"
    )


def to_do(seen: RunningService) -> tuple[str, ...]:
    """What a person must add or decide, one sentence each."""
    return (*seen.unseen, *_open_points(seen))


def short_name(service: str) -> str:
    """A name for ``service.name``: up to 25 small letters, digits and hyphens."""
    name = re.sub(r"[^a-z0-9-]+", "-", service.lower()).strip("-") or "service"
    if not name[0].isalpha() or len(name) == 1:
        name = f"s-{name}"
    return name[:_LONGEST_NAME].rstrip("-")


def _open_points(seen: RunningService) -> Iterator[str]:
    if short_name(seen.service) != seen.service:
        yield f"service.name: {seen.service} is too long or has other characters, so it was changed"
    if _health_elsewhere(seen):
        yield (
            "service.trial_path or service.websocket_path: say what the container's port answers, "
            "because the health check is on another port"
        )
    if seen.grpc:
        yield "service.health_path and service.health_port: say where a task answers HTTP with 200"
    if seen.desired not in COUNTS:
        yield f"service.desired_count: it is {seen.desired} now, but must be 3, 5, 7 or 9"
    if not _speaks_etcd(seen):
        yield "raft.dialect and raft.port: say how nodes are asked; no port is etcd's 2379"
    if seen.production is not None and seen.production.secured:
        yield "load_balancer.host: give the name that users connect to, as in the certificate"
    yield from _of_adoption(seen)
    container = seen.container
    for name, value in (container.environment if container else {}).items():
        if looks_secret(name, value):
            yield f"{name}: looks like a secret in a plain variable, so it was not copied"
    for name, given in _secrets_to_copy(seen).items():
        if _SECRETS_MANAGER not in given:
            yield (
                f"{name}: comes from Parameter Store, so it was not copied; put it into Secrets "
                "Manager, and name it in [adopt.secrets]"
            )
    if len(seen.security_groups) > 1:
        yield "adopt.tasks_security_group: the tasks have several; this is the first one"


def _of_adoption(seen: RunningService) -> Iterator[str]:
    if not seen.is_ours_to_deploy:
        yield (
            f"names.service: {seen.service} has the controller {seen.controller}, and no "
            "blue/green deployments that can be adopted (docs/engines.md), so a service with "
            "another name is created beside it (docs/adopting.md)"
        )
    elif seen.is_guarded:
        yield (
            "adopt.service: quorumshift seems to deploy this service already; if so, keep the file "
            "that its stacks came from, and deploy no stack from this one"
        )
    elif seen.test is None:
        yield (
            "adopt.test_listener: create a listener that forwards to the target group that serves, "
            "and name it; leave the service as it is"
        )


def _opening(seen: RunningService) -> Iterator[str]:
    yield f"# Drafted by `quorumshift init --from-service {seen.cluster}/{seen.service}`."
    yield "# docs/configuration.md explains every key. `quorumshift doctor` says what is missing."
    for sentence in to_do(seen):
        yield f"# TO DO: {' '.join(sentence.split())}"
    yield _key("format", FORMAT)


def _service(seen: RunningService) -> Iterator[str]:
    yield _key("name", short_name(seen.service))
    if seen.container is not None:
        yield _key("container", seen.container.name)
        yield _key("port", seen.container.port)
    if seen.health_path and not seen.grpc:
        yield _key("health_path", seen.health_path)
    if _health_elsewhere(seen):
        yield _key("health_port", seen.health_port)
        yield '# trial_path = "/"'
    yield _key("desired_count", seen.desired)
    if seen.cpu and seen.memory:
        yield _key("cpu", seen.cpu)
        yield _key("memory", seen.memory)
    if seen.container is not None and seen.container.stop_seconds:
        yield _key("stop_timeout_seconds", max(seen.container.stop_seconds, DEPARTURE_SECONDS))
    if seen.grace_seconds:
        yield _key("health_grace_seconds", seen.grace_seconds)
    if seen.capacity:
        shares = ", ".join(f"{name} = {weight}" for name, weight in sorted(seen.capacity.items()))
        yield f"capacity_providers = {{ {shares} }}"
        if seen.on_demand_base and SPOT in seen.capacity:
            yield _key("on_demand_base", seen.on_demand_base)


def _environment(seen: RunningService) -> Iterator[str]:
    """An adopted service has its variables in its live revision."""
    if seen.container is None or seen.is_ours_to_deploy:
        return
    for name, value in seen.container.environment.items():
        if not looks_secret(name, value):
            yield _key(name, value)


def _adopt(seen: RunningService) -> Iterator[str]:
    for name, value in (("vpc", seen.vpc), ("private_subnets", seen.subnets)):
        if value:
            yield _key(name, value)
    if seen.security_groups:
        yield _key("tasks_security_group", seen.security_groups[0])
    yield _key("cluster", True)
    if seen.balancer:
        yield _key("load_balancer", seen.balancer)
        yield _key("load_balancer_dns_name", seen.balancer_dns)
        if seen.balancer_groups:
            yield _key("load_balancer_security_group", seen.balancer_groups[0])
    if len(seen.groups) == 2 and seen.is_ours_to_deploy:
        yield _key("blue_target_group", seen.groups[0])
        yield _key("green_target_group", seen.groups[1])
        if seen.production is not None:
            yield _key("production_listener", seen.production.arn)
        if seen.test is not None:
            yield _key("test_listener", seen.test.arn)
    if seen.is_ours_to_deploy:
        yield _key("service", True)
        if seen.task_role:
            yield _key("task_role", seen.task_role)
        if seen.execution_role:
            yield _key("execution_role", seen.execution_role)
        if seen.hook_roles:
            yield _key("hook_roles", tuple(sorted({role for _, role in seen.hook_roles})))


def _secrets_to_copy(seen: RunningService) -> Mapping[str, str]:
    return {} if seen.container is None or seen.is_ours_to_deploy else seen.container.secrets


def _secrets(seen: RunningService) -> Iterator[str]:
    for name, given in _secrets_to_copy(seen).items():
        if _SECRETS_MANAGER in given:
            arn, part = _split_secret(given)
            yield _key(name, f"{arn}#{part}" if part else arn)


def _names(seen: RunningService) -> Iterator[str]:
    yield _key("cluster", seen.cluster)
    if seen.is_ours_to_deploy:
        yield _key("service", seen.service)
    for name, value in (
        ("family", seen.family),
        ("application", seen.application),
        ("deployment_group", seen.deployment_group),
        ("repository", _repository(seen)),
    ):
        if value:
            yield _key(name, value)


def _raft(seen: RunningService) -> Iterator[str]:
    if _speaks_etcd(seen):
        yield _key("dialect", "etcd")
        yield _key("port", ETCD_PORT)
        yield _key("peer_port", ETCD_PEER_PORT)
    else:
        yield '# dialect = "etcd" # or "http", for a Raft of your own'
        yield "# port = 2379"


def _balancer(seen: RunningService) -> Iterator[str]:
    if seen.production is None:
        return
    yield _key("listener_port", seen.production.port)
    if seen.grpc:
        yield _key("grpc", True)
    if seen.test is not None and seen.is_ours_to_deploy:
        yield _key("test_listener_port", seen.test.port)
    if not seen.production.secured:
        yield _key("plain_http", True)
    else:
        yield '# host = "service.example.com"'
        if seen.production.certificate and seen.test in (None, seen.production):
            yield _key("certificate", seen.production.certificate)


def _health_elsewhere(seen: RunningService) -> bool:
    container = seen.container
    if seen.grpc or container is None:
        return False
    return seen.health_port not in {0, container.port}


def _speaks_etcd(seen: RunningService) -> bool:
    return seen.container is not None and ETCD_PORT in seen.container.ports


def _repository(seen: RunningService) -> str:
    """The repository of an image in ECR; empty for any other registry."""
    image = seen.container.image if seen.container is not None else ""
    found = re.fullmatch(r"\d{12}\.dkr\.ecr\.[a-z0-9-]+\.[a-z.]+/([^:@]+)(?:[:@].*)?", image)
    return found[1] if found else ""


def _split_secret(given: str) -> tuple[str, str]:
    """``arn:…:secret:name-abc123:key::`` → ARN and key."""
    parts = given.split(":")
    return ":".join(parts[:7]), parts[7] if len(parts) > 7 else ""


def _key(name: str, value: str | int | bool | tuple[str, ...]) -> str:
    if isinstance(value, tuple):
        return f"{name} = [{', '.join(json.dumps(each) for each in value)}]"
    return f"{name} = {json.dumps(value, ensure_ascii=False)}"


_FRESH = """\
# The service, its tasks, and how it is deployed. docs/configuration.md explains every key.
# `quorumshift doctor` says what is missing.
format = 3

[service]
# All other names are made from this one.
name = "NAME"
# The container that the load balancer talks to, and its port.
container = "app"
port = 8080
# Answers 200 to 299 when the task may get traffic.
health_path = "/health"
# The number of tasks, each with a voter: 3, 5, 7 or 9.
desired_count = 3
cpu = 256
memory = 512
# The image of the first revision: a tag in the ECR repository NAME, which must exist.
image_tag = "v1"

# Variables of the container that are not secret.
[service.environment]

# Variable = the name of a secret that is generated for it.
[service.secrets]

# The Raft that the nodes speak, and their ports. "http" is for a Raft that is built into your
# service: docs/your-own-raft.md.
[raft]
dialect = "etcd"
port = 2379
peer_port = 2380

[load_balancer]
# Your certificate in AWS Certificate Manager, and the name that it is for:
# certificate = "arn:aws:acm:REGION:ACCOUNT:certificate/ID"
# host = "NAME.example.com"
# Without a certificate users connect by HTTP, which everybody on the way can read:
plain_http = true

[deployment]
config = "CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
"""
