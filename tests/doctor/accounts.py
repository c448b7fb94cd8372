"""Query results for ``doctor``: a healthy account, and the same account before its stacks exist."""

from dataclasses import field, make_dataclass, replace
from typing import Any

from quorumshift.adapters.aws.load_balancer import Balancer, Listener, ListenerRule
from quorumshift.config.adopt import Adopt
from quorumshift.config.configuration import Configuration
from quorumshift.config.deployment import Build, GitHub, Notifications, Schedule
from quorumshift.config.load_balancer import LoadBalancer
from quorumshift.config.raft import Database, Discovery
from quorumshift.config.service import Service
from quorumshift.doctor.checks import QueryResult
from quorumshift.doctor.deployment import DeploymentSetup, Function
from quorumshift.doctor.diagnose import list_all_queries
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.images import Project, Repository
from quorumshift.doctor.notifications import Canary, Topic
from quorumshift.doctor.queries import Identity
from quorumshift.doctor.quotas import Usage
from quorumshift.doctor.roles import Role
from quorumshift.doctor.service import ClusterFacts
from quorumshift.doctor.traffic import TargetGroupFacts
from quorumshift.doctor.vpc import SecurityGroup, SecurityGroupRule, Subnet
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.ecs.services import Capacity, NetworkPlacement, ServiceDescription, TaskSet
from quorumshift.domain.ecs.task_definitions import Container, Definition
from tests.domain.cluster_builder import cluster

Account = make_dataclass(
    "Account",
    [
        (one.name.removeprefix("read_"), Any, field(default_factory=lambda one=one: one.default))
        for one in list_all_queries()
        if one.name.startswith("read_")
    ],
    namespace={
        "__getitem__": lambda self, query: getattr(self, query.name.removeprefix("read_")),
        "services": {},
    },
)
"""The results of all queries, as a dataclass. For example, ``service`` is the result of
``read_service``."""

OWN_REPOSITORY = "123456789012.dkr.ecr.us-east-1.amazonaws.com/app"
"""URI of the service's repository."""
DIGEST = f"sha256:{'1' * 64}"
EXPECTED = Expected(
    Configuration(
        service=Service(name="app", health_port=3001, secrets={"TOKEN": "token"}),
        schedule=Schedule(enabled=True),
        load_balancer=LoadBalancer(certificate="arn:certificate", listener_port=80, internal=False),
        notifications=Notifications(email="team@example.com"),
        build=Build(repository="https://github.com/owner/app"),
        github=GitHub(repository="owner/app"),
        discovery=Discovery("postgres"),
        database=Database(secret="app/database"),
    ),
    file="quorumshift.toml",
    dialect=Capabilities("etcd", 1, True, True),
    environment={"PROMOTION": "orchestrated"},
)
"""The configuration that the healthy account matches."""


def build_expected(**tables: Any) -> Expected:
    """Return ``EXPECTED`` with these tables of its configuration replaced."""
    return replace(EXPECTED, configuration=replace(EXPECTED.configuration, **tables))


ADOPTED = build_expected(
    adopt=Adopt(vpc="vpc-1", private_subnets=("s-1", "s-2", "s-3"), cluster=True)
)
BLUE, GREEN = "arn:targetgroup/app-blue/1", "arn:targetgroup/app-green/2"
PRIVATE_SUBNET_IDS = ("s-1", "s-2", "s-3")


def _build_subnet(id: str, number: int, gateway: str) -> Subnet:
    public_addresses = ("198.51.100.7",) if gateway == "nat-1" else ()
    return Subnet(
        id, "vpc-1", f"zone-{number % 3}", f"10.0.{number}.0/24", gateway, public_addresses
    )


def _build_security_group(id: str, *inbound: tuple[int, str]) -> SecurityGroup:
    """Each ``inbound`` pair is a port, and the security group or CIDR range that may connect to
    it."""
    rules = tuple(
        SecurityGroupRule("tcp", port, port, cidrs=(source,))
        if "/" in source
        else SecurityGroupRule("tcp", port, port, groups=frozenset({source}))
        for port, source in inbound
    )
    return SecurityGroup(
        id, "vpc-1", rules, (SecurityGroupRule("-1", -1, -1, cidrs=("0.0.0.0/0",)),)
    )


