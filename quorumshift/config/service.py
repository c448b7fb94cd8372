"""Declares and checks the tables that say what is deployed: the service, its tasks and names.

``adopt.service`` means that the ECS service already exists, so the stacks create neither its task
definition nor its secrets. ``source.refuse`` raises ``InvalidConfiguration``.
"""

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorumshift.config import choices
from quorumshift.config.keys import (
    ARCHITECTURES,
    CHECKED,
    COMMAND,
    FIXED,
    NEXT_DEPLOYMENT,
    OPTIONAL_PATH,
    PATH,
    PORT,
    SAFE,
    VARIABLE,
    UnsetList,
    key,
    keyword,
    one_of,
)
from quorumshift.config.sample_requests import REQUEST, check_read, check_write
from quorumshift.config.tags import check_tags
from quorumshift.config.task_policies import parse_statements
from quorumshift.domain.ecs.services import ON_DEMAND, SPOT, Capacity
from quorumshift.domain.environments import is_protected
from quorumshift.domain.handover.steps import DEPARTURE_SECONDS

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

INCLUDED_DISK_GIB = 20
"""Fargate's default ephemeral storage for a task."""
_FARGATE_MEMORY = {
    256: (512, 1024, 2048),
    512: tuple(range(1024, 4097, 1024)),
    1024: tuple(range(2048, 8193, 1024)),
    2048: tuple(range(4096, 16385, 1024)),
    4096: tuple(range(8192, 30721, 1024)),
    8192: tuple(range(16384, 61441, 4096)),
    16384: tuple(range(32768, 122881, 8192)),
}
"""CPU units → the memory sizes that Fargate supports, in MiB."""
_MAX_TASK_DEFINITION_BYTES = 64 * 1024
"""Amazon ECS service quotas, "Task definition size"."""
_MAX_SECRETS = 450
"""Each generated secret is a resource, and a stack can have 500 resources."""
_ECR_URI = re.compile(r"\d{12}\.dkr[.-]ecr[^/]*\.(?:amazonaws\.com(?:\.cn)?|on\.aws)(?:/|$)(.*)")
_NAME = {
    "pattern": r"[a-z][a-z0-9-]{0,23}[a-z0-9]",
    "allowed": "2 to 25 characters from a-z, 0-9 and -, starting with a letter",
}
_GIVEN_NAME = {
    "pattern": "|[A-Za-z0-9_-]{1,100}",
    "allowed": "up to 100 characters from A-Z, a-z, 0-9, _ and -, or empty",
}
_CODEDEPLOY_NAME = {
    "pattern": "|[A-Za-z0-9+=,.@_-]{1,100}",
    "allowed": "up to 100 characters from A-Z, a-z, 0-9 and +=,.@_-, or empty",
}
_PLAIN_VARIABLE = r"[A-Za-z_][A-Za-z0-9_.-]*"
_SECRET_VARIABLE = re.compile(
    r"(^|_)(PASS|PASSWD|PASSWORD|PWD|SECRET|TOKEN|CREDENTIALS?|(PRIVATE|API|ACCESS)_KEY(_ID)?)$",
    re.I,
)
_HARMLESS_VALUE = re.compile(
    r"(true|false|yes|no|on|off)\Z|arn:aws|/(app|etc|home|mnt|opt|run|secrets|tmp|usr|var)(/|\Z)",
    re.I,
)
"""Matches a boolean, or an ARN or path that only says where a secret is stored."""
_PASSWORD_IN_URL = re.compile(r"://[^/@\s:]*+:[^/@\s]++@")

MAX_DECLARED_NODES = 30
"""An execution's payload and history are tested with a declared server of this size."""
_ALLOWED_COUNTS = f"3, 5, 7 or 9, or 2 to {MAX_DECLARED_NODES} for a declared server"
ZONES = 3
"""The Availability Zones of a new VPC. Losing one never costs three evenly spread voters their
quorum."""


def _check_client(client: str) -> None:
    if "/" in client:
        try:
            ipaddress.IPv4Network(client)
        except ValueError as error:
            raise ValueError(f"has an invalid address range: {error}") from None


