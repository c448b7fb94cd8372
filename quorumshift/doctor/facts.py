"""What was found in the account. Ids, names and ARNs are AWS's.

Nothing here is a secret. A container's ``environment`` can be read by everybody who may describe
task definitions; its values are kept out of every text all the same.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorumshift.doctor.checks import Fact
from quorumshift.doctor.network_facts import NetworkFacts, Placement
from quorumshift.domain.cluster.state import ClusterState


@dataclass(frozen=True, slots=True)
class Identity:
    """Who asks, and where.

    ``account``: the account's id.
    ``arn``: of the caller.
    ``region``: the region that is asked.
    """

    account: str
    arn: str
    region: str


@dataclass(frozen=True, slots=True)
class TaskSet:
    """One task set of the service.

    ``id``: the task set's.
    ``status``: PRIMARY, ACTIVE or DRAINING.
    ``steady``: it has all the tasks that it should have.
    ``definition``: ARN of its task definition.
    ``platform``: its Fargate version; empty: LATEST.
    ``running``: how many tasks run.
    ``wanted``: how many should.
    ``providers``: capacity provider → weight.
    ``placement``: where its tasks are.
    ``on_demand_base``: how many tasks run on demand before the weights count.
    ``target_ports``: for each target group that its tasks are in, the port.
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
    """The service.

    ``status``: in ECS's word.
    ``controller``: the type of its deployment controller.
    ``desired``: how many tasks it should have.
    ``running``: how many run.
    ``providers``: capacity provider → weight.
    ``sets``: its task sets.
    ``rebalancing``: of the zones: ENABLED or DISABLED; empty: ECS does not tell.
    ``desired_later``: the same once a node that a person replaces has left; ``None``: nobody
    replaces one.
    ``short_arn``: its ARN does not name its cluster.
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

    @property
    def primary(self) -> TaskSet | None:
        """The task set that serves."""
        return next((one for one in self.sets if one.status == "PRIMARY"), None)


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """``providers``: the capacity providers that its services may use."""

    status: str
    providers: frozenset[str]


@dataclass(frozen=True, slots=True)
class Container:
    """A container in a task definition.

    ``name``: the container's.
    ``image``: its image.
    ``ports``: the ports that it maps.
    ``stop_timeout``: seconds; ``None``: Fargate's 30.
    ``environment``: its plain variables.
    ``secrets``: variable → where ECS takes the value from.
    ``optional``: the task goes on when it exits or is unhealthy.
    ``health_command``: its health check, as one text.
    """

    name: str
    image: str
    ports: frozenset[int]
    stop_timeout: int | None
    environment: Mapping[str, str] = field(repr=False)
    secrets: Mapping[str, str]
    optional: bool = False
    health_command: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class Definition:
    """One revision of the task definition.

    ``arn``: the revision's.
    ``containers``: all of them.
    ``network_mode``: in ECS's word.
    ``task_role``: ARN; empty: it has none.
    ``execution_role``: ARN; empty: it has none.
    """

    arn: str
    containers: tuple[Container, ...]
    network_mode: str
    task_role: str
    execution_role: str

    @property
    def short(self) -> str:
        """``family:revision``."""
        return self.arn.rpartition("/")[2]

    def running_raft(self, ports: Iterable[int], otherwise: str) -> Container | None:
        """The container that maps the first of these ports that one maps, or else the one with this
        name."""
        mapping = (one for port in ports for one in self.containers if port in one.ports)
        return next(mapping, next((one for one in self.containers if one.name == otherwise), None))


@dataclass(frozen=True, slots=True)
class Balancer:
    """The load balancer.

    ``arn``: the load balancer's.
    ``state``: in AWS's word.
    ``kind``: ``application`` or ``network``.
    ``scheme``: ``internet-facing`` or ``internal``.
    ``vpc``: id of its VPC.
    ``placement``: where it is.
    """

    arn: str
    state: str
    kind: str
    scheme: str
    vpc: str
    placement: Placement


@dataclass(frozen=True, slots=True)
class Listener:
    """A listener of the load balancer.

    ``arn``: the listener's.
    ``port``: where it listens.
    ``weights``: ARN of a target group → weight, in the default action.
    ``sticky``: the default action keeps a client with one target group.
    ``protocol``: ``HTTP`` or ``HTTPS``.
    ``ruled``: ARNs of the target groups that its other rules forward to.
    """

    arn: str
    port: int
    weights: Mapping[str, int]
    sticky: bool
    protocol: str = "HTTPS"
    ruled: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class TargetGroup:
    """One of the two target groups.

    ``arn``: the group's.
    ``name``: the group's.
    ``kind``: the type of its targets.
    ``port``: the port of its targets.
    ``health_port``: the port of the health check, or ``traffic-port``.
    ``health_path``: the path of the health check.
    ``delay``: the deregistration delay in seconds.
    ``targets``: address → state of its health, with the reason if it is not healthy.
    ``protocol``: what it speaks to its targets: ``HTTP1``, ``HTTP2`` or ``GRPC``.
    ``health_codes``: the statuses that pass the health check.
    ``health_secured``: the health check speaks HTTPS.
    """

    arn: str
    name: str
    kind: str
    port: int
    health_port: str
    health_path: str
    delay: int
    targets: Mapping[str, str]
    protocol: str = "HTTP1"
    health_codes: str = ""
    health_secured: bool = False

    @property
    def healthy(self) -> int:
        """How many targets are healthy."""
        return sum(state == "healthy" for state in self.targets.values())


@dataclass(frozen=True, slots=True)
class DeploymentGroup:
    """CodeDeploy's deployment group, or how ECS itself deploys the service.

    ``platform``: its compute platform.
    ``role``: ARN of its role.
    ``services``: ``cluster/service`` of each.
    ``targets``: names of the target groups.
    ``production``: ARNs of the production listeners.
    ``test``: ARNs of the test listeners.
    ``rollback``: the events that start a rollback; empty if rollbacks are off.
    ``alarms``: names of its alarms.
    ``alarms_off``: the alarms are switched off, so they stop nothing.
    ``rules``: ARNs of the load balancer's rules that ECS changes.
    ``hooks``: stage of ECS and name of the function that it asks there.
    ``hook_roles``: name of such a function and ARN of the role that calls it.
    ``target_arns``: of the target groups in which ECS registers tasks.
    ``waits``: minutes that CodeDeploy waits at most, before and after it moves the traffic.
    ``keeps_blue``: CodeDeploy never stops the old tasks.
    """

    platform: str
    role: str
    services: tuple[str, ...]
    targets: frozenset[str]
    production: frozenset[str]
    test: frozenset[str]
    rollback: frozenset[str]
    alarms: tuple[str, ...]
    alarms_off: bool = False
    rules: frozenset[str] = frozenset()
    hooks: frozenset[tuple[str, str]] = frozenset()
    hook_roles: frozenset[tuple[str, str]] = frozenset()
    target_arns: frozenset[str] = frozenset()
    waits: int = 0
    keeps_blue: bool = False


@dataclass(frozen=True, slots=True)
class Function:
    """A Lambda function.

    ``trouble``: why it cannot be called, or was not updated; empty: nothing is wrong.
    ``role``: ARN of its role.
    ``placement``: where it is; ``None``: outside of any VPC.
    ``snapshots``: the bucket for snapshots that it knows; empty: none.
    """

    trouble: str
    role: str
    placement: Placement | None
    snapshots: str = ""


@dataclass(frozen=True, slots=True)
class Role:
    """An IAM role.

    ``name``: the role's.
    ``arn``: the role's.
    ``trusts``: the services that may assume it.
    """

    name: str
    arn: str
    trusts: frozenset[str]


@dataclass(frozen=True, slots=True)
class Repository:
    """``immutable``: a tag always means the same image. ``uri``: the repository's."""

    immutable: bool
    uri: str