SUBNETS = {id: _build_subnet(id, at, "nat-1") for at, id in enumerate(PRIVATE_SUBNET_IDS)} | {
    f"p-{at}": _build_subnet(f"p-{at}", 10 + at, "igw-1") for at in range(3)
}
SECURITY_GROUPS = {
    "sg-lb": _build_security_group("sg-lb", (80, "0.0.0.0/0"), (9090, "198.51.100.7/32")),
    "sg-fn": _build_security_group("sg-fn"),
    "sg-task": _build_security_group(
        "sg-task",
        *((port, "sg-lb") for port in (8080, 3001)),
        *((port, "sg-fn") for port in (8080, 3001, 2379)),
        *((port, "sg-task") for port in (2379, 2380)),
    ),
}
NETWORK = {
    "vpc": QueryResult("vpc-1"),
    "subnets": QueryResult(SUBNETS),
    "security_groups": QueryResult(SECURITY_GROUPS),
    "endpoints": QueryResult(frozenset()),
}


def build_capacity(weights: dict[str, int], on_demand_base: int = 0) -> tuple[Capacity, ...]:
    """Build a capacity provider strategy. A base adds FARGATE if ``weights`` doesn't have it."""
    weights = {"FARGATE": 0, **weights} if on_demand_base else weights
    return tuple(
        Capacity(name, weight, on_demand_base if name == "FARGATE" else 0)
        for name, weight in weights.items()
    )


def forward(weights: dict[str, int], *, is_default: bool = True, **options: Any) -> ListenerRule:
    """Build a rule with one forward action. ``options`` are added to its ``ForwardConfig``."""
    groups = [{"TargetGroupArn": arn, "Weight": weight} for arn, weight in weights.items()]
    return ListenerRule(
        [{"ForwardConfig": {"TargetGroups": groups, **options}}], is_default=is_default
    )


TASK_SET = TaskSet(
    status="PRIMARY",
    steady=True,
    definition="arn:task-definition/app:7",
    platform="1.4.0",
    running=3,
    desired=3,
    capacity=build_capacity({"FARGATE": 1}),
    placement=NetworkPlacement(PRIVATE_SUBNET_IDS, ("sg-task",)),
)
SERVICE = ServiceDescription(
    status="ACTIVE",
    controller="CODE_DEPLOY",
    desired=3,
    running=3,
    capacity=TASK_SET.capacity,
    sets=(TASK_SET,),
    rebalancing="ENABLED",
)
CONTAINER = Container(
    name="app",
    image=f"{OWN_REPOSITORY}@{DIGEST}",
    ports=(2379, 2380, 3001, 8080),
    stop_timeout=30,
    environment={"PROMOTION": "orchestrated", "LOG": "info"},
    secrets={"TOKEN": "arn:secret"},
)
DEFINITION = Definition("arn:task-definition/app:7", (CONTAINER,), "awsvpc", "arn:t", "arn:e")
BALANCER = Balancer(
    "arn:lb",
    "active",
    "application",
    "internet-facing",
    "vpc-1",
    NetworkPlacement(("p-0", "p-1", "p-2"), ("sg-lb",)),
)
LISTENERS = (
    Listener("arn:listener/80", 80, "HTTPS", route=forward({BLUE: 100, GREEN: 0})),
    Listener("arn:listener/9090", 9090, "HTTPS", route=forward({BLUE: 100, GREEN: 0})),
)
HEALTHY_TARGETS = {"10.0.0.4": "healthy", "10.0.1.4": "healthy", "10.0.2.4": "healthy"}
TARGETS = (
    TargetGroupFacts(
        BLUE, "app-blue", "ip", 8080, 3001, "/health", delay=30, targets=HEALTHY_TARGETS
    ),
    TargetGroupFacts(GREEN, "app-green", "ip", 8080, 3001, "/health", delay=30, targets={}),
)
DEPLOYMENT_GROUP = DeploymentSetup(
    platform="ECS",
    role="arn:d",
    services=("app-cluster/app",),
    targets=frozenset({"app-blue", "app-green"}),
    production=frozenset({"arn:listener/80"}),
    test=frozenset({"arn:listener/9090"}),
    rollback=frozenset(
        {"DEPLOYMENT_FAILURE", "DEPLOYMENT_STOP_ON_ALARM", "DEPLOYMENT_STOP_ON_REQUEST"}
    ),
    alarms=("slow", "ill"),
)
OBSERVE = Function("", "arn:f", NetworkPlacement(PRIVATE_SUBNET_IDS, ("sg-fn",)))


