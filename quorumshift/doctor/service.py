"""Checks the ECS cluster, the service, and the task definition that serves.

What blue/green deployments need of a service: Amazon ECS Developer Guide, "CodeDeploy blue/green
deployments for Amazon ECS".
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.ecs.instances import EcsInstances
from quorumshift.adapters.aws.ecs.service import capacity_of, on_demand_base, record_of_replacement
from quorumshift.config.service import looks_secret
from quorumshift.doctor.checks import (
    Checklist,
    PendingStacks,
    Unknown,
    because,
    check,
    join_sorted,
    numbers,
)
from quorumshift.doctor.expected import SECOND_SERVICE, Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.handover.steps import DEPARTURE_SECONDS
from quorumshift.domain.request.images import lacking
from quorumshift.domain.text import counted

NO_SERVICE = ("ClusterNotFoundException", "ServiceNotFoundException")
_STEADY = "STEADY_STATE"
_ROLLING = "ECS"
"""The controller of a service that does not name one (Amazon ECS API Reference,
DeploymentController)."""
_JSON_KEYS = (1, 4)
"""The first platform version of Fargate that can read one key of a JSON secret (Amazon ECS
Developer Guide, "Pass Secrets Manager secrets through Amazon ECS environment variables")."""
FARGATE_SECONDS = 30
"""The stop timeout of a container that names none (Amazon ECS API Reference,
ContainerDefinition)."""
_LONG_ARN = (
    "migrate the service to the long ARN format, which quorumshift's IAM roles and ECS tagging "
    'require. No tasks are stopped. See "Migrate an Amazon ECS short service ARN to a long ARN" '
    "in the Amazon ECS Developer Guide"
)
_MOST_PORTS = 10
"""The most ports that a result lists: a container may map a whole range."""
_IN_SERVICE = ("controller", "desired count", "steady", "capacity providers", "platform version")
_IN_DEFINITION = ("container", "ports", "stop timeout", "secrets", "variables")


@dataclass(frozen=True, slots=True)
class Placement:
    """The ids of the subnets and security groups of tasks, functions or a load balancer."""

    subnets: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    public_ip: bool = False


@dataclass(frozen=True, slots=True)
class TaskSet:
    """A task set of the service, or what the ECS controller calls a deployment.

    ``status``: PRIMARY, ACTIVE or DRAINING.
    ``definition``: the ARN of its task definition.
    ``platform``: its Fargate version; empty: LATEST.
    ``providers``: capacity provider → weight.
    ``on_demand_base``: how many tasks run on demand before the weights count.
    ``target_ports``: the container's port in each target group that its tasks are in.
    """

    id: str
    status: str
    steady: bool
    definition: str
    platform: str
    running: int
    wanted: int
    providers: Mapping[str, int]
    placement: Placement
    on_demand_base: int = 0
    target_ports: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class ServiceFacts:
    """The ECS service.

    ``providers``: capacity provider → weight.
    ``rebalancing``: of availability zones: ENABLED or DISABLED; empty: ECS does not report it.
    ``desired_later``: the desired count once `quorumshift replace` has ended; ``None``: it is not
    running.
    ``short_arn``: its ARN does not name its cluster.
    ``described``: as DescribeServices returns it.
    """

    status: str
    controller: str
    desired: int
    running: int
    providers: Mapping[str, int]
    sets: tuple[TaskSet, ...]
    rebalancing: str = ""
    desired_later: int | None = None
    short_arn: bool = False
    described: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @property
    def primary(self) -> TaskSet | None:
        """The task set that serves."""
        return next((one for one in self.sets if one.status == "PRIMARY"), None)


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The ECS cluster, with the capacity providers that its services may use."""

    status: str
    providers: frozenset[str]