@dataclass(frozen=True, slots=True)
class Service:
    """``[service]``: the ECS service and its task definition."""

    name: str = key(effect=FIXED, **_NAME)
    """The prefix for the names of the resources that quorumshift creates, such as the
    ``<name>-service`` stack, the ``<name>-deploy`` state machine and the ``<name>-observe`` Lambda
    function."""
    id: str = keyword(
        "",
        effect=CHECKED,
        pattern=r"[A-Za-z0-9-]{0,64}",
        allowed="up to 64 characters from A-Z, a-z, 0-9 and -",
    )
    """A random ID from ``init``, which tells this service from another one with the same name.
    Commands refuse a file whose ID differs from the stacks', and ``extends`` doesn't inherit it.
    See docs/guides/environments.md."""
    container: str = key(
        "app",
        effect=FIXED,
        in_task=True,
        pattern=r"[A-Za-z0-9_-]{1,255}",
        allowed="up to 255 characters from A-Z, a-z, 0-9, _ and -",
    )
    """The name of the container whose image you deploy. In an adopted service, the load balancer
    can target a different container, such as a proxy."""
    port: int = key(8080, effect=FIXED, in_task=True, **PORT)
    """The port on which each task serves clients. The load balancer forwards traffic to this
    port."""
    clients: tuple[str, ...] = keyword(
        UnsetList(),
        effect=CHECKED,
        pattern=r"sg-[0-9a-f]{8,17}|(\d{1,3}\.){3}\d{1,3}/\d{1,2}",
        allowed="a security group ID such as sg-0123abcd, or an IPv4 range such as 10.0.8.0/24",
        check=_check_client,
    )
    """The security groups and address ranges that can connect to the service, in addition to the
    client security group that the stacks create. This applies if the stacks create an internal load
    balancer, or a service without one. Before format 4, the default is ``environment.vpc_range``.
    See docs/guides/clients.md."""
    health_path: str = key("/health", effect=CHECKED, in_task=True, **PATH)
    """The health check path, which must return 2xx when the task can accept traffic. The result
    must not depend on the cluster having a quorum, or on this node being the leader. The load
    balancer requests it, so your image needs no shell or ``curl``."""
    health_command: tuple[str, ...] = keyword((), effect=CHECKED, in_task=True, **COMMAND)
    """A container health check, such as ``["/app/server", "health"]``. It must succeed even when
    the cluster has no quorum. By default there is none, unless the load balancer doesn't request
    ``health_path``: with the guard, gRPC or adopted target groups, ECS runs ``curl`` in the
    container instead."""
    health_port: int = key(0, effect=CHECKED, in_task=True, least=0, most=65535)
    """The port that serves ``health_path``. If it's 0, ``port`` is used."""
    extra_health_port: int = keyword(0, effect=CHECKED, least=0, most=65535)
    """A second port to open for health checks while you change ``health_port``."""
    trial_path: str = key("", effect=SAFE, **OPTIONAL_PATH)
    """The path that a lifecycle hook requests to test the new (green) tasks. It must return 2xx on
    ``port``. If you omit it, the hook uses ``health_path`` when that's served on ``port``, and
    otherwise tests only ``websocket_path``. Your own server must then also answer ``GET /``
    without a 5xx once the new version leads, if the old one did. With ``load_balancer.grpc``,
    specify a method that returns OK for an empty message, such as ``/orders.Orders/Ping``, or omit
    the key to use the standard gRPC health check if the server implements it."""
    websocket_path: str = key("", effect=SAFE, **OPTIONAL_PATH)
    """The path on which a lifecycle hook opens a WebSocket to test the green tasks. Omit it if your
    service doesn't use WebSockets."""
    desired_count: int = key(
        3, effect=CHECKED, least=1, most=MAX_DECLARED_NODES, allowed=_ALLOWED_COUNTS
    )
    """The number of tasks. If the nodes run in several ECS services, this is the total."""
    cpu: int = key(256, effect=NEXT_DEPLOYMENT, least=256, most=16384)
    """The CPU units for each task, where 1,024 units are one vCPU. It must be a task size that
    Fargate supports."""
    memory: int = key(512, effect=NEXT_DEPLOYMENT, least=512, most=122880)
    """The memory for each task, in MiB. Fargate must support the combination of ``cpu`` and
    ``memory``."""
    disk_gib: int = keyword(
        INCLUDED_DISK_GIB, effect=NEXT_DEPLOYMENT, least=INCLUDED_DISK_GIB, most=200
    )
    """The ephemeral storage for each task, in GiB. The container image uses part of this space."""
    architecture: str = keyword(ARCHITECTURES[0], effect=NEXT_DEPLOYMENT, **one_of(ARCHITECTURES))
    """The CPU architecture of the tasks, and of the CodeBuild environment that builds their
    image."""
    command: tuple[str, ...] = keyword((), effect=NEXT_DEPLOYMENT, **COMMAND)
    """Overrides the image's ``CMD``, but not its ``ENTRYPOINT``."""
    image_tag: str = key(
        "v1",
        effect=NEXT_DEPLOYMENT,
        pattern=r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}",
        allowed="an image tag",
    )
    """The image tag that the service starts with. If you change it and update the stacks, the next
    ``quorumshift deploy --apply-settings`` deploys that image."""
    stop_timeout_seconds: int = key(
        DEPARTURE_SECONDS, effect=NEXT_DEPLOYMENT, least=DEPARTURE_SECONDS, most=120
    )
    """How long ECS waits between SIGTERM and SIGKILL. This is how long quorumshift has to remove a
    stopping task from the cluster's voters. Set it to 120 on Fargate Spot."""
    health_grace_seconds: int = key(60, effect=CHECKED, least=0, most=3600)
    """The health check grace period, during which ECS ignores a new task's failed health checks."""
    environment: Mapping[str, str] = key(
        {}, effect=NEXT_DEPLOYMENT, names=_PLAIN_VARIABLE, verbatim=True
    )
    """The container's plain-text environment variables, for example ``{LOG_LEVEL = "info"}``.
    Anyone who can view the task definition can read them, so quorumshift rejects variables that
    look like secrets, such as ``DB_PASSWORD`` or ``API_TOKEN``."""
    not_secret: tuple[str, ...] = keyword(
        (), effect=SAFE, pattern=r"[^=]+", allowed="an environment variable name"
    )
    """The variables in ``environment`` or ``build.args`` to accept even though they look like
    secrets."""
    secrets: Mapping[str, str] = key({}, effect=CHECKED, in_task=True, names=VARIABLE, **_NAME)
    """Secrets for the stack to generate, as a map from environment variable to secret name. For
    example, ``{JWT_SECRET = "jwt"}`` creates the secret ``<name>/jwt`` and passes it to the
    container as ``JWT_SECRET``. For existing secrets, use ``adopt.secrets``."""
    retired_secrets: Mapping[str, str] = keyword({}, effect=CHECKED, names=VARIABLE, **_NAME)
    """Entries that you've moved out of ``secrets``. New revisions don't get these secrets, but the
    stack keeps them so that older revisions can still start."""
    kms_key_variable: str = keyword(
        "",
        effect=CHECKED,
        in_task=True,
        pattern=f"|{VARIABLE}",
        allowed="an environment variable name, or empty",
    )
    """If you set this, the stack creates a KMS key that the tasks can use, and passes its ARN in
    the environment variable with this name. The KMS key is retained when you delete the stack. You
    can't remove this setting once it has been deployed."""
    policies: tuple[str, ...] = keyword(
        (),
        effect=SAFE,
        pattern=r"(?s:.+)",
        allowed="the ARN of a managed IAM policy, or a policy document as a JSON string",
        verbatim=True,
        check=parse_statements,
    )
    """The task role's own permissions, for example to read a bucket. An edit applies to the running
    tasks at once. See docs/guides/changes.md."""
    capacity_providers: Mapping[str, int] = key(
        {"FARGATE": 1}, effect=CHECKED, names="FARGATE|FARGATE_SPOT", least=0, most=1000
    )
    """The weights in the capacity provider strategy, for example
    ``{FARGATE = 1, FARGATE_SPOT = 3}``. Only these two providers are supported."""
    on_demand_base: int = key(0, effect=CHECKED, least=0, most=9)
    """The number of tasks that run on ``FARGATE`` before the weights apply, if you use
    ``FARGATE_SPOT``. These tasks are preferred as voters. AWS can reclaim all Spot tasks at once,
    so set this to at least the number of voters. In a protected environment, ``install`` won't
    create a service if its quorum would depend on Spot."""

    creation_refusal: str = field(default="", kw_only=True, compare=False)
    """Why this configuration may update a service but not create one, if it can't."""

    @property
    def capacity(self) -> tuple[Capacity, ...]:
        """The service's capacity provider strategy."""
        weights = dict(self.capacity_providers)
        if self.on_demand_base:
            weights.setdefault(ON_DEMAND, 0)  # the base needs an entry, even without a weight
        return tuple(
            Capacity(name, weight, base=self.on_demand_base if name == ON_DEMAND else 0)
            for name, weight in sorted(weights.items())
        )

    @property
    def health(self) -> tuple[int, str]:
        """Port and path of the health check."""
        return self.health_port or self.port, self.health_path

    @property
    def open_ports(self) -> set[int]:
        """The ports on which the load balancer and the lifecycle hooks can reach a task."""
        return {self.port, self.health_port, self.extra_health_port} - {0}

    @property
    def generated_secrets(self) -> dict[str, str]:
        """The name of each secret that the stack owns, by environment variable."""
        return {**self.secrets, **self.retired_secrets}

    @property
    def health_url(self) -> str:
        """The health check's URL without the task's address: ``:8080/health``."""
        port, path = self.health
        return f":{port}{path}"

    @property
    def trial(self) -> str:
        """The HTTP path on ``port`` with which the hooks test green tasks. It's empty if there is
        none, so that only WebSockets can be tested."""
        port, path = self.health
        return self.trial_path or (path if port == self.port else "")


