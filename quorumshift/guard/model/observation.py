"""What one decision about the nodes is made from."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorumshift.domain.cluster.health import readiness_text
from quorumshift.domain.cluster.observation import Node, RaftRole, quorum
from quorumshift.domain.deployment.progress import Alarm, HookResult
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.text import and_list, as_sentence
from quorumshift.guard.model.events import TransitionContext
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import RanTask, Services, ServiceState, ServiceTasks
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.guard.model.versions import IrreversibleUpgrades


@dataclass(frozen=True, slots=True)
class GuardSettings:
    """The keys of the configuration that the decision needs, besides the policy."""

    managed: bool
    """Whether we change the members."""
    node_seconds: int
    bake_seconds: int
    roll_back_others: bool | None
    compares: bool = False
    """Whether the server kind can compare its members' copies."""
    requests: frozenset[StepKind] = frozenset()
    """See ``drains``."""
    one_way: IrreversibleUpgrades | None = None
    recovers: bool = False
    """Whether ``recover`` can restart a voter as a cluster of its own."""
    votes_by_itself: bool = False
    """Whether we remove members, and the Raft promotes new ones."""
    may_scale_to_zero: bool = False
    bootstraps: bool = False
    saves_daily: bool = False
    has_checks: bool = False
    services: int = 1
    """How many are configured."""

    def is_removed(self, node: Node) -> bool:
        """Whether a node is no member, and so need not answer. An unreachable static member only
        looks like that."""
        return self.managed and node.role is RaftRole.NON_MEMBER

    def situation(self, services: Services, now: float, image_gone: str = "") -> TransitionContext:
        """Collect the services, the time and the settings that ``change`` needs."""
        return TransitionContext(
            services=services,
            now=now,
            static=not self.managed,
            roll_back_others=self.roll_back_others,
            one_way=self.one_way,
            image_gone=image_gone,
            bake_seconds=self.bake_seconds,
        )

    def is_scaled_to_zero(self, services: Services, missing: Sequence[str]) -> bool:
        """Whether no service wants a task, and the configuration lets the data go then."""
        wants_tasks = any(service.described["desiredCount"] for service in services)
        return self.may_scale_to_zero and not (missing or wants_tasks)


@dataclass(frozen=True, slots=True)
class Observation:
    """Everything that was read for one decision."""

    facts: ClusterAnalysis
    services: tuple[ServiceState, ...]
    tasks: tuple[ServiceTasks, ...]
    """Of each service."""
    state: GuardState
    """With the record of the execution which asks. Without an execution, with the newest."""
    missing: tuple[str, ...] = ()
    """The configured services that are gone."""
    later: str = ""
    """The id of a record that began after the execution's."""
    alarms: tuple[Alarm, ...] = ()
    checks: tuple[HookResult, ...] = ()
    frozen: str = ""
    """Why nothing new is deployed now."""
    outsiders: tuple[str, ...] = ()
    """The addresses of the voters that belong to no guarded service."""
    unfit: str = ""
    """Why a service that the record lacks so far cannot be deployed one node at a time."""

    @property
    def record(self) -> DeploymentRecord | None:
        """That of ``state``."""
        return self.state.record

    @property
    def nodes(self) -> tuple[Node, ...]:
        """Every running task, and every member without one."""
        return self.facts.observation.nodes

    @property
    def responding(self) -> list[Node]:
        """The nodes that responded to this poll."""
        return [node for node in self.nodes if node.report]

    @property
    def healthy_tasks(self) -> set[str]:
        """The tasks of the healthy voters."""
        return {str(node.task) for node in self.facts.health.healthy}

    @property
    def locked_tasks(self) -> set[str]:
        """The tasks that the guard has locked."""
        return {str(node.task) for node in self.nodes if has_our_lock(node, self.at)}

    @property
    def outdated(self) -> set[str]:
        """The running tasks that ECS wants to replace."""
        return {task for service in self.tasks for task in service.outdated}

    @property
    def started(self) -> set[str]:
        """The tasks of the primary deployments in which a container has run."""
        return {task.arn for service in self.services for task in service.started}

    @property
    def all_tasks(self) -> list[RanTask]:
        """Every task that ECS lists, including stopped ones."""
        return [task for service in self.services for task in service.tasks]

    def nodes_of(self, tasks: Collection[str | None]) -> list[Node]:
        """Return the nodes that run in these tasks."""
        return [node for node in self.nodes if node.task in tasks]

    def tasks_in(self, names: Collection[str]) -> list[ServiceTasks]:
        """Return the running tasks of the services with these names."""
        return [service for service in self.tasks if service.name in names]

    @property
    def held(self) -> DeploymentRecord | None:
        """The record, if it is held with two versions running."""
        return self.record if self.record and self.record.holds_mixed(self.services) else None

    @property
    def health(self) -> str:
        """How many voters are healthy, and which are down, as sentences."""
        return health_text(self.facts, self.tasks)

    @property
    def tolerance(self) -> int | None:
        """How many more nodes may fail; ``None``: that is not known. Nobody knows the quorum of
        declared nodes, so they are taken to spare one, as the rules do."""
        cluster = self.facts.observation
        if not self.facts.known or cluster.unsupported:
            return None
        needed = max(1, cluster.desired - 1) if cluster.declared else quorum(len(cluster.voters))
        return len(self.facts.health.healthy) - needed

    @property
    def unlock(self) -> Unlock | None:
        """The one that is on."""
        return self.state.unlocked(self.at)

    @property
    def at(self) -> float:
        """When the nodes were asked."""
        return self.facts.observation.at


def health_text(facts: ClusterAnalysis, services: Sequence[ServiceTasks]) -> str:
    """Say how many voters are healthy, how many are required, and which nodes are down."""
    cluster = facts.observation
    healthy = facts.health.healthy
    if not facts.known or cluster.unsupported:
        return " ".join(map(as_sentence, facts.verdict.reasons))
    if cluster.declared:
        return readiness_text(cluster, facts.health)
    required = quorum(len(cluster.voters))
    total = max(len(cluster.voters), cluster.desired_voters)
    text = f"{len(healthy)} of {total} voters healthy ({required} required)."
    down = [f"{address} {why}" for address, why in sorted(facts.health.complaints.items())]
    if len(services) > 1:
        up = {node.task for node in healthy}
        down = [_complaint(service, facts) for service in services if not service.tasks & up]
    return f"{text} {and_list(down)}." if down else text


def _complaint(service: ServiceTasks, facts: ClusterAnalysis) -> str:
    """Say what is seen of a service without a healthy node. It is down only if it has no task: a
    node that we do not reach may serve behind a fault of our network."""
    if not service.tasks:
        return f"{service.name} is down"
    node = next((node for node in facts.observation.nodes if node.task == min(service.tasks)), None)
    address = f" ({node.address})" if node else ""
    return f"{service.name}{address} is {'unhealthy' if node and node.report else 'unreachable'}"