@dataclass(frozen=True, slots=True)
class Container:
    """A container of a task definition. The values of its variables are kept out of every text.

    ``stop_timeout``: seconds; ``None``: Fargate's 30.
    ``secrets``: variable → where ECS takes the value from.
    ``optional``: it is not essential, so the task goes on when it exits or is unhealthy.
    """

    name: str
    image: str
    ports: frozenset[int]
    stop_timeout: int | None
    environment: Mapping[str, str] = field(repr=False)
    secrets: Mapping[str, str]
    optional: bool = False
    health_command: str = field(default="", repr=False)
    command: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class Definition:
    """A revision of the task definition. Each role is an ARN, or empty. ``described``: as
    DescribeTaskDefinition returns it."""

    arn: str
    containers: tuple[Container, ...]
    network_mode: str
    task_role: str
    execution_role: str
    described: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    @property
    def short(self) -> str:
        """The task definition's short name, ``family:revision``."""
        return arn_suffix(self.arn)

    def deployed(self, expected: Expected) -> Container | None:
        """Find the container whose image is deployed."""
        named = (one for name in expected.containers for one in self.containers if one.name == name)
        return next(named, None)

    def running_raft(self, ports: Iterable[int], otherwise: str) -> Container | None:
        """Find the container by the first mapped one of these ports, or else by this name."""
        mapping = (one for port in ports for one in self.containers if port in one.ports)
        return next(mapping, next((one for one in self.containers if one.name == otherwise), None))


@query("ecs:DescribeClusters", absent=NO_SERVICE)
def read_cluster(aws: Aws) -> ClusterFacts | None:
    """Read the cluster, if it is active."""
    for one in aws("ecs").describe_clusters(clusters=[aws.expected.names.cluster])["clusters"]:
        if one.get("status") == "ACTIVE":
            return ClusterFacts("ACTIVE", frozenset(one.get("capacityProviders") or ()))
    return None


@query("ecs:DescribeServices", absent=NO_SERVICE, per_service=True)
def read_service(aws: Aws) -> ServiceFacts | None:
    """Read the service and its task sets, if it is active."""
    cluster, name = aws.expected.names.cluster, aws.expected.ecs_service
    found = active_service.find(aws("ecs"), cluster, name, include=["TAGS"])
    return _parse_service(found) if found else None


@query(
    "ecs:ListTasks",
    "ecs:DescribeTasks",
    "ecs:DescribeContainerInstances",
    "ec2:DescribeInstances",
    per_service=True,
)
def read_instances(aws: Aws) -> Placement | None:
    """Read the network of the instances, if the tasks have none of their own."""
    service = aws[read_service].value
    if not (service and service.primary) or service.primary.placement.subnets:
        return None
    instances = EcsInstances(aws("ecs"), aws("ec2"), aws.expected.names.cluster)
    found = instances.of_service(aws.expected.ecs_service)
    subnets, groups = {one.subnet for one in found}, {g for one in found for g in one.groups}
    return Placement(tuple(sorted(subnets)), tuple(sorted(groups))) if found else None


def placement_of(facts: Facts) -> Placement | None:
    """Return where the service's tasks are; ``None``: that is not known."""
    service = facts[read_service].value
    if not (service and service.primary):
        return None
    own = service.primary.placement
    return own if own.subnets else facts[read_instances].value


@query("ecs:DescribeTaskDefinition", absent=["ClientException"], per_service=True)
def read_definition(aws: Aws) -> Definition | None:
    """Read the task definition of the primary task set, if it is active. ECS also describes one
    that was deregistered, and one that was deleted while tasks run it."""
    service = aws[read_service].value
    if service is None or service.primary is None:
        raise Unknown(because("the service has no primary task set or deployment"))
    answer = aws("ecs").describe_task_definition(taskDefinition=service.primary.definition)
    found = answer["taskDefinition"]
    return _parse_definition(found) if found.get("status", "ACTIVE") == "ACTIVE" else None


