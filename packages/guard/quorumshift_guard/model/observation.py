"""The inputs to a decision about the nodes: the guard's settings and one observation.

An analysis ``is_plannable`` if the member list is trusted and the leader is known (a declared
server needs none). A cluster's ``unsupported`` lists the reasons why quorumshift can't work with it
at all. A node's ``report`` is its reply to the status query.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorumshift.domain.cluster.health import describe_readiness
from quorumshift.domain.cluster.observation import Node, RaftRole, quorum
from quorumshift.domain.deployment.progress import Alarm, HookResult
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.text import and_list, as_sentence
from quorumshift.domain.unlock import Unlock
from quorumshift.domain.upgrades import IrreversibleUpgrades
from quorumshift_guard.model.events import TransitionContext
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ListedTask, Services, ServiceState, ServiceTasks
from quorumshift_guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class GuardSettings:
    """The configuration values that decisions need in addition to the ``Policy``."""

    managed: bool
    """Whether the cluster has managed membership rather than static membership."""
    node_seconds: int
    bake_seconds: int
    roll_back_others: bool | None
    can_compare_data: bool = False
    """Whether this type of server can compare its members' data."""
    requests: frozenset[StepKind] = frozenset()
    """The drain-related steps that the server supports; see ``decisions.drains``."""
    irreversible_upgrades: IrreversibleUpgrades | None = None
    recovers: bool = False
    """Whether ``recover`` can restart a voter as a cluster of its own."""
    promotes_automatically: bool = False
    """Whether the server itself promotes new members, so that the guard only removes old ones."""
    may_scale_to_zero: bool = False
    bootstraps: bool = False
    saves_daily: bool = False
    has_checks: bool = False
    service_count: int = 1

    def is_removed(self, node: Node) -> bool:
        """Whether a node isn't a member, and so needn't respond. This is never true with static
        membership, where an unreachable member only looks like a non-member."""
        return self.managed and node.role is RaftRole.NON_MEMBER

    def build_transition_context(
        self, services: Services, now: float, image_gone: str = ""
    ) -> TransitionContext:
        """Collect what's needed to apply an event to the stored state. ``image_gone`` is the
        reason, if any, why the good version's image can't be pulled."""
        return TransitionContext(
            services=services,
            now=now,
            static=not self.managed,
            roll_back_others=self.roll_back_others,
            irreversible_upgrades=self.irreversible_upgrades,
            image_gone=image_gone,
            bake_seconds=self.bake_seconds,
        )

    def is_scaled_to_zero(self, services: Services, missing: Sequence[str]) -> bool:
        """Whether every service exists and has a desired count of zero, and the configuration
        allows the data to be lost that way. ``missing`` names the services that don't exist."""
        wants_tasks = any(service.described["desiredCount"] for service in services)
        return self.may_scale_to_zero and not (missing or wants_tasks)


@dataclass(frozen=True, slots=True)
class Observation:
    """Everything that was read for one decision."""

    analysis: ClusterAnalysis
    services: tuple[ServiceState, ...]
    tasks: tuple[ServiceTasks, ...]
    """The running tasks, grouped by service."""
    state: GuardState
    """The guard's state, with the polling execution's record or else the newest record."""
    missing_services: tuple[str, ...] = ()
    """The configured services that are gone."""
    later_record_id: str = ""
    """The id of a record that began after the execution's."""
    alarms: tuple[Alarm, ...] = ()
    checks: tuple[HookResult, ...] = ()
    freeze_reason: str = ""
    """Why new deployments aren't allowed now, or an empty string outside a freeze."""
    outsiders: tuple[str, ...] = ()
    """The addresses of the voters that belong to no guarded service."""
    unguardable_reason: str = ""
    """Why a service that the record lacks so far cannot be deployed one node at a time."""

    @property
    def record(self) -> DeploymentRecord | None:
        return self.state.record

    @property
    def nodes(self) -> tuple[Node, ...]:
        """Every running task, and every member without one."""
        return self.analysis.observation.nodes

    @property
    def responding(self) -> list[Node]:
        """The nodes that responded to this poll."""
        return [node for node in self.nodes if node.report]

    @property
    def healthy_tasks(self) -> set[str]:
        """The tasks of the healthy voters."""
        return {str(node.task) for node in self.analysis.health.healthy}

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
        return {task.arn for service in self.services for task in service.started_tasks}

    @property
    def all_tasks(self) -> list[ListedTask]:
        """Every task that ECS lists, including stopped ones."""
        return [task for service in self.services for task in service.tasks]

    def nodes_of(self, tasks: Collection[str | None]) -> list[Node]:
        """Return the nodes that run in these tasks."""
        return [node for node in self.nodes if node.task in tasks]

    def tasks_in(self, names: Collection[str]) -> list[ServiceTasks]:
        """Return the running tasks of the services with these names."""
        return [service for service in self.tasks if service.name in names]

    @property
    def held_record(self) -> DeploymentRecord | None:
        """The deployment record, if the deployment is held with two versions running."""
        return self.record if self.record and self.record.is_held_partway(self.services) else None

    @property
    def health(self) -> str:
        """How many voters are healthy, and which are down, as sentences."""
        return describe_cluster_health(self.analysis, self.tasks)

    @property
    def tolerance(self) -> int | None:
        """How many more nodes may fail, or ``None`` if that's unknown. A declared server's quorum
        is unknown, so it's assumed to need all nodes but one, as in the deployment rules."""
        cluster = self.analysis.observation
        if not self.analysis.is_plannable or cluster.unsupported:
            return None
        needed = max(1, cluster.desired - 1) if cluster.declared else quorum(len(cluster.voters))
        return len(self.analysis.health.healthy) - needed

    @property
    def unlock(self) -> Unlock | None:
        """The operator's ``quorumshift unlock``, if one is in effect."""
        return self.state.get_active_unlock(self.at)

    @property
    def at(self) -> float:
        """When the nodes were queried, in epoch seconds."""
        return self.analysis.observation.at


def describe_cluster_health(analysis: ClusterAnalysis, services: Sequence[ServiceTasks]) -> str:
    """Describe how many voters are healthy, how many are required, and which nodes are down. If
    there are several services, nodes are named by service rather than by address."""
    cluster = analysis.observation
    healthy = analysis.health.healthy
    if not analysis.is_plannable or cluster.unsupported:
        return " ".join(map(as_sentence, analysis.verdict.reasons))
    if cluster.declared:
        return describe_readiness(cluster, analysis.health)
    required = quorum(len(cluster.voters))
    total = max(len(cluster.voters), cluster.desired_voters)
    text = f"{len(healthy)} of {total} voters healthy ({required} required)."
    problems = [f"{address} {why}" for address, why in sorted(analysis.health.complaints.items())]
    if len(services) > 1:
        healthy_tasks = {node.task for node in healthy}
        problems = [
            _describe_unhealthy_service(service, analysis)
            for service in services
            if not service.tasks & healthy_tasks
        ]
    return f"{text} {and_list(problems)}." if problems else text


def _describe_unhealthy_service(service: ServiceTasks, analysis: ClusterAnalysis) -> str:
    """Describe a service that has no healthy node. It's only called "down" if it has no task,
    because a node that the guard can't reach may still be serving clients."""
    if not service.tasks:
        return f"{service.name} is down"
    node = next(
        (node for node in analysis.observation.nodes if node.task == min(service.tasks)), None
    )
    address = f" ({node.address})" if node else ""
    return f"{service.name}{address} is {'unhealthy' if node and node.report else 'unreachable'}"