@dataclass(frozen=True, slots=True)
class Environment:
    """``[environment]``: settings for all of the CloudFormation stacks, such as deletion
    protection, networking and tags."""

    name: str = key(
        "prod",
        effect=CHECKED,
        pattern=r"[A-Za-z0-9]([A-Za-z0-9 _.:/=+@-]{0,254}[A-Za-z0-9])?",
        allowed="a name such as prod, staging or dev-2",
    )
    """The environment's name, which determines whether it's protected. In a protected environment,
    the stacks have termination protection, the load balancer has deletion protection, and the
    secrets and evidence log are retained if you delete the stacks. An environment is unprotected
    only if its name contains the word ``staging``, ``stage``, ``dev``, ``development``, ``test``,
    ``qa`` or ``sandbox``, and doesn't contain the word ``prod``, ``production``, ``prd`` or
    ``live``. Commands and stack updates refuse another environment's file, so list this key in
    ``force_changes`` to rename an environment (docs/guides/environments.md)."""
    nat_gateways: int = key(0, effect=SAFE, least=0, most=3)
    """The number of NAT gateways, if the stacks create the VPC. If it's 0, a protected environment
    gets one per Availability Zone, and any other environment gets one in total. Each gateway costs
    about $33 a month. A change interrupts outbound connections, and changes their public
    addresses."""
    vpc_range: str = keyword(
        "10.0.0.0/16",
        effect=FIXED,
        pattern=r"(\d{1,3}\.){3}\d{1,3}/(1[6-9]|2[0-4])",
        allowed="an IPv4 CIDR block between /16 and /24",
    )
    """The CIDR block, if the stacks create the VPC."""
    permissions_boundary: str = keyword(
        "",
        effect=FIXED,
        pattern=r"|([\w+=,.@-]+/)*[\w+=,.@-]{1,128}",
        allowed="the name of an IAM policy, or empty",
    )
    """The permissions boundary for every IAM role that the stacks create. Include the policy's path
    if it has one, for example ``platform/boundary``."""
    tags: Mapping[str, str] = keyword(
        {},
        effect=CHECKED,
        names=r"(?![Aa][Ww][Ss]:|service$|environment$)[\w .:/=+@-]{1,128}",
        pattern=r"[\w .:/=+@-]{0,256}",
        allowed="letters, digits, spaces and _.:/=+@-",
    )
    """Additional tags for the stacks, their resources, and the S3 bucket that stores their
    Lambda packages. quorumshift adds the ``service`` and ``environment`` tags itself. If one of
    your keys differs from these only in case, such as ``Environment``, your tag is used instead.
    Set tags only here, never on the stacks themselves (docs/guides/changes.md)."""
    cloudformation_role: str = keyword(
        "",
        effect=SAFE,
        pattern=r"|arn:aws[a-z-]*:iam::\d{12}:role/[\w+=,.@/-]{1,512}",
        allowed="an IAM role ARN, or empty",
    )
    """The service role that CloudFormation assumes during ``install`` and ``uninstall``. If you
    omit it, CloudFormation uses your credentials."""
    upload_key: str = keyword(
        "",
        effect=SAFE,
        pattern=r"|arn:aws[a-z-]*:kms:[a-z0-9-]+:\d{12}:key/[\w-]{1,64}",
        allowed="the ARN of a KMS key, or empty",
    )
    """The KMS key that encrypts the packages that ``install`` uploads to S3. If you omit it,
    they're encrypted with S3 managed keys (SSE-S3)."""

    force_changes: tuple[str, ...] = keyword(
        (),
        effect=CHECKED,
        pattern=r"[a-z_]+(\.[a-z_]+)+",
        allowed="a key such as adopt.private_subnets",
    )
    """Keys to change even though the stacks would refuse: fixed keys, connection settings, or keys
    that put the data at risk in an outage. An entry counts only for the update that adds or removes
    it, except that removing ``environment.name`` forces nothing. **A forced change can stop every
    task and lose its data.** See docs/guides/changes.md."""

    is_name_stated: bool = field(default=False, kw_only=True, compare=False)
    """Whether ``name`` came from a configuration file, and not from its default."""

    def gateways(self, zones: int = ZONES) -> int:
        """Return the number of NAT gateways for a VPC with this many zones.

        By default, a protected environment has one per zone. If a zone fails, the Lambda functions
        in the other zones can still reach AWS, which they need to do to protect the voters.
        """
        return self.nat_gateways or (zones if self.is_kept else 1)

    @property
    def is_kept(self) -> bool:
        """Whether the stacks are protected from deletion."""
        return is_protected(self.name)