def _parse_service(found: Mapping[str, Any]) -> ServiceFacts:
    return ServiceFacts(
        status=str(found["status"]),
        controller=str((found.get("deploymentController") or {}).get("type") or _ROLLING),
        desired=int(found["desiredCount"]),
        running=int(found["runningCount"]),
        providers=_parse_providers(found),
        sets=tuple(
            _parse_task_set(one, found.get("loadBalancers") or ())
            for one in found.get("taskSets") or found.get("deployments") or ()
        ),
        rebalancing=str(found.get("availabilityZoneRebalancing") or ""),
        short_arn=str(found.get("serviceArn")).count("/") == 1,
        desired_later=replacement.tasks if (replacement := record_of_replacement(found)) else None,
        described=found,
    )


def _parse_task_set(found: Mapping[str, Any], balancers: Sequence[Mapping[str, Any]]) -> TaskSet:
    """Parse a task set or a deployment. ``balancers``: the service's, for one that names none."""
    vpc = (found.get("networkConfiguration") or {}).get("awsvpcConfiguration") or {}
    return TaskSet(
        id=str(found["id"]),
        status=str(found["status"]),
        steady=found.get("stabilityStatus", _STEADY) == _STEADY and not found.get("pendingCount"),
        definition=str(found["taskDefinition"]),
        platform=str(found.get("platformVersion") or ""),
        running=int(found.get("runningCount") or 0),
        wanted=int(found.get("computedDesiredCount") or found.get("desiredCount") or 0),
        providers=_parse_providers(found),
        placement=Placement(
            subnets=tuple(vpc.get("subnets") or ()),
            groups=tuple(vpc.get("securityGroups") or ()),
            public_ip=vpc.get("assignPublicIp") == "ENABLED",
        ),
        on_demand_base=on_demand_base(capacity_of(found)),
        target_ports=tuple(
            int(one.get("containerPort") or 0) for one in found.get("loadBalancers") or balancers
        ),
    )


def _parse_providers(found: Mapping[str, Any]) -> dict[str, int]:
    """Capacity provider → weight. The launch type FARGATE means the provider of that name."""
    strategy = capacity_of(found)
    if not strategy and found.get("launchType") == "FARGATE":
        return {"FARGATE": 1}
    return {one.provider: one.weight for one in strategy}


def _parse_definition(found: Mapping[str, Any]) -> Definition:
    return Definition(
        arn=str(found["taskDefinitionArn"]),
        containers=tuple(_parse_container(one) for one in found["containerDefinitions"]),
        network_mode=str(found.get("networkMode") or "bridge"),
        task_role=str(found.get("taskRoleArn") or ""),
        execution_role=str(found.get("executionRoleArn") or ""),
        described=found,
    )


def _parse_container(found: Mapping[str, Any]) -> Container:
    timeout = found.get("stopTimeout")
    return Container(
        name=str(found["name"]),
        image=str(found["image"]),
        ports=mapped_ports(found),
        stop_timeout=None if timeout is None else int(timeout),
        environment={one["name"]: one.get("value", "") for one in found.get("environment") or ()},
        secrets={one["name"]: one["valueFrom"] for one in found.get("secrets") or ()},
        optional=found.get("essential") is False,
        command=" ".join((*(found.get("entryPoint") or ()), *(found.get("command") or ()))),
        health_command=" ".join((found.get("healthCheck") or {}).get("command") or ()),
    )


def mapped_ports(container: Mapping[str, Any]) -> frozenset[int]:
    """The ports that a container definition maps, one by one or as ranges."""
    ports: set[int] = set()
    for one in container.get("portMappings") or ():
        given = str(one.get("containerPort") or one.get("containerPortRange") or 0)
        first, _, last = given.partition("-")
        ports.update(range(int(first), int(last or first) + 1))
    return frozenset(ports - {0})