def build_cluster_in_zones(*zones: str) -> ClusterObservation:
    """Return an observation of three voters in these Availability Zones."""
    observation = cluster()
    placed = zip(observation.nodes, zones, strict=True)
    return replace(observation, nodes=tuple(replace(node, zone=zone) for node, zone in placed))


def fit(**overrides: Any) -> Account:
    """Return an account in which no check fails, with ``overrides`` replacing its query results."""
    tasks_principal = "ecs-tasks.amazonaws.com"
    functions = {name: QueryResult(Function("", "arn:f", None)) for name in EXPECTED.functions}
    facts = Account(
        identity=QueryResult(
            Identity("123456789012", "arn:aws:iam::123456789012:user/ada", "us-east-1")
        ),
        bootstrap=QueryResult("21"),
        github=QueryResult("arn:github"),
        audiences=QueryResult(("sts.amazonaws.com",)),
        **NETWORK,
        cluster=QueryResult(ClusterFacts("ACTIVE", frozenset({"FARGATE", "FARGATE_SPOT"}))),
        service=QueryResult(SERVICE),
        scaling=QueryResult(3),
        definition=QueryResult(DEFINITION),
        balancer=QueryResult(BALANCER),
        listeners=QueryResult(LISTENERS),
        targets=QueryResult(TARGETS),
        application=QueryResult("ECS"),
        setup=QueryResult(DEPLOYMENT_GROUP),
        alarms=QueryResult({"slow": "OK", "ill": "INSUFFICIENT_DATA"}),
        active=QueryResult(""),
        functions={**functions, "app-observe": QueryResult(OBSERVE)},
        machines={name: QueryResult("ACTIVE") for name in EXPECTED.machines},
        roles={
            "task": QueryResult(Role("t", "arn:t", frozenset({tasks_principal}))),
            "execution": QueryResult(Role("e", "arn:e", frozenset({tasks_principal}))),
            "deployment": QueryResult(Role("d", "arn:d", frozenset({"codedeploy.amazonaws.com"}))),
        },
        denied={
            "execution": QueryResult(()),
            "deployment": QueryResult(()),
            "register": QueryResult(()),
        },
        repository=QueryResult(Repository(True, OWN_REPOSITORY)),
        first_image=QueryResult(DIGEST),
        live_image=QueryResult(DIGEST),
        project=QueryResult(Project("https://github.com/owner/app.git")),
        secrets={"app/token": QueryResult(True), "app/database": QueryResult(True)},
        topic=QueryResult(Topic(1, 0)),
        schedule=QueryResult(Canary(True, "cron(0 4 ? * MON-FRI *)", "arn:deploy")),
        vcpus={"FARGATE": QueryResult(Usage(6))},
        build_quota=QueryResult(("L-9D07B6EF", 1.0)),
        unreserved=QueryResult(988),
        observation=QueryResult(
            ClusterState(build_cluster_in_zones("zone-0", "zone-1", "zone-2"), stopped=False)
        ),
    )
    return replace(facts, **overrides)


def bare() -> Account:
    """Return an account that has only the prerequisites for creating the stacks."""
    healthy = fit()
    return Account(
        identity=healthy.identity,
        bootstrap=healthy.bootstrap,
        github=healthy.github,
        audiences=healthy.audiences,
        repository=healthy.repository,
        first_image=healthy.first_image,
        functions=dict.fromkeys(EXPECTED.functions, QueryResult()),
        machines=dict.fromkeys(EXPECTED.machines, QueryResult()),
        secrets={"app/token": QueryResult(), "app/database": QueryResult(True)},
        vcpus=healthy.vcpus,
        unreserved=QueryResult(1000),
    )