@dataclass(frozen=True, slots=True)
class Scaling:
    """``[scaling]``: ECS service auto scaling, with target tracking policies for CPU and memory.
    Scaling is suspended during a deployment."""

    enabled: bool = key(False, effect=SAFE)
    """Turns on auto scaling."""
    minimum: int = key(3, effect=SAFE, least=3, most=9)
    """The minimum number of tasks. It can't be higher than ``service.desired_count``."""
    maximum: int = key(9, effect=SAFE, least=3, most=9)
    """The maximum number of tasks. It can't be lower than ``service.desired_count``."""
    cpu_percent: int = key(70, effect=SAFE, least=10, most=95)
    """The target for average CPU utilization."""
    memory_percent: int = key(80, effect=SAFE, least=10, most=95)
    """The target for average memory utilization."""
    out_seconds: int = key(60, effect=SAFE, least=0, most=3600)
    """The scale-out cooldown period."""
    in_seconds: int = key(300, effect=SAFE, least=0, most=3600)
    """The scale-in cooldown period."""
    alarms_via_service: bool = keyword(True, effect=SAFE)
    """To suspend scaling, the Lambda functions need permission to write CloudWatch alarms. By
    default, that permission applies only to calls made through Application Auto Scaling. Set this
    to ``false`` to allow direct calls too, if a deployment fails with
    ``User is missing the following permissions``."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """``[cluster]``: which ECS services run the nodes, and how the guard replaces a node. This
    table requires the ``rolling`` engine."""

    services: tuple[str, ...] = key(
        (), effect=SAFE, pattern=r"[A-Za-z0-9_-]{1,255}", allowed="an ECS service name, not an ARN"
    )
    """The ECS services, if each node has its own, for example ``["node-1", "node-2", "node-3"]``.
    They must all be in the ECS cluster ``names.cluster``. For a declared server, each service can
    run several nodes. Omit this key if ``names.service`` runs all the nodes."""
    other_containers: tuple[str, ...] = keyword(
        (),
        effect=SAFE,
        pattern=r"[A-Za-z0-9_-]{1,255}",
        allowed="up to 255 characters from A-Z, a-z, 0-9, _ and -",
    )
    """Additional names for the container that runs the server. Set this key if the container isn't
    named ``service.container`` in every service."""
    membership: str = key(
        "", effect=SAFE, pattern="|managed|static", allowed="managed or static, or empty"
    )
    """How a replacement task joins the cluster. With ``managed``, it joins as a new member, and the
    guard removes the old member. With ``static``, it rejoins with the same member ID, and the guard
    never changes the member list. The default is ``static`` if ``raft.dialect`` is ``declared``, or
    if you set ``services`` without ``raft.bootstrap_port``. Otherwise, it's ``managed``. That
    includes clusters that use the launcher, because it requires ``raft.bootstrap_port``."""
    may_scale_to_zero: bool = keyword(False, effect=SAFE)
    """Lets you shut down a test cluster. When every service's desired count is 0, the guard
    releases all locks, and later accepts a cluster that starts with no data. **Any data that isn't
    on a persistent volume is lost.**"""


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """``[rehearsal]``: settings for testing your own program on your machine. Nothing on AWS uses
    them."""

    command: tuple[str, ...] = key((), effect=SAFE, **COMMAND)
    """The command that a rehearsal runs on your machine for each simulated task, for example
    ``["python", "server.py"]``."""
    write: str = keyword("", effect=SAFE, check=check_write, **REQUEST)
    """The request that stores ``{value}`` under ``{key}`` through ``service.port``, for example
    ``PUT /kv/{key} {"value": "{value}"}``. Any 2xx response acknowledges the write. Without this
    key, a rehearsal writes nothing to your program, so it can't detect lost data."""
    read: str = keyword("", effect=SAFE, check=check_read, **REQUEST)
    """The request that reads ``{key}`` back, for example ``GET /kv/{key}``. The write counts as
    present if the response is 2xx and contains its value. Set it together with ``write``."""


