"""Checks the ECS cluster, the service, and the task definition that the service runs.

An *adopted* service existed before quorumshift's stacks. ``expected.in_place`` means that
quorumshift only guards the service, which its owner deploys, so several failures are only warnings.
``expected.per_node`` means that each node has its own ECS service.

The blue/green requirements are from the Amazon ECS Developer Guide, "CodeDeploy blue/green
deployments for Amazon ECS".

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.adapters.aws.ecs.instances import EcsInstances
from quorumshift.adapters.aws.ecs.reader import describe_definition, find_service
from quorumshift.adapters.aws.ecs.service import record_of_replacement
from quorumshift.config.service import looks_secret
from quorumshift.doctor.checks import (
    Checklist,
    PendingStacks,
    Unknown,
    because,
    check,
    join_numbers,
    join_sorted,
)
from quorumshift.doctor.expected import SECOND_SERVICE, Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.domain.ecs.services import NetworkPlacement, ServiceDescription
from quorumshift.domain.ecs.task_definitions import Container, Definition
from quorumshift.domain.handover.steps import DEPARTURE_SECONDS
from quorumshift.domain.request.images import list_missing_variables
from quorumshift.domain.text import format_count
from quorumshift.domain.version_numbers import parse_version

SERVICE_NOT_FOUND_CODES = ("ClusterNotFoundException", "ServiceNotFoundException")
_MIN_JSON_SECRET_PLATFORM = (1, 4)
"""The first platform version of Fargate that can read one key of a JSON secret (Amazon ECS
Developer Guide, "Pass Secrets Manager secrets through Amazon ECS environment variables")."""
DEFAULT_STOP_TIMEOUT_SECONDS = 30
"""The stop timeout of a container that names none (Amazon ECS API Reference,
ContainerDefinition)."""
_LONG_ARN_FIX = (
    "migrate the service to the long ARN format, which quorumshift's IAM roles and ECS tagging "
    'require. No tasks are stopped. See "Migrate an Amazon ECS short service ARN to a long ARN" '
    "in the Amazon ECS Developer Guide"
)
_MAX_LISTED_PORTS = 10
"""Limits the ports that a result lists, because a container may map a whole range."""
_TASK_SET_CHECKS = ("steady", "capacity providers", "platform version")
_SERVICE_CHECKS = ("controller", "desired count", *_TASK_SET_CHECKS)
_CONTAINER_CHECKS = ("ports", "stop timeout", "secrets", "variables")
_DEFINITION_CHECKS = ("container", *_CONTAINER_CHECKS)


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The ECS cluster, with the capacity providers that its services may use."""

    status: str
    providers: frozenset[str]


@query("ecs:DescribeClusters", absent=SERVICE_NOT_FOUND_CODES)
def read_cluster(aws: Aws) -> ClusterFacts | None:
    """Read the cluster, if it is active."""
    for cluster in aws("ecs").describe_clusters(clusters=[aws.expected.names.cluster])["clusters"]:
        if cluster.get("status") == "ACTIVE":
            return ClusterFacts("ACTIVE", frozenset(cluster.get("capacityProviders") or ()))
    return None


@query("ecs:DescribeServices", absent=SERVICE_NOT_FOUND_CODES, per_service=True)
def read_service(aws: Aws) -> ServiceDescription | None:
    """Read the service and its task sets, if it is active."""
    return find_service(aws("ecs"), aws.expected.names.cluster, aws.expected.ecs_service, tags=True)


@query(
    "ecs:ListTasks",
    "ecs:DescribeTasks",
    "ecs:DescribeContainerInstances",
    "ec2:DescribeInstances",
    per_service=True,
)
def read_instances(aws: Aws) -> NetworkPlacement | None:
    """Read the subnets and security groups of the tasks' EC2 instances. Return ``None`` if the
    tasks have their own network interfaces (awsvpc mode)."""
    service = aws[read_service].value
    if not (service and service.primary) or service.primary.placement.subnets:
        return None
    instances = EcsInstances(aws("ecs"), aws("ec2"), aws.expected.names.cluster)
    hosts = instances.list_for_service(aws.expected.ecs_service)
    subnets = {host.subnet for host in hosts}
    groups = {group for host in hosts for group in host.groups}
    return NetworkPlacement(tuple(sorted(subnets)), tuple(sorted(groups))) if hosts else None


