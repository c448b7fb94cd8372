"""Rules of ``[adopt]``: which keys each key requires.

Without them AWS would report what is missing in the middle of the first deployment.
"""

from __future__ import annotations

from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import X86_64
from quorumshift.config.schema import Origin
from quorumshift.config.tables.service import INCLUDED_DISK_GIB
from quorumshift.config.variables import check_secret

_NEEDS = {
    "vpc_ranges": ("vpc",),
    "private_subnets": ("vpc",),
    "public_subnets": ("vpc",),
    "outgoing_addresses": ("vpc",),
    "tasks_security_group": ("vpc",),
    "functions_security_group": ("vpc",),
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
_NEEDS_BY_RULE = {**_NEEDS, "production_listener": ("load_balancer",)}
"""The same if ECS itself deploys with a rule of its own on the listener."""


def check_adopt(configuration: Configuration, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule that does not hold."""
    adopt = configuration.adopt
    by_rule = configuration.created_for_ecs
    for name, needed in (_NEEDS_BY_RULE if by_rule else _NEEDS).items():
        missing = [f"adopt.{each}" for each in needed if not getattr(adopt, each)]
        if getattr(adopt, name) and missing:
            verb = "is" if len(missing) == 1 else "are"
            origin.refuse(
                f"adopt.{name}",
                f"needs {' and '.join(missing)}, which {verb} missing; "
                f"add {'it' if verb == 'is' else 'them'} to [adopt], or remove this key",
            )
    if adopt.vpc:
        _check_internal(configuration, origin)
        _check_subnets(configuration, origin)
    _check_traffic(configuration, origin)
    _check_service(configuration, origin)
    if adopt.service:
        _check_tasks(configuration, origin)
    _check_secrets(configuration, origin)


def _check_internal(configuration: Configuration, origin: Origin) -> None:
    adopt = configuration.adopt
    if not configuration.load_balancer.internal:
        if adopt.vpc_ranges:
            origin.refuse("adopt.vpc_ranges", "needs load_balancer.internal; remove the key")
        return
    if adopt.load_balancer:
        origin.refuse(
            "load_balancer.internal",
            "is for a load balancer that the stack creates: the owner of an adopted one has "
            "chosen who reaches it; remove the key",
        )
    if not adopt.vpc_ranges:
        origin.refuse(
            "adopt.vpc_ranges",
            "is missing: an internal load balancer admits only these; list the CIDR blocks that "
            f"`aws ec2 describe-vpcs --vpc-ids {adopt.vpc}` shows",
        )
    for name in ("public_subnets", "outgoing_addresses"):
        if getattr(adopt, name):
            origin.refuse(
                f"adopt.{name}", "is not used with load_balancer.internal; remove the key"
            )


def _check_subnets(configuration: Configuration, origin: Origin) -> None:
    adopt = configuration.adopt
    wanted = [("private_subnets", "the tasks and the functions run in them")]
    public = not adopt.load_balancer and not configuration.load_balancer.internal
    if public:
        wanted.append(("public_subnets", "the stack creates the load balancer in them"))
    elif adopt.public_subnets:
        origin.refuse(
            "adopt.public_subnets", "is for a load balancer that the stack creates; remove the key"
        )
    for name, reason in wanted:
        if len(getattr(adopt, name)) < 2:
            origin.refuse(
                f"adopt.{name}",
                f"must name two or more subnets in different zones: {reason}; with three zones the "
                "voters survive the failure of one",
            )
    if public and not adopt.outgoing_addresses:
        origin.refuse(
            "adopt.outgoing_addresses",
            "is missing: list the public addresses of the VPC's NAT gateways; the functions "
            "connect to the test listener from these, and nobody else may",
        )


def _check_traffic(configuration: Configuration, origin: Origin) -> None:
    adopt = configuration.adopt
    for name in ("production_listener", "test_listener"):
        listener = getattr(adopt, name)
        balancer = listener.rpartition("/")[0].replace(":listener/", ":loadbalancer/")
        if listener and balancer != adopt.load_balancer:
            origin.refuse(f"adopt.{name}", f"must be a listener of {adopt.load_balancer}")
    for one, other in (
        ("test_listener", "production_listener"),
        ("green_target_group", "blue_target_group"),
    ):
        if getattr(adopt, one) and getattr(adopt, one) == getattr(adopt, other):
            origin.refuse(f"adopt.{one}", f"must differ from adopt.{other}")


def _check_service(configuration: Configuration, origin: Origin) -> None:
    if configuration.adopt.hook_roles and not configuration.brings_hooks:
        origin.refuse(
            "adopt.hook_roles",
            'is for an existing service with deployment.engine = "ecs"; remove the key',
        )
    if configuration.adopt.deployment_group and configuration.adopted_from_ecs:
        origin.refuse(
            "adopt.deployment_group",
            "is for a service that CodeDeploy deploys; remove the key, or set "
            "deployment.moved_from_codedeploy if the service moves to ECS",
        )
    if configuration.adopt.service and configuration.scaling.enabled:
        origin.refuse(
            "scaling.enabled",
            "must be false with adopt.service: the scaling belongs to the owner of the service; "
            "deployments suspend it all the same",
        )


def _check_tasks(configuration: Configuration, origin: Origin) -> None:
    """Refuse the keys that only shape a service that the stacks create."""
    service, discovery = configuration.service, configuration.discovery
    revision = "its live revision defines the tasks"
    # The processor also says which image to build.
    foreign = service.architecture != X86_64 and not configuration.build.repository
    for name, given, why in (
        ("service.command", service.command, revision),
        ("service.health_command", service.health_command, revision),
        ("service.disk_gib", service.disk_gib != INCLUDED_DISK_GIB, revision),
        ("service.architecture", foreign, f"{revision}, and [build] builds no image"),
        ("discovery.cloud_map", discovery.cloud_map, "its owner registers it in Cloud Map"),
        ("discovery.list_tasks", discovery.list_tasks, "its owner grants the task role's rights"),
    ):
        if given:
            origin.refuse(name, f"has no effect with adopt.service: {why}; remove the key")


def _check_secrets(configuration: Configuration, origin: Origin) -> None:
    tables = {
        "service.environment": configuration.service.environment,
        "service.secrets": configuration.service.secrets,
        "database.environment": configuration.database.environment,
    }
    for variable in configuration.adopt.secrets:
        dotted = f"adopt.secrets.{variable}"
        for table, variables in tables.items():
            if variable in variables:
                origin.refuse(dotted, f"is in [{table}] too; remove one of them")
        check_secret(dotted, configuration.adopt.secret(variable)[0], origin)