@dataclass(frozen=True, slots=True)
class GivenNames:
    """``[names]``: overrides for resource names, typically to match resources that you already
    have. Each name defaults to ``service.name`` unless noted."""

    service: str = key("", effect=FIXED, **_GIVEN_NAME)
    """The name of the ECS service."""
    cluster: str = key("", effect=FIXED, **_GIVEN_NAME)
    """The name of the ECS cluster. The default is ``<name>-cluster``."""
    family: str = key("", effect=FIXED, **_GIVEN_NAME)
    """The task definition family."""
    application: str = key("", effect=FIXED, **_CODEDEPLOY_NAME)
    """The name of the CodeDeploy application."""
    deployment_group: str = key("", effect=FIXED, **_CODEDEPLOY_NAME)
    """The name of the CodeDeploy deployment group."""
    repository: str = key(
        "",
        effect=CHECKED,
        pattern=r"|[a-z0-9]+([._/-][a-z0-9]+){0,100}",
        allowed="the name of an ECR repository, or empty",
    )
    """The name of the ECR repository, without the registry's hostname."""
    topic: str = key("", effect=FIXED, **_GIVEN_NAME)
    """The name of the SNS topic that the stacks create. The default is ``<name>-deployments``."""
    by_guard: bool = keyword(False, effect=FIXED)
    """Names the guard's DynamoDB tables, evidence log and metrics after ``service.name`` instead of
    the ECS service. This avoids a conflict when two ECS clusters have a service with the same name.
    You can't change it while the guard is installed."""
    by_region: bool = keyword(False, effect=SAFE)
    """Appends the region to the names of the CloudWatch dashboard and the IAM role for GitHub,
    because those names are global within an account. ``init`` sets this key. Changing it replaces
    both resources, so update ``AWS_ROLE_ARN`` in GitHub afterwards. For a guard, ``install``
    refuses the change."""