def get_task_placement(facts: Facts) -> NetworkPlacement | None:
    """Return the tasks' subnets and security groups, falling back to those of their EC2 instances.
    Return ``None`` if they are unknown."""
    service = facts[read_service].value
    if not (service and service.primary):
        return None
    placement = service.primary.placement
    return placement if placement.subnets else facts[read_instances].value


@query("ecs:DescribeTaskDefinition", absent=["ClientException"], per_service=True)
def read_definition(aws: Aws) -> Definition | None:
    """Read the primary task set's task definition, or ``None`` if it isn't active."""
    service = aws[read_service].unwrap()
    if service is None or service.primary is None:
        raise Unknown(because("the service has no primary task set or deployment"))
    definition = describe_definition(aws("ecs"), service.primary.definition)
    return definition if definition.is_active else None


@check("service")
def check_service(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the ECS cluster and service exist, and then check the service's settings and task
    definition.

    An adopted resource must exist even before the stacks do. An adopted service need not match
    ``[service]``, which then only describes its tasks for rehearsals.
    """
    names = expected.names
    adopt = expected.adopt
    fix = f"correct [names]. {expected.advise_if_deleted()}"
    missing = f"ECS cluster {names.cluster} is missing or inactive"
    pending_reason = "" if adopt.cluster else pending.service
    cluster = checks.require_value(facts[read_cluster], "cluster", missing, fix, pending_reason)
    if cluster is not None:
        checks.ok("cluster", f"{names.cluster} is {cluster.status}")
    name = expected.ecs_service
    missing = f"ECS service {name} is missing or inactive in cluster {names.cluster}"
    if expected.per_node:
        fix = (
            "correct cluster.services or names.cluster. All services must be in the same ECS "
            "cluster"
        )
    # With the ``ecs`` engine, it's the deployment stack that creates the service.
    service_pending_reason = (
        pending.deployment if expected.configuration.created_for_ecs else pending.service
    )
    pending_reason = "" if adopt.service else service_pending_reason
    service = checks.require_value(facts[read_service], "service", missing, fix, pending_reason)
    if service is None:
        checks.skip(because(f"ECS service {name} is missing or unreadable"), *_SERVICE_CHECKS)
    else:
        checks.ok("service", f"{name} is {service.status}")
        if service.arn.count("/") == 1:
            checks.fail(
                "ARN of the service",
                "the service uses the short ARN format, which omits the cluster name",
                _LONG_ARN_FIX,
            )
        _check_service_settings(checks, expected, service, cluster)
    _check_task_definition(checks, expected, facts)


def _check_service_settings(
    checks: Checklist, expected: Expected, service: ServiceDescription, cluster: ClusterFacts | None
) -> None:
    """Check the service's deployment controller, desired count, stability, capacity providers and
    platform version.

    A different controller passes if the next deployment will switch it. Otherwise, the last three
    checks are skipped.
    """
    controller = expected.engine.controller
    will_switch = expected.engine.takes_over(expected, service.controller)
    next_step = (
        f"; deploy the {expected.names.root}-deployment stack, then run `quorumshift deploy`"
    )
    checks.require(
        will_switch or service.controller == controller,
        "controller",
        service.controller
        + (f"{next_step} to switch the controller to {controller}" if will_switch else ""),
        expected.engine.controller_fix(expected, service.controller),
    )
    # The count's rules apply only if this service runs all nodes, and quorumshift tracks voters.
    if not expected.per_node and expected.configuration.counts_votes:
        _check_desired_count(checks, expected, service)
    if not will_switch and service.controller != controller:
        checks.skip(
            because(f"the service's deployment controller is not {controller}"), *_TASK_SET_CHECKS
        )
        return
    _check_steady_state(checks, service)
    _check_capacity_providers(checks, expected, service, cluster)
    platform = service.primary.platform if service.primary else ""
    checks.require_or_warn(
        _supports_json_secret_keys(platform),
        "platform version",
        platform or "LATEST",
        "use LATEST, or 1.4.0 or later. Older platform versions can't read individual keys from "
        "a JSON secret",
        lenient=expected.in_place,
    )


def _check_desired_count(
    checks: Checklist, expected: Expected, service: ServiceDescription
) -> None:
    """Check that there are at least three tasks, and an odd number of either tasks or voters.
    During a node replacement, check the count that the service will return to."""
    replacement = record_of_replacement(service.described)
    later_count = replacement.tasks if replacement else None
    tasks = service.desired if later_count is None else later_count
    voters = expected.raft.policy.wanted_voters(tasks) or tasks  # None means that all vote
    checks.require(
        tasks >= 3 and (tasks % 2 == 1 or voters % 2 == 1),
        "desired count",
        f"{format_count(service.desired, 'task')} ({expected.service.desired_count} in the "
        "configuration)"
        + ("" if later_count is None else f"; returns to {later_count} after the node replacement"),
        "set the desired count to 3, 5, 7 or 9 with `aws ecs update-service "
        f"{expected.cli_options} --desired-count`, or adjust the auto scaling limits. Fewer than "
        "3 nodes can't survive a failure, and an even count adds no fault tolerance",
    )


def _check_steady_state(checks: Checklist, service: ServiceDescription) -> None:
    """Check that the primary task set is stable and runs all of its tasks."""
    primary = service.primary
    if primary is None:
        checks.fail(
            "steady",
            "the service has no primary task set",
            "check the service's events in the ECS console. A CODE_DEPLOY service should get its "
            "first task set when it's created",
        )
        return
    checks.require(
        primary.steady and primary.running >= primary.desired,
        "steady",
        f"{primary.running} of {primary.desired} tasks running, "
        f"{'STEADY_STATE' if primary.steady else 'STABILIZING'}",
        "wait for the service to stabilize. If tasks keep stopping, check the events in `aws ecs "
        "describe-services` and stoppedReason in `aws ecs describe-tasks`",
    )


def _check_capacity_providers(
    checks: Checklist, expected: Expected, service: ServiceDescription, cluster: ClusterFacts | None
) -> None:
    """Check that the service's capacity providers are associated with the cluster and, unless the
    service is adopted, match the configuration."""
    actual = service.primary.providers if service.primary else service.providers
    base = service.primary.on_demand_base if service.primary else 0
    name = "capacity providers"
    finding = _format_strategy(actual, base) or "none"
    # A guarded service may use the FARGATE launch type, which needs no provider in the cluster.
    unassociated = set(actual) - cluster.providers if cluster and not expected.in_place else set()
    configured = {
        provider: weight
        for provider, weight in expected.service.capacity_providers.items()
        if weight
    }
    if unassociated:
        fix = (
            f"add {join_sorted(unassociated)} to the cluster (`aws ecs "
            "put-cluster-capacity-providers`)"
        )
        checks.fail(
            name,
            f"{finding}; {join_sorted(unassociated)} is not associated with the ECS cluster",
            fix,
        )
        return
    checks.require(
        expected.adopt.service
        or (_is_same_strategy(actual, configured) and base == expected.service.on_demand_base),
        name,
        finding,
        "the configuration file specifies "
        f"{_format_strategy(configured, expected.service.on_demand_base)}. Correct "
        "service.capacity_providers and on_demand_base, or recreate the service. Deployments "
        "don't change a service's capacity providers",
    )


def _is_same_strategy(actual: Mapping[str, int], configured: Mapping[str, int]) -> bool:
    """Whether two capacity provider strategies match. A single provider's weight is ignored."""
    used = {provider: weight for provider, weight in actual.items() if weight}
    return used.keys() == configured.keys() and (len(configured) == 1 or used == configured)


def _format_strategy(providers: Mapping[str, int], base: int) -> str:
    """Format a capacity provider strategy, as in ``FARGATE_SPOT 1, with an on-demand base of
    3``."""
    weights = ((name, weight) for name, weight in sorted(providers.items()) if weight)
    text = ", ".join(f"{name} {weight}" for name, weight in weights)
    return f"{text}, with an on-demand base of {base}" if base else text


def _supports_json_secret_keys(platform: str) -> bool:
    """Whether this Fargate platform version can read a single key from a JSON secret."""
    return platform in ("", "LATEST") or parse_version(platform) >= _MIN_JSON_SECRET_PLATFORM


def _check_task_definition(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that the running revision is active and has the expected family, network mode and
    container. Then check that container's settings.

    ``names.family`` applies only to the first ECS service, so the other services may use any
    family.
    """
    name = "task definition"
    if facts[read_service].value is None:
        checks.skip(because("the ECS service is missing or unreadable"), name, *_DEFINITION_CHECKS)
        return
    missing = "the running revision was deregistered or deleted"
    fix = "deploy an active revision"
    definition = checks.require_value(facts[read_definition], name, missing, fix)
    if definition is None:
        checks.skip(because("the task definition could not be read"), *_DEFINITION_CHECKS)
        return
    actual_family = definition.short_name.partition(":")[0]
    is_first_service = expected.ecs_service == expected.configuration.ecs_services[0]
    family = expected.names.family if is_first_service else actual_family
    modes = ("awsvpc", "host", "bridge") if expected.in_place else ("awsvpc",)
    checks.require(
        definition.network_mode in modes and actual_family == family,
        name,
        f"{definition.short_name}, network mode {definition.network_mode}",
        f"expected family {family} and network mode {' or '.join(modes)}. Correct names.family, "
        "or register and deploy a matching revision",
    )
    expected_name = expected.service.container
    container = definition.find_container(*expected.containers)
    container_names = join_sorted(candidate.name for candidate in definition.containers)
    checks.require(
        container is not None,
        "container",
        container.name
        if container
        else f"not found; the task definition contains {container_names}",
        f"correct service.container, or register a revision with a container named {expected_name}"
        if is_first_service
        else "add the server container's name to cluster.other_containers",
    )
    if container is None:
        checks.skip(
            because(f"the task definition has no container named {expected_name}"),
            *_CONTAINER_CHECKS,
        )
    else:
        _check_containers(checks, expected, facts, definition, container)


def _check_containers(
    checks: Checklist,
    expected: Expected,
    facts: Facts,
    definition: Definition,
    container: Container,
) -> None:
    """Check the ports, stop timeout, secrets and variables, and that the server's container is
    essential.

    ``container`` is the one whose image is deployed. The Raft server may run in a different
    container.
    """
    _check_port_mappings(checks, expected, facts, definition)
    server_container = definition.find_container(ports=expected.raft_ports) or container
    container_note = "" if server_container is container else f" for {server_container.name}"
    _check_stop_timeout(checks, expected, server_container, container_note)
    if server_container.optional:
        checks.require_or_warn(
            False,
            "essential",
            f"container {server_container.name} isn't essential, so ECS won't replace the task if "
            "the server crashes",
            f"register and deploy a revision in which {server_container.name} is essential",
            lenient=expected.in_place,
        )
    _check_plain_text_secrets(checks, expected, definition, container)
    _check_required_variables(checks, expected, container)


def _check_port_mappings(
    checks: Checklist, expected: Expected, facts: Facts, definition: Definition
) -> None:
    """Check that the task definition maps the required ports, and that the load balancer forwards
    only to ``service.port``.

    Any container may map a port, since they share the task's address. In awsvpc mode, only the load
    balancer's port needs a mapping, so an adopted service may omit the others.
    """
    service = expected.service
    targets = facts[read_service].required.serving_targets
    mapped = {port for container in definition.containers for port in container.ports}
    health_port, _ = service.health
    traffic_ports = () if expected.in_place else (service.port, health_port)
    needed = {*traffic_ports, *expected.raft_ports}
    unmapped = needed - mapped
    listed_ports = mapped if len(mapped) <= _MAX_LISTED_PORTS else mapped & needed
    finding = f"the task definition maps {join_numbers(listed_ports) or 'no ports'}"
    if unmapped:
        finding += f" (missing {join_numbers(unmapped)})"
    target_ports = [target.port for target in targets] if expected.is_blue_green else []
    if len(target_ports) > 1:
        checks.fail(
            "ports",
            f"the tasks are registered in {len(target_ports)} target groups, but a deployment can "
            "shift traffic for only one",
            SECOND_SERVICE,
        )
    elif target_ports and service.port not in target_ports:
        finding = (
            f"the load balancer forwards to port {target_ports[0]}, but service.port is "
            f"{service.port}"
        )
        checks.fail("ports", finding, f"set service.port = {target_ports[0]}")
    elif unmapped and expected.adopt.service and (service.port in mapped or expected.in_place):
        checks.skip(
            f"{finding}. The Raft checks show whether the nodes respond on those ports", "ports"
        )
    else:
        fix = "correct the ports in [service] and [raft], or register a revision that maps them"
        checks.require(not unmapped, "ports", finding, fix)


def _check_stop_timeout(
    checks: Checklist, expected: Expected, container: Container, container_note: str
) -> None:
    """Check that the server has enough time between SIGTERM and SIGKILL to leave the cluster.
    ``container_note`` names the container in the result, and may be empty."""
    timeout = (
        DEFAULT_STOP_TIMEOUT_SECONDS if container.stop_timeout is None else container.stop_timeout
    )
    # An adopted service need not match ``[service]``, so it only needs a leader's time to leave.
    min_timeout = (
        DEPARTURE_SECONDS if expected.adopt.service else expected.service.stop_timeout_seconds
    )
    checks.require_or_warn(
        timeout >= min_timeout,
        "stop timeout",
        f"{timeout} s{container_note} (a leader needs {DEPARTURE_SECONDS} s to transfer "
        "leadership and leave the cluster)",
        f"register and deploy a revision with stopTimeout {min_timeout}, so that ECS doesn't kill "
        "a node while it's still a voter",
        lenient=expected.in_place,
    )


def _check_plain_text_secrets(
    checks: Checklist, expected: Expected, definition: Definition, container: Container
) -> None:
    """Check that no container has a plain-text variable that looks like a secret.

    ``container`` is the deployed one. A passing result reports how many secrets it references.
    """
    exposed_names = [
        name
        for task_container in definition.containers
        for name, value in task_container.environment.items()
        if looks_secret(name, value) and name not in expected.service.not_secret
    ]
    destination = "the container's `secrets`" if expected.adopt.service else "[service.secrets]"
    checks.require_or_warn(
        not exposed_names,
        "secrets",
        f"{join_sorted(exposed_names)} in plain text"
        if exposed_names
        else f"none in plain text, {len(container.secrets)} by reference",
        "rotate the secret, because anyone who can describe task definitions can read it. Store "
        f"the new value in Secrets Manager, reference it in {destination}, and register a new "
        "revision. If the variable isn't a secret, add it to service.not_secret",
        lenient=expected.in_place,
    )


def _check_required_variables(checks: Checklist, expected: Expected, container: Container) -> None:
    """Check that the container sets the environment variables that the dialect requires."""
    required = expected.environment
    mismatched = list_missing_variables(required, container.environment)
    checks.require(
        not mismatched,
        "variables",
        f"{join_sorted(mismatched)} is missing or has the wrong value for {expected.dialect.name}"
        if mismatched
        else "all required environment variables are set",
        "register a revision with "
        f"{join_sorted(f'{name}={required[name]}' for name in mismatched)}. Otherwise, green "
        "nodes would become voters automatically, so the deployment is rejected",
    )
