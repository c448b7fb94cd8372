"""Declares and checks ``[adopt]``: existing resources that the stacks use instead of creating.

Without these checks, AWS would report a missing resource in the middle of the first deployment.
``source.refuse`` raises ``InvalidConfiguration``. A key's ``effect`` says whether a stack update
applies, checks or refuses an edit to the key.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import (
    CHECKED,
    FIXED,
    SAFE,
    SECRET,
    VARIABLE,
    Effect,
    check_secret,
    key,
    keyword,
)
from quorumshift.config.service import INCLUDED_DISK_GIB

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_REQUIRED_KEYS = {
    "vpc_ranges": ("vpc",),
    "private_subnets": ("vpc",),
    "public_subnets": ("vpc",),
    "outgoing_addresses": ("vpc",),
    "tasks_security_group": ("vpc",),
    "functions_security_group": ("vpc",),
    "host_ports": ("service",),
    "load_balancer": ("vpc", "load_balancer_dns_name", "load_balancer_security_group"),
    "load_balancer_dns_name": ("load_balancer",),
    "load_balancer_security_group": ("load_balancer",),
    "blue_target_group": ("green_target_group", "load_balancer"),
    "green_target_group": ("blue_target_group",),
    # An existing listener forwards to existing groups, and CodeDeploy expects one of its two
    # groups.
    "production_listener": ("load_balancer", "blue_target_group"),
    "test_listener": ("production_listener",),
    "service": ("cluster", "tasks_security_group", "test_listener", "execution_role"),
    "deployment_group": ("service",),
    "task_role": ("service",),
    "execution_role": ("service",),
}
"""Key → the keys that it requires. These may require others."""
_REQUIRED_KEYS_WITH_RULE = {**_REQUIRED_KEYS, "production_listener": ("load_balancer",)}
"""The requirements if the engine adds a rule of its own to the listener."""
_REQUIRED_KEYS_WITHOUT_BALANCER = {
    **_REQUIRED_KEYS,
    "service": ("cluster", "tasks_security_group"),
}
"""The requirements if the engine needs no load balancer. EC2 tasks may have no execution role."""
_JSON_KEY = r"[A-Za-z0-9_.-]{1,100}"
_ADDRESS = r"(?:(?:25[0-5]|2[0-4]\d|1?\d?\d)\.){3}(?:25[0-5]|2[0-4]\d|1?\d?\d)"
_ROLE = r"arn:aws[a-z-]*:iam::\d{12}:role/[A-Za-z0-9+=,.@_/-]{1,512}"
_NOT_CHECKED_BY_DOCTOR = ("load_balancer_dns_name", "retired_secrets", "secrets", "vpc_ranges")


def _declare_optional(pattern: str, allowed: str, effect: Effect) -> Any:
    """Declare a key that is empty or matches ``pattern``, which ``allowed`` describes in errors."""
    return key("", effect=effect, pattern=f"|{pattern}", allowed=f"{allowed}, or empty")


def _build_id_rule(prefix: str) -> dict[str, str]:
    """Return the arguments for ``key`` that accept an EC2 resource ID with this prefix."""
    return {"pattern": f"{prefix}-[0-9a-f]{{8,17}}", "allowed": f"an ID such as {prefix}-0123abcd"}


def _declare_arn(service: str, resource_pattern: str, allowed: str, effect: Effect) -> Any:
    """Declare an optional key that holds the ARN of a resource in this AWS service."""
    return _declare_optional(
        rf"arn:aws[a-z-]*:{service}:[a-z0-9-]*:\d{{12}}:{resource_pattern}", allowed, effect
    )


def _declare_elb_arn(resource_pattern: str, description: str, effect: Effect) -> Any:
    return _declare_arn(
        "elasticloadbalancing", resource_pattern, f"the ARN of {description}", effect
    )


def _declare_listener(effect: Effect) -> Any:
    resource = "listener/app/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}/[0-9a-f]{16}"
    return _declare_elb_arn(resource, "a listener on the adopted load balancer", effect)


def _declare_target_group(effect: Effect) -> Any:
    return _declare_elb_arn("targetgroup/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}", "a target group", effect)


def _declare_role(effect: Effect) -> Any:
    return _declare_optional(_ROLE, "an IAM role ARN", effect)


@dataclass(frozen=True, slots=True)
class Adopt:
    """``[adopt]``: existing AWS resources for quorumshift to use. The stacks create any resource
    that they need and that you don't list here. Some keys must be set together. If you leave one
    out, the validation error tells you which key to add. See docs/blue-green/adopting.md."""

    vpc: str = _declare_optional(effect=FIXED, **_build_id_rule("vpc"))
    """The VPC for the tasks, the Lambda functions and the load balancer."""
    vpc_ranges: tuple[str, ...] = keyword(
        (),
        effect=CHECKED,
        pattern=rf"{_ADDRESS}/(?:[89]|[12]\d|3[0-2])",
        allowed="an IPv4 range such as 10.0.0.0/16",
    )
    """The VPC's CIDR blocks, if every workload in the VPC should be able to connect. To admit only
    your clients, use ``service.clients`` instead."""
    private_subnets: tuple[str, ...] = key((), effect=FIXED, **_build_id_rule("subnet"))
    """The subnets for the tasks and the Lambda functions, with outbound access through NAT. List at
    least two, or at least one for a declared server. Use three Availability Zones so that the
    quorum survives the loss of one."""
    public_subnets: tuple[str, ...] = key((), effect=FIXED, **_build_id_rule("subnet"))
    """At least two public subnets, if the stacks create an internet-facing load balancer."""
    outgoing_addresses: tuple[str, ...] = key(
        (), effect=SAFE, pattern=_ADDRESS, allowed="an IPv4 address"
    )
    """The public IP addresses of the VPC's NAT gateways. Only these addresses can reach the test
    listener of an internet-facing load balancer."""
    tasks_security_group: str = _declare_optional(effect=FIXED, **_build_id_rule("sg"))
    """The tasks' security group."""
    other_security_groups: tuple[str, ...] = keyword((), effect=SAFE, **_build_id_rule("sg"))
    """The security groups of any services in ``cluster.services`` that don't use
    ``tasks_security_group``. Each group gets an inbound rule for the Lambda functions."""
    functions_security_group: str = _declare_optional(effect=FIXED, **_build_id_rule("sg"))
    """The security group for the Lambda functions that connect to the nodes."""
    host_ports: str = keyword(
        "",
        effect=SAFE,
        pattern=r"|\d{1,5}(-\d{1,5})?",
        allowed="a port or a range such as 32768-65535, or empty",
    )
    """In ``bridge`` network mode, the host ports that are mapped to ``raft.port``. Omit this key if
    the host port is the same as ``raft.port``."""
    cluster: bool = key(False, effect=FIXED)
    """Uses the existing ECS cluster specified by ``names.cluster``."""
    load_balancer: str = _declare_elb_arn(
        "loadbalancer/app/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}",
        "an Application Load Balancer",
        effect=FIXED,
    )
    """An existing load balancer in ``vpc``. The stacks add a production listener and a test
    listener to it, unless you adopt those too."""
    load_balancer_dns_name: str = _declare_optional(
        r"[A-Za-z0-9.-]{4,253}", "a DNS name", effect=SAFE
    )
    """The load balancer's DNS name, which the Lambda functions use to reach the test listener."""
    load_balancer_security_group: str = _declare_optional(effect=FIXED, **_build_id_rule("sg"))
    """The load balancer's security group."""
    production_listener: str = _declare_listener(effect=FIXED)
    """The listener for production traffic. Its default action, or one host or path rule, must
    forward to one of the two target groups. If the stacks create the service with the ``ecs``
    engine, they add a rule for ``load_balancer.host`` instead."""
    test_listener: str = _declare_listener(effect=FIXED)
    """The listener for test traffic, which only the lifecycle hooks use."""
    blue_target_group: str = _declare_target_group(effect=FIXED)
    """The first of two target groups, which must have the ``ip`` target type. Adopt both groups or
    neither. Their health check and stickiness settings aren't changed."""
    green_target_group: str = _declare_target_group(effect=FIXED)
    """The second target group."""
    service: bool = key(False, effect=FIXED)
    """Uses the existing ECS service specified by ``names.service``. The tasks' settings come from
    its current task definition, and ``scaling.enabled`` must be ``false``."""
    deployment_group: bool = keyword(False, effect=FIXED)
    """Uses the existing CodeDeploy application and deployment group specified by
    ``names.application`` and ``names.deployment_group``. The group's settings aren't changed.
    Instead, quorumshift adds automatic rollback to each deployment."""
    task_role: str = _declare_role(effect=SAFE)
    """The existing service's task role."""
    execution_role: str = _declare_role(effect=SAFE)
    """The existing service's task execution role."""
    other_roles: tuple[str, ...] = keyword(
        (), effect=SAFE, pattern=_ROLE, allowed="an IAM role ARN"
    )
    """The task roles and task execution roles of the other services in ``cluster.services``."""
    hook_roles: tuple[str, ...] = key((), effect=SAFE, pattern=_ROLE, allowed="an IAM role ARN")
    """With the ``ecs`` engine, the roles that ECS assumes to invoke your service's existing
    lifecycle hooks."""
    secrets: Mapping[str, str] = key(
        {},
        effect=CHECKED,
        in_task=True,
        names=VARIABLE,
        pattern=f"(?:{SECRET})(?:#{_JSON_KEY})?",
        allowed="a secret name or ARN, optionally followed by #key to select a JSON field",
        check=lambda secret: check_secret(secret.partition("#")[0]),
    )
    """Existing secrets to pass to the container as environment variables. For example,
    ``{DB_PASSWORD = "orders/db#password"}`` passes the ``password`` field of the ``orders/db``
    secret. If a secret is encrypted with a customer managed KMS key, the key policy must allow the
    task execution role to decrypt it."""
    retired_secrets: tuple[str, ...] = keyword(
        (), effect=CHECKED, pattern=SECRET, allowed="a secret name or ARN"
    )
    """Secrets that only older revisions use. The task execution role can still read them, so that
    those revisions can start."""

    def secret(self, variable: str) -> tuple[str, str]:
        """Return the name or ARN of a variable's secret, and the JSON field to read from it. The
        field is empty if the variable gets the whole secret."""
        secret_id, _, json_field = self.secrets[variable].partition("#")
        return secret_id, json_field

    @property
    def looked_for(self) -> tuple[str, ...]:
        """The keys that are set, and whose resources ``quorumshift doctor`` looks up in the
        account."""
        keys_with_values = (field.name for field in fields(self) if getattr(self, field.name))
        return tuple(name for name in keys_with_values if name not in _NOT_CHECKED_BY_DOCTOR)

    @property
    def subnets(self) -> tuple[str, ...]:
        return (*self.private_subnets, *self.public_subnets)

    @property
    def host_range(self) -> tuple[int, ...]:
        """The lowest and highest port in ``host_ports``, or an empty tuple if that key isn't
        set."""
        ports = [int(port) for port in self.host_ports.split("-") if port]
        # The key's pattern accepts any five digits, so cap the range at the highest TCP port.
        return (min(ports), min(max(ports), 65535)) if ports else ()

    @property
    def security_groups(self) -> tuple[str, ...]:
        """The IDs of all adopted security groups."""
        main_groups = (
            self.tasks_security_group,
            self.functions_security_group,
            self.load_balancer_security_group,
        )
        return tuple(group for group in (*main_groups, *self.other_security_groups) if group)


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` if a key conflicts with adopting the service.

    The engine's own check has already called ``check_with_balancer`` or ``check_without_balancer``.
    """
    if configuration.adopt.service:
        _check_adopted_service(configuration, source)


def check_with_balancer(configuration: Configuration, source: ConfigSource) -> None:
    """Check the adopted network and load balancer, for a blue/green engine."""
    adopt = configuration.adopt
    # A new service with the ``ecs`` engine gets its own listener rule, so it can use an existing
    # listener without adopting target groups.
    _check_required_keys(
        adopt, source, _REQUIRED_KEYS_WITH_RULE if configuration.created_for_ecs else _REQUIRED_KEYS
    )
    if adopt.vpc:
        _check_internal_balancer(configuration, source)
        _check_subnets(configuration, source)
    _check_listeners_and_groups(configuration, source)


def check_without_balancer(configuration: Configuration, source: ConfigSource) -> None:
    """Check the adopted network, for an engine that doesn't use a load balancer."""
    adopt = configuration.adopt
    _check_required_keys(adopt, source, _REQUIRED_KEYS_WITHOUT_BALANCER)
    if adopt.vpc_ranges and adopt.tasks_security_group:
        reason = "the rules in adopt.tasks_security_group control access to the tasks"
        source.refuse("adopt.vpc_ranges", f"has no effect because {reason}. Remove the key")
    if adopt.vpc:
        _check_subnets(configuration, source)


def _check_required_keys(
    adopt: Adopt, source: ConfigSource, requirements: Mapping[str, tuple[str, ...]]
) -> None:
    """Reject a key that is set without the other keys that it requires."""
    for name, required_keys in requirements.items():
        missing = [
            f"adopt.{required}" for required in required_keys if not getattr(adopt, required)
        ]
        if getattr(adopt, name) and missing:
            verb, pronoun = ("is", "it") if len(missing) == 1 else ("are", "them")
            source.refuse(
                f"adopt.{name}",
                f"requires {' and '.join(missing)}, which {verb} missing. Add {pronoun} to "
                "[adopt], or remove this key",
            )


def _check_internal_balancer(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the adopted VPC's keys agree with ``load_balancer.internal``."""
    adopt = configuration.adopt
    if not configuration.load_balancer.internal:
        if adopt.vpc_ranges:
            source.refuse(
                "adopt.vpc_ranges", "applies only with load_balancer.internal. Remove the key"
            )
        return
    if adopt.load_balancer:
        source.refuse(
            "load_balancer.internal",
            "applies only to a load balancer that quorumshift creates, and does not change access "
            "to an adopted one. Remove the key",
        )
    for name in ("public_subnets", "outgoing_addresses"):
        if getattr(adopt, name):
            source.refuse(
                f"adopt.{name}",
                "has no effect with load_balancer.internal. Remove the key, or set "
                "load_balancer.internal = false to let anyone on the internet connect",
            )


def _check_subnets(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the adopted VPC lists enough subnets, and NAT addresses if they're needed."""
    adopt = configuration.adopt
    subnet_keys = [("private_subnets", "the tasks and Lambda functions")]
    creates_public_balancer = (
        configuration.creates_load_balancer and not configuration.load_balancer.internal
    )
    if creates_public_balancer:
        subnet_keys.append(("public_subnets", "the load balancer"))
    elif adopt.public_subnets:
        source.refuse(
            "adopt.public_subnets",
            "applies only when quorumshift creates an internet-facing load balancer. Remove "
            "the key",
        )
    for name, purpose in subnet_keys:
        min_subnets = 2 if configuration.counts_votes else 1  # 1 for a declared server or Kafka
        if len(getattr(adopt, name)) < min_subnets:
            required = (
                "one subnet" if min_subnets == 1 else "two subnets in different Availability Zones"
            )
            source.refuse(
                f"adopt.{name}",
                f"must list at least {required} for {purpose}. "
                "Use three zones so that the quorum survives a zone outage",
            )
    if creates_public_balancer and not adopt.outgoing_addresses:
        source.refuse(
            "adopt.outgoing_addresses",
            "is missing. List the public IP addresses of the VPC's NAT gateways, which the Lambda "
            "functions connect from. The test listener accepts only these addresses",
        )


def _check_listeners_and_groups(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the listeners belong to the adopted load balancer, and that no listener or target
    group is used twice."""
    adopt = configuration.adopt
    for name in ("production_listener", "test_listener"):
        listener = getattr(adopt, name)
        # …:listener/app/<name>/<id>/<listener id> belongs to …:loadbalancer/app/<name>/<id>.
        balancer_arn = listener.rpartition("/")[0].replace(":listener/", ":loadbalancer/")
        if listener and balancer_arn != adopt.load_balancer:
            source.refuse(f"adopt.{name}", f"must be a listener on {adopt.load_balancer}")
    for key_name, other_key in (
        ("test_listener", "production_listener"),
        ("green_target_group", "blue_target_group"),
    ):
        if getattr(adopt, key_name) and getattr(adopt, key_name) == getattr(adopt, other_key):
            source.refuse(f"adopt.{key_name}", f"must differ from adopt.{other_key}")


def _check_adopted_service(configuration: Configuration, source: ConfigSource) -> None:
    """Reject the keys that apply only to a service that the stacks create."""
    if configuration.scaling.enabled:
        source.refuse(
            "scaling.enabled",
            "must be false with adopt.service. Configure auto scaling where the service is "
            "defined. Deployments will still suspend it",
        )
    service, discovery = configuration.service, configuration.discovery
    uses_current_revision = "the service's current task definition is used"
    for name, is_set, reason in (
        ("service.command", service.command, uses_current_revision),
        ("service.health_command", service.health_command, uses_current_revision),
        ("service.kms_key_variable", service.kms_key_variable, uses_current_revision),
        ("service.retired_secrets", service.retired_secrets, uses_current_revision),
        ("adopt.retired_secrets", configuration.adopt.retired_secrets, uses_current_revision),
        ("service.disk_gib", service.disk_gib != INCLUDED_DISK_GIB, uses_current_revision),
        (
            "discovery.cloud_map",
            discovery.cloud_map,
            "you manage the service's Cloud Map registration",
        ),
        ("service.policies", service.policies, "you manage the task role's permissions"),
        ("discovery.list_tasks", discovery.list_tasks, "you manage the task role's permissions"),
    ):
        if is_set:
            source.refuse(
                name, f"has no effect with adopt.service, because {reason}. Remove the key"
            )