def looks_secret(name: str, value: str) -> bool:
    """Whether a variable is named like a secret, or its value is a URL with a password.

    The name doesn't count if the value is harmless, or a server lists the variable as not secret.
    """
    if _PASSWORD_IN_URL.search(value):
        return True
    if not _SECRET_VARIABLE.search(name) or _HARMLESS_VALUE.match(value):
        return False
    servers = map(choices.kind_keys, choices.SERVERS)
    return not any(name in server.plain_variables for server in servers)


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for the first problem in this module's tables."""
    _check_desired_count(configuration, source)
    _check_fargate_capacity(configuration, source)
    _check_scaling(configuration, source)
    _check_commands(configuration, source)
    _check_sample_requests(configuration.rehearsal, source)
    _check_variables(configuration, source)
    _check_task_definition_size(configuration, source)
    _check_generated_secrets(configuration, source)
    _check_names(configuration, source)
    _check_vpc_range(configuration, source)
    check_tags(configuration, source)


def _check_desired_count(configuration: Configuration, source: ConfigSource) -> None:
    """Require 3, 5, 7 or 9 voters. A declared server or Kafka only needs more than one node."""
    count = configuration.service.desired_count
    key_path = "service.desired_count"
    if not choices.kind_rules(configuration.raft.dialect).counts_votes:
        if count == 1:
            source.refuse(
                key_path,
                f"must be 2 to {MAX_DECLARED_NODES}. A single node cannot be guarded, "
                "because no other "
                "node stays up while it restarts",
            )
        return
    if count > 9:
        source.refuse(key_path, f"must be 3, 5, 7 or 9, not {count}")
    if count < 3:
        source.refuse(
            key_path,
            f"must be 3, 5, 7 or 9, not {count}. A smaller cluster cannot tolerate any failure",
        )
    if count % 2 == 0:
        nearest_counts = f"{count - 1} or {count + 1}"
        source.refuse(
            key_path,
            f"must be 3, 5, 7 or 9, not {count}. A cluster of {count} voters tolerates no more "
            f"failures than one of {count - 1}, and a network partition can split it in half, "
            f"leaving neither side with a quorum. Use {nearest_counts}",
        )