@dataclass(frozen=True, slots=True)
class Canary:
    """The schedule of the canary.

    ``enabled``: it fires.
    ``expression``: when.
    ``target``: ARN of what it starts.
    """

    enabled: bool
    expression: str
    target: str


@dataclass(frozen=True, slots=True)
class Topic:
    """How many subscriptions the topic has."""

    confirmed: int
    pending: int


@dataclass(frozen=True, slots=True)
class Facts:
    """Everything that the doctor read.

    ``identity``: who asks.
    ``bootstrap``: the version of the CDK's bootstrap stack.
    ``github``: ARN of GitHub's identity provider.
    ``network``: subnets, security groups and endpoints.
    ``cluster``: the ECS cluster.
    ``service``: the ECS service.
    ``scaling``: the fewest tasks that automatic scaling leaves; absent: it does not scale.
    ``scheduled``: name of a scheduled action of scaling → the fewest tasks that it leaves.
    ``definition``: the task definition that serves.
    ``balancer``: the load balancer.
    ``listeners``: its listeners.
    ``targets``: the two target groups.
    ``application``: the platform of CodeDeploy's application.
    ``group``: the deployment group.
    ``rival``: application and name of an adopted service's group, if the stack is to create one.
    ``alarms``: name → state.
    ``active``: id of the deployment that runs; empty: none.
    ``functions``: name → function.
    ``own_functions``: those that the team's own checks name, by their name or ARN.
    ``machines``: name of a state machine → status.
    ``roles``: ``task``, ``execution``, ``deployment``, and those of ``hook_callers`` → role.
    ``denied``: the same keys and ``register`` → what the role's policies deny, one text each.
    ``repository``: of the images.
    ``first_image``: digest of the image that the service starts with.
    ``live_image``: digest of the image that serves.
    ``project``: the repository that the build project builds.
    ``secrets``: name or ARN → whether it can be used; ``False``: it is scheduled for deletion.
    ``snapshots``: whether the bucket for snapshots is closed to the public.
    ``topic``: for people.
    ``schedule``: of the canary.
    ``quota``: capacity provider → vCPUs that may run at once.
    ``unreserved``: the account's concurrent executions that no function has reserved.
    ``seen``: what the function Observe saw.
    ``failed``: how the function Observe failed, if it was called and did.
    """

    identity: Fact[Identity] = field(default_factory=Fact)
    bootstrap: Fact[str] = field(default_factory=Fact)
    github: Fact[str] = field(default_factory=Fact)
    network: NetworkFacts = field(default_factory=NetworkFacts)
    cluster: Fact[ClusterFacts] = field(default_factory=Fact)
    service: Fact[ServiceFacts] = field(default_factory=Fact)
    scaling: Fact[int] = field(default_factory=Fact)
    scheduled: Fact[Mapping[str, int]] = field(default_factory=Fact)
    definition: Fact[Definition] = field(default_factory=Fact)
    balancer: Fact[Balancer] = field(default_factory=Fact)
    listeners: Fact[tuple[Listener, ...]] = field(default_factory=Fact)
    targets: Fact[tuple[TargetGroup, ...]] = field(default_factory=Fact)
    application: Fact[str] = field(default_factory=Fact)
    group: Fact[DeploymentGroup] = field(default_factory=Fact)
    rival: Fact[tuple[str, str]] = field(default_factory=Fact)
    alarms: Fact[Mapping[str, str]] = field(default_factory=Fact)
    active: Fact[str] = field(default_factory=Fact)
    functions: Mapping[str, Fact[Function]] = field(default_factory=dict)
    own_functions: Mapping[str, Fact[Function]] = field(default_factory=dict)
    machines: Mapping[str, Fact[str]] = field(default_factory=dict)
    roles: Mapping[str, Fact[Role]] = field(default_factory=dict)
    denied: Mapping[str, Fact[tuple[str, ...]]] = field(default_factory=dict)
    repository: Fact[Repository] = field(default_factory=Fact)
    first_image: Fact[str] = field(default_factory=Fact)
    live_image: Fact[str] = field(default_factory=Fact)
    project: Fact[str] = field(default_factory=Fact)
    secrets: Mapping[str, Fact[bool]] = field(default_factory=dict)
    snapshots: Fact[bool] = field(default_factory=Fact)
    topic: Fact[Topic] = field(default_factory=Fact)
    schedule: Fact[Canary] = field(default_factory=Fact)
    quota: Mapping[str, Fact[float]] = field(default_factory=dict)
    unreserved: Fact[int] = field(default_factory=Fact)
    seen: Fact[ClusterState] = field(default_factory=Fact)
    failed: str = ""