@check("service")
def check_service(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check cluster, service and task definition. An adopted service need not match ``[service]``,
    which then only describes its tasks for rehearsals."""
    names, adopt, fix = expected.names, expected.adopt, f"correct [names], or {checks.redeploy}"
    missing = f"ECS cluster {names.cluster} is missing or inactive"
    not_yet = "" if adopt.cluster else pending.service
    cluster = checks.value(facts[read_cluster], "cluster", missing, fix, not_yet)
    if cluster is not None:
        checks.ok("cluster", f"{names.cluster} is {cluster.status}")
    name = expected.ecs_service
    missing = f"ECS service {name} is missing or inactive in cluster {names.cluster}"
    if expected.per_node:
        fix = (
            "correct cluster.services or names.cluster. All services must be in the same ECS "
            "cluster"
        )
    of_service = pending.deployment if expected.configuration.created_for_ecs else pending.service
    not_yet = "" if adopt.service else of_service
    found = checks.value(facts[read_service], "service", missing, fix, not_yet)
    if found is None:
        checks.skip(because(f"ECS service {name} is missing or unreadable"), *_IN_SERVICE)
    else:
        checks.ok("service", f"{name} is {found.status}")
        if found.short_arn:
            checks.fail(
                "ARN of the service",
                "the service uses the short ARN format, which omits the cluster name",
                _LONG_ARN,
            )
        _service(checks, expected, found, cluster)
    _definition(checks, expected, facts)


def _service(
    checks: Checklist, expected: Expected, found: ServiceFacts, cluster: ClusterFacts | None
) -> None:
    controller = expected.engine.controller
    moves = expected.engine.takes_over(expected, found.controller)
    next_step = (
        f"; deploy the {expected.names.root}-deployment stack, then run `quorumshift deploy`"
    )
    checks.require(
        moves or found.controller == controller,
        "controller",
        found.controller
        + (f"{next_step} to switch the controller to {controller}" if moves else ""),
        expected.engine.controller_fix(expected, found.controller),
    )
    if not expected.per_node and expected.configuration.counts_votes:
        _count(checks, expected, found)
    if not moves and found.controller != controller:
        checks.skip(
            because(f"the service's deployment controller is not {controller}"), *_IN_SERVICE[2:]
        )
        return
    _steady(checks, found)
    _providers(checks, expected, found, cluster)
    platform = found.primary.platform if found.primary else ""
    checks.advise(
        _reads_keys(platform),
        "platform version",
        platform or "LATEST",
        "use LATEST, or 1.4.0 or later. Older platform versions can't read individual keys from "
        "a JSON secret",
        lenient=expected.in_place,
    )


def _count(checks: Checklist, expected: Expected, found: ServiceFacts) -> None:
    later = found.desired_later
    tasks = found.desired if later is None else later
    voters = expected.raft.policy.wanted_voters(tasks) or tasks
    checks.require(
        tasks >= 3 and (tasks % 2 == 1 or voters % 2 == 1),
        "desired count",
        f"{counted(found.desired, 'task')} ({expected.service.desired_count} in the configuration)"
        + ("" if later is None else f"; returns to {later} after the node replacement"),
        "set the desired count to 3, 5, 7 or 9 with `aws ecs update-service "
        f"{expected.cli_options} --desired-count`, or adjust the auto scaling limits. Fewer than "
        "3 nodes can't survive a failure, and an even count adds no fault tolerance",
    )


def _steady(checks: Checklist, found: ServiceFacts) -> None:
    primary = found.primary
    if primary is None:
        checks.fail(
            "steady",
            "the service has no primary task set",
            "check the service's events in the ECS console. A CODE_DEPLOY service should get its "
            "first task set when it's created",
        )
        return
    checks.require(
        primary.steady and primary.running >= primary.wanted,
        "steady",
        f"{primary.running} of {primary.wanted} tasks running, "
        f"{'STEADY_STATE' if primary.steady else 'STABILIZING'}",
        "wait for the service to stabilize. If tasks keep stopping, check the events in `aws ecs "
        "describe-services` and stoppedReason in `aws ecs describe-tasks`",
    )


def _providers(
    checks: Checklist, expected: Expected, found: ServiceFacts, cluster: ClusterFacts | None
) -> None:
    has = found.primary.providers if found.primary else found.providers
    base = found.primary.on_demand_base if found.primary else 0
    name, shown = "capacity providers", _shown(has, base) or "none"
    # A service that runs may have the launch type FARGATE, which needs no provider.
    unknown = set(has) - cluster.providers if cluster and not expected.in_place else set()
    wanted = {one: weight for one, weight in expected.service.capacity_providers.items() if weight}
    if unknown:
        fix = (
            f"add {join_sorted(unknown)} to the cluster (`aws ecs put-cluster-capacity-providers`)"
        )
        checks.fail(
            name, f"{shown}; {join_sorted(unknown)} is not associated with the ECS cluster", fix
        )
        return
    checks.require(
        expected.adopt.service or (_same(has, wanted) and base == expected.service.on_demand_base),
        name,
        shown,
        f"the configuration file specifies {_shown(wanted, expected.service.on_demand_base)}. "
        "Correct service.capacity_providers and on_demand_base, or recreate the service. "
        "Deployments don't change a service's capacity providers",
    )


def _same(has: Mapping[str, int], wanted: Mapping[str, int]) -> bool:
    """Whether two capacity provider strategies match. A single provider's weight is ignored."""
    used = {one: weight for one, weight in has.items() if weight}
    return used.keys() == wanted.keys() and (len(wanted) == 1 or used == wanted)


def _shown(providers: Mapping[str, int], base: int) -> str:
    """Format a capacity provider strategy: ``FARGATE_SPOT 1, after 3 on demand``."""
    weights = ((name, weight) for name, weight in sorted(providers.items()) if weight)
    text = ", ".join(f"{name} {weight}" for name, weight in weights)
    return (f"{text}, with an on-demand base of {base}") if base else text


def _reads_keys(platform: str) -> bool:
    if platform in ("", "LATEST"):
        return True
    parts = platform.split(".")
    return all(part.isdigit() for part in parts) and tuple(map(int, parts)) >= _JSON_KEYS


def _definition(checks: Checklist, expected: Expected, facts: Facts) -> None:
    name = "task definition"
    if facts[read_service].value is None:
        checks.skip(because("the ECS service is missing or unreadable"), name, *_IN_DEFINITION)
        return
    missing, fix = ("the running revision was deregistered or deleted"), "deploy an active revision"
    found = checks.value(facts[read_definition], name, missing, fix)
    if found is None:
        checks.skip(because("the task definition could not be read"), *_IN_DEFINITION)
        return
    has_family = found.short.partition(":")[0]
    first = expected.ecs_service == expected.configuration.ecs_services[0]
    family = expected.names.family if first else has_family
    modes = ("awsvpc", "host", "bridge") if expected.in_place else ("awsvpc",)
    checks.require(
        found.network_mode in modes and has_family == family,
        name,
        f"{found.short}, network mode {found.network_mode}",
        f"expected family {family} and network mode {' or '.join(modes)}. Correct names.family, "
        "or register and deploy a matching revision",
    )
    wanted, container = expected.service.container, found.deployed(expected)
    has = join_sorted(one.name for one in found.containers)
    checks.require(
        container is not None,
        "container",
        container.name if container else f"not found; the task definition contains {has}",
        f"correct service.container, or register a revision with a container named {wanted}"
        if first
        else "add the server container's name to cluster.other_containers",
    )
    if container is None:
        checks.skip(
            because(f"the task definition has no container named {wanted}"), *_IN_DEFINITION[1:]
        )
    else:
        _container(checks, expected, facts, found, container)


def _container(
    checks: Checklist, expected: Expected, facts: Facts, found: Definition, container: Container
) -> None:
    _mapped(checks, expected, facts, found)
    node = found.running_raft(expected.raft_ports, container.name) or container
    of_node = "" if node is container else (f" for {node.name}")
    _stop_timeout(checks, expected, node, of_node)
    if node.optional:
        checks.advise(
            False,
            "essential",
            f"container {node.name} isn't essential, so ECS won't replace the task if the server "
            "crashes",
            f"register and deploy a revision in which {node.name} is essential",
            lenient=expected.in_place,
        )
    _secrets(checks, expected, found, container)
    _variables(checks, expected, container)


def _mapped(checks: Checklist, expected: Expected, facts: Facts, found: Definition) -> None:
    """Check the port mappings of all containers, which share the task's address. With awsvpc only
    the load balancer's port needs one, so an adopted service may lack the others."""
    service, primary = expected.service, facts[read_service].required.primary
    mapped = {port for one in found.containers for port in one.ports}
    served = () if expected.in_place else (service.port, service.health[0])
    needed = {*served, *expected.raft_ports}
    lacking, shown = needed - mapped, mapped if len(mapped) <= _MOST_PORTS else mapped & needed
    seen = (f"the task definition maps {numbers(shown) or 'no ports'}") + (
        f" (missing {numbers(lacking)})" if lacking else ""
    )
    targets = primary.target_ports if primary and expected.has_load_balancer else ()
    if len(targets) > 1:
        checks.fail(
            "ports",
            f"the tasks are registered in {len(targets)} target groups, but a deployment can "
            "shift traffic for only one",
            SECOND_SERVICE,
        )
    elif targets and service.port not in targets:
        seen = (
            f"the load balancer forwards to port {targets[0]}, but service.port is {service.port}"
        )
        checks.fail("ports", seen, f"set service.port = {targets[0]}")
    elif lacking and expected.adopt.service and (service.port in mapped or expected.in_place):
        checks.skip(
            f"{seen}. The Raft checks show whether the nodes respond on those ports", "ports"
        )
    else:
        fix = "correct the ports in [service] and [raft], or register a revision that maps them"
        checks.require(not lacking, "ports", seen, fix)


def _stop_timeout(checks: Checklist, expected: Expected, node: Container, whose: str) -> None:
    """Check the stop timeout: the time between SIGTERM and SIGKILL when AWS stops a task."""
    timeout = FARGATE_SECONDS if node.stop_timeout is None else node.stop_timeout
    wanted = DEPARTURE_SECONDS if expected.adopt.service else expected.service.stop_timeout_seconds
    checks.advise(
        timeout >= wanted,
        "stop timeout",
        f"{timeout} s{whose} (a leader needs {DEPARTURE_SECONDS} s to transfer leadership and "
        "leave the cluster)",
        f"register and deploy a revision with stopTimeout {wanted}, so that ECS doesn't kill a "
        "node while it's still a voter",
        lenient=expected.in_place,
    )


def _secrets(
    checks: Checklist, expected: Expected, found: Definition, container: Container
) -> None:
    plain = [
        name
        for one in found.containers
        for name, value in one.environment.items()
        if looks_secret(name, value) and name not in expected.service.not_secret
    ]
    where = "the container's `secrets`" if expected.adopt.service else "[service.secrets]"
    checks.advise(
        not plain,
        "secrets",
        f"{join_sorted(plain)} in plain text"
        if plain
        else f"none in plain text, {len(container.secrets)} by reference",
        "rotate the secret, because anyone who can describe task definitions can read it. Store "
        f"the new value in Secrets Manager, reference it in {where}, and register a new revision. "
        "If the variable isn't a secret, add it to service.not_secret",
        lenient=expected.in_place,
    )


def _variables(checks: Checklist, expected: Expected, container: Container) -> None:
    wanted = expected.environment
    wrong = lacking(wanted, container.environment)
    checks.require(
        not wrong,
        "variables",
        f"{join_sorted(wrong)} is missing or has the wrong value for {expected.dialect.name}"
        if wrong
        else "all required environment variables are set",
        f"register a revision with {join_sorted(f'{name}={wanted[name]}' for name in wrong)}. "
        "Otherwise, green nodes would become voters automatically, so the deployment is rejected",
    )