def _check_fargate_capacity(configuration: Configuration, source: ConfigSource) -> None:
    """Check the task's CPU and memory, and the capacity provider strategy."""
    service = configuration.service
    if service.cpu not in _FARGATE_MEMORY:
        cpu_sizes = ", ".join(str(size) for size in _FARGATE_MEMORY)
        source.refuse("service.cpu", f"must be a Fargate CPU size ({cpu_sizes}), not {service.cpu}")
    memory_sizes = _FARGATE_MEMORY[service.cpu]
    if service.memory not in memory_sizes:
        step = memory_sizes[1] - memory_sizes[0]
        allowed = f"{memory_sizes[0]:,} to {memory_sizes[-1]:,} MiB in steps of {step:,}"
        if service.cpu == 256:  # these sizes aren't evenly spaced
            allowed = "512, 1,024 or 2,048 MiB"
        source.refuse(
            "service.memory",
            f"must be {allowed} with service.cpu = {service.cpu}, not {service.memory}",
        )
    if not any(service.capacity_providers.values()):
        source.refuse(
            "service.capacity_providers",
            "must give at least one provider a weight above 0, for example FARGATE = 1",
        )
    if service.on_demand_base and not service.capacity_providers.get(SPOT):
        source.refuse(
            "service.on_demand_base",
            f"requires {SPOT} in service.capacity_providers. Without Spot, all tasks already run "
            "on demand",
        )


def _check_scaling(configuration: Configuration, source: ConfigSource) -> None:
    scaling = configuration.scaling
    count = configuration.service.desired_count
    if scaling.enabled and not scaling.minimum <= count <= scaling.maximum:
        source.refuse(
            "scaling.minimum" if count < scaling.minimum else "scaling.maximum",
            f"conflicts with service.desired_count ({count}), which must be within the scaling "
            f"range of {scaling.minimum} to {scaling.maximum}",
        )


def _check_commands(configuration: Configuration, source: ConfigSource) -> None:
    health = configuration.service.health_command
    for name, command in (
        ("service.health_command", health),
        ("rehearsal.command", configuration.rehearsal.command),
    ):
        if command and not command[0].strip():
            source.refuse(name, "must start with a program name, not an empty string")
    # These are the prefixes of ECS's own health check syntax, and not programs.
    if health and health[0] in {"CMD", "CMD-SHELL"}:
        source.refuse(
            "service.health_command",
            f'must start with a program name, not "{health[0]}". To use a shell, write ["sh", '
            '"-c", "…"]',
        )


def _check_sample_requests(rehearsal: Rehearsal, source: ConfigSource) -> None:
    if rehearsal.write and not rehearsal.read:
        source.refuse("rehearsal.write", 'requires rehearsal.read, such as "GET /kv/{key}"')
    if rehearsal.read and not rehearsal.write:
        source.refuse("rehearsal.read", 'requires rehearsal.write, such as "PUT /kv/{key} {value}"')


def _check_variables(configuration: Configuration, source: ConfigSource) -> None:
    """Check that no environment variable is set twice, and that no secret is in plain text."""
    service = configuration.service
    provided = configuration.provided_variables  # those that the stacks set themselves
    tables_by_variable: dict[str, str] = {}
    if service.kms_key_variable:
        provided = {**provided, service.kms_key_variable: "the ARN of service.kms_key_variable"}
    for table, variables in (
        ("service.secrets", service.secrets),
        ("service.environment", service.environment),
        ("database.environment", configuration.database.environment),
        ("adopt.secrets", configuration.adopt.secrets),
    ):
        for name in variables:
            key_path = f"{table}.{name}"
            if name in provided:
                source.refuse(
                    key_path, f'is set automatically to "{provided[name]}". Remove the key'
                )
            if (first_table := tables_by_variable.setdefault(name, table)) != table:
                source.refuse(key_path, f"is also set in [{first_table}]. Remove one of the two")
    for name, value in service.environment.items():
        if name in service.not_secret or not looks_secret(name, value):
            continue
        if _PASSWORD_IN_URL.search(value):
            source.refuse(
                f"service.environment.{name}",
                "contains a URL with a password, and anyone with console access can read "
                "plain-text variables. Store the URL as a secret, and list it in [adopt.secrets]",
            )
        source.refuse(
            f"service.environment.{name}",
            "looks like a secret, and anyone with console access can read plain-text variables. "
            "Move it to [service.secrets], [adopt.secrets] or [database.environment]. If it is "
            "not a secret, add it to service.not_secret",
        )


def _check_task_definition_size(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the variables and commands fit in the task definition, if the stacks create it.
    The error points to the largest value."""
    if configuration.adopt.service:
        return
    service = configuration.service
    sizes = {
        f"service.environment.{name}": len(f"{name}{value}".encode())
        for name, value in service.environment.items()
    }
    for name in ("command", "health_command"):
        sizes[f"service.{name}"] = len("".join(getattr(service, name)).encode())
    if (size := sum(sizes.values())) > _MAX_TASK_DEFINITION_BYTES:
        source.refuse(
            max(sizes, key=sizes.__getitem__),
            f"is too long. Environment variables and commands total {size:,} bytes, but a task "
            f"definition is limited to {_MAX_TASK_DEFINITION_BYTES:,}. Move long values into the "
            "image or a secret",
        )


def _check_generated_secrets(configuration: Configuration, source: ConfigSource) -> None:
    """Check the number of secrets that the stack generates, and that none is listed twice."""
    if configuration.adopt.service:
        return
    service = configuration.service
    for variable, name in service.retired_secrets.items():
        if variable in service.secrets:
            source.refuse(
                f"service.retired_secrets.{variable}",
                "is also set in [service.secrets]. Remove one of the two. To switch the variable "
                f'to a new generated secret, add "{configuration.names.secret(name)}" to '
                "adopt.retired_secrets instead",
            )
    if (count := len(service.generated_secrets)) > _MAX_SECRETS:
        source.refuse(
            "service.secrets", f"can have at most {_MAX_SECRETS} entries, but has {count:,}"
        )
    variables_by_secret: dict[str, str] = {}
    for variable, secret in service.generated_secrets.items():
        if (other := variables_by_secret.setdefault(secret, variable)) != variable:
            table = "secrets" if variable in service.secrets else "retired_secrets"
            source.refuse(
                f"service.{table}.{variable}",
                f'must differ from {other}, because both would generate the secret "{secret}"',
            )


def _check_names(configuration: Configuration, source: ConfigSource) -> None:
    """Reject load balancer and ECR repository names that AWS wouldn't accept."""
    if configuration.creates_load_balancer and configuration.names.balancer.startswith("internal-"):
        source.refuse(
            "service.name",
            'cannot start with "internal-", because it is also used in the load balancer\'s '
            "name, where AWS reserves that prefix. Choose another name. To keep the ECS service's "
            "name, set names.service",
        )
    repository = configuration.names.repository
    if match := _ECR_URI.fullmatch(repository):
        source.refuse(
            "names.repository",
            f'must be just the repository name ("{match[1] or configuration.service.name}"), '
            "without the registry hostname. For a repository in another account or region, use "
            "images.allow",
        )
    if not 2 <= len(repository) <= 256:
        source.refuse(
            "names.repository", f"must be 2 to 256 characters long, not {len(repository)}"
        )


def _check_vpc_range(configuration: Configuration, source: ConfigSource) -> None:
    vpc_range = configuration.environment.vpc_range
    if configuration.adopt.vpc and vpc_range != Environment().vpc_range:
        source.refuse("environment.vpc_range", "has no effect with adopt.vpc. Remove the key")
    try:
        ipaddress.IPv4Network(vpc_range)
    except ValueError as error:
        source.refuse(
            "environment.vpc_range", f"must be a CIDR block such as 10.1.0.0/16 ({error})"
        )
