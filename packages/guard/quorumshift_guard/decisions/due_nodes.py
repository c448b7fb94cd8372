"""Decides which nodes are due for replacement, in what order, and which rule holds each.

An *unproven* task is an outdated one whose version was never good, or has failed since. A service
``may_retire`` its old nodes unless its new version is bad. A node's ``report`` is ``None`` if it
didn't respond.

The guard replaces unhealthy nodes first, then any node whose data differs from the others', and
then nodes left over from an unfinished deployment. When a new voter has joined, the guard removes
the old voter in the same Availability Zone. Otherwise, the current leader is replaced last.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from functools import cached_property

from quorumshift.domain.cluster.observation import Node, RaftRole, quorum
from quorumshift.domain.cluster.replica_consistency import (
    find_damaged_members,
    why_alarm_blocks_removal,
)
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.goal import choose_voters
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.rules import DueNode, Gate, ReplacementReason, Rule
from quorumshift_guard.decisions.outage import may_be_cluster_wide_unreadiness
from quorumshift_guard.decisions.rules import GATES, RULES, ForOneNode
from quorumshift_guard.model.services import ServiceTasks, can_tasks_overlap

_MIN_DECLARED_NODES = 2


class ReplacementPlanner:
    """Derives the replacement order from one observation, and provides the predicates for
    ``rules``.

    A *current* task is one that isn't outdated. A *gate* is a rule that holds all nodes. In a
    *swap*, the successor gets its vote before the old member is removed. ``nodes.next_move``
    documents the constructor's parameters. The derived attributes are:

    ``tasks``, ``live``, ``healthy``: the nodes with a task, the voters among them, and the healthy
    voters.
    ``known``: the cluster's state is known and supported.
    ``automatic``: the server promotes new members automatically.
    ``wanted``: the target number of voters.
    ``tasks_can_overlap``: ECS may start a declared node's successor before it stops the node.
    ``has_extra_voters``, ``lacks_voters``: there are too many or too few running voters.
    ``is_fully_healthy``: every voter is healthy, and none is missing.
    """

    def __init__(
        self,
        analysis: ClusterAnalysis,
        services: Sequence[ServiceTasks],
        gate: Gate | None,
        managed: bool,
        divergent_ids: Collection[str],
        proving: Collection[str],
        skips: Collection[Rule],
        rolls_back: bool,
        overruled: bool,
    ) -> None:
        self.facts = analysis
        self.services = services
        self.gate = gate
        self.managed = managed
        self.observation = cluster = analysis.observation
        self.divergent_ids = divergent_ids
        self.alarmed = find_damaged_members(cluster)
        self.proving = proving
        self.skips = skips
        self.unlocked = {task for service in services for task in service.unlocked}
        self.rolls_back = rolls_back
        self.overruled = overruled
        self.known: bool = analysis.is_plannable and not cluster.unsupported
        self.automatic = managed and analysis.capabilities.automatic_promotion
        self.service_by_task = {task: service for service in services for task in service.tasks}
        self.tasks = [node for node in cluster.nodes if node.task]
        self.live = [node for node in cluster.voters if node.task]
        self.healthy = [node for node in self.live if node in analysis.health.healthy]
        self.learners = [
            node for node in self.tasks if node.role is RaftRole.LEARNER and self.is_current(node)
        ]
        # `replace` has added a task, and that one takes the place of the node that leaves.
        desired = (
            min(cluster.desired, cluster.replacement.tasks)
            if cluster.replacement
            else cluster.desired
        )
        wanted = min(cluster.desired_voters, analysis.policy.wanted_voters(desired) or desired)
        minimum = _MIN_DECLARED_NODES if cluster.declared else analysis.policy.minimum_voters
        self.wanted = max(wanted, min(minimum, len(cluster.voters)))
        self.tasks_can_overlap = not managed and can_tasks_overlap(services)
        self.has_extra_voters = len(self.live) > self.wanted
        # One service may lose its voter while another has two. The total then looks right.
        shortfalls = [service.desired - self.count_voters(service) for service in services] or [0]
        self.lacks_voters = len(self.live) < self.wanted or min(shortfalls) < 0 < max(shortfalls)
        self.is_fully_healthy = len(self.healthy) == len(cluster.voters) and not (
            self.lacks_voters or cluster.incomplete
        )

    # Which nodes are due, and in which order

    @cached_property
    def due(self) -> dict[str, ReplacementReason]:
        """The reason that each node is due for replacement, by address."""
        outdated = [
            node
            for node in (self.live if self.managed else self.tasks)
            if not self.is_current(node)
        ]
        if self.observation.declared and not outdated:  # a scale-in could stop any of the tasks
            crowded = (
                node for node in self.tasks if self.count_free_locks(self.service_of(node)) < 0
            )
            return {
                node.address: self._get_due_reason(node, ReplacementReason.SURPLUS)
                for node in crowded
            }
        if any(service.outdated for service in self.services) or not self.managed:
            return {
                node.address: self._get_due_reason(node, ReplacementReason.OUTDATED)
                for node in outdated
            }
        # Nothing is outdated, so only a scale-in or ``replace`` (``leaving``) makes a voter due.
        unwanted = (node for node in self.live if node.address not in self._chosen_voters)
        return {
            node.address: ReplacementReason.ASKED_FOR
            if node.leaving
            else self._get_due_reason(node, ReplacementReason.SURPLUS)
            for node in unwanted
        }

    def _get_due_reason(self, node: Node, default: ReplacementReason) -> ReplacementReason:
        if self.known and node not in self.healthy:
            return ReplacementReason.UNHEALTHY
        return self.service_of(node).due.get(str(node.task), default)

    @cached_property
    def _chosen_voters(self) -> frozenset[str]:
        """The addresses of the current nodes that should vote."""
        chosen: list[str] = []
        for service in self.services:
            own_nodes = [
                node
                for node in self.tasks
                if node.task in service.current and not node.other_cluster
            ]
            size = self.wanted if len(self.services) == 1 else max(1, service.desired)
            chosen += choose_voters(
                (node for node in own_nodes if not node.leaving), size, self.observation.at
            )
        return frozenset(chosen)

    @cached_property
    def queue(self) -> list[Node]:
        """The due nodes, in replacement order."""
        return sorted(
            (node for node in self.tasks if node.address in self.due), key=self._queue_key
        )

    def _queue_key(self, node: Node) -> tuple[object, ...]:
        """Return the sort key of a due node. ``False`` sorts first."""
        service = self.service_of(node)
        swap_has_begun = self.count_voters(service) > service.desired or any(
            self.service_of(other) is service for other in self.learners
        )
        return (
            not service.may_retire or has_external_protection(node, self.observation.at),
            node in self.healthy,
            node.report is not None,  # the quorum may need a node that only lags
            not swap_has_begun,
            self.is_locked(node),  # ECS may be stopping an unlocked node
            node.raft_id not in self.alarmed,  # the server reports their data as corrupt
            node.raft_id not in self.divergent_ids,  # their data isn't the majority's
            not (self.gate and node.task in self.gate.exempt),
            node.task not in service.unproven,
            not service.has_failures,  # a node that keeps crashing looks healthy in between
            # A task on a draining instance may end at any time.
            service.due.get(str(node.task)) is not ReplacementReason.DRAINING,
            bool(node.report and node.report.cannot_leave),
            -self.count_instance_peers(node),
            # A new voter takes the place of the old voter in its zone.
            -self._voters_by_zone[node.zone],
            node is self.facts.health.leader,
            node.address,
        )

    @cached_property
    def _voters_by_zone(self) -> Counter[str]:
        """The number of voters in each zone, plus one in every zone that the next new voter may be
        in."""
        spares = [] if self.has_extra_voters else self.list_all_spares()
        joining_zones = {node.zone for node in self.learners or spares}
        return Counter([*(node.zone for node in self.live), *joining_zones])

    def count_instance_peers(self, node: Node) -> int:
        """Count the other voters and learners on the node's EC2 instance, which would fail with
        it."""
        others = (other for other in (*self.live, *self.learners) if other is not node)
        return sum(other.instance == node.instance for other in others) if node.instance else 0

    # The rules

    @cached_property
    def victim(self) -> Node | None:
        """The node to replace now: the first in the queue, unless a rule holds it."""
        return next((node for node in self.queue[:1] if not self._find_blocking_rule(node)), None)

    def _find_blocking_rule(self, node: Node) -> Rule | None:
        """Return the first rule that holds a due node. The caller has already chosen the gate, so
        it's checked once, at the position of the table's first gate."""
        first_gate = next(iter(GATES))
        for rule, row in RULES.items():
            if rule is first_gate and (gate := self._find_gate_rule(node)):
                return gate
            if isinstance(row, ForOneNode) and rule not in self.skips and row.holds(self, node):
                return rule
        return None

    def _find_gate_rule(self, node: Node) -> Rule | None:
        """Return the rule under which the gate, or a bad version, holds this node."""
        if self._is_gated_by_previous_replacement(node):
            return Rule.ONE_AT_A_TIME
        if self.gate and self.gate.rule not in self.skips and self._is_gated(node):
            return self.gate.rule
        return Rule.BAD_VERSION if self._has_bad_successor(node) else None

    def has_twins(self) -> bool:
        """Whether a static node runs twice. In a service with several nodes, an extra task only
        counts during a deployment."""
        overfull_services = (
            service for service in self.services if len(service.tasks) > service.desired
        )
        static = not (self.managed or self.tasks_can_overlap)
        return static and any(
            service.outdated or service.desired <= 1 for service in overfull_services
        )

    def _has_stand_in(self, node: Node) -> bool:
        """Whether the node is unhealthy, and the cluster relies on a healthy surge node instead.

        The surge node needs to take over the lock, or a rollback would take a second node down.
        """
        return node not in self.healthy and any(other in self.healthy for other in self.surge_nodes)

    def _is_gated(self, node: Node) -> bool:
        """Whether the gate holds this node. A swap that has begun is finished, unless the gate
        undoes it. A gate that only evaluates the version lets a broken node go if it has a
        stand-in."""
        if self.gate and RULES[self.gate.rule].judges_version and self._has_stand_in(node):
            return False
        if self.gate and node.task in self.gate.exempt:
            return False
        swapping = self.managed and not self.automatic and (self.has_extra_voters or self.learners)
        return bool(self.gate and (RULES[self.gate.rule].undoes_swap or not swapping))

    def _is_gated_by_previous_replacement(self, node: Node) -> bool:
        """Whether the cluster is not stable yet because an earlier node is being replaced."""
        stabilising = self.gate is not None and self.gate.rule is Rule.STABILISING
        return stabilising and self._is_gated(node) and self.awaits_successor()

    def _has_bad_successor(self, node: Node) -> bool:
        """Whether the node's service isn't allowed to replace nodes with its current version, and
        no healthy new node has already taken this node's place."""
        return not (self.service_of(node).may_retire or self._has_stand_in(node))

    def is_protected_by_others(self, node: Node) -> bool:
        """Whether another user or tool has enabled scale-in protection on the node's task."""
        return has_external_protection(node, self.observation.at)

    def is_behind_another(self, node: Node) -> bool:
        """Whether another node comes first, or is still being replaced."""
        return node is not self.queue[0] or self.awaits_successor()

    def lacks_successor(self, node: Node) -> bool:
        """Whether this healthy declared node must stay locked until its successor is ready."""
        successor_starts_first = (
            self.tasks_can_overlap and self.service_of(node).surges and not self.is_current(node)
        )
        is_successor_ready = any(other in self.healthy for other in self.surge_nodes)
        return (
            successor_starts_first
            and node in self.healthy
            and self.is_locked(node)
            and not is_successor_ready
        )

    @cached_property
    def surge_nodes(self) -> list[Node]:
        """The new, unlocked declared nodes that ECS runs in addition to the desired count."""
        new = (node for node in self.tasks if self.is_current(node) and not self.is_locked(node))
        return (
            [*new] if self.tasks_can_overlap and len(self.tasks) > self.observation.desired else []
        )

    def why_alarm_keeps(self, node: Node) -> str:
        """Return why a cluster alarm prevents replacing the node, or an empty string. An
        unresponsive node has no copy of the data to preserve."""
        return why_alarm_blocks_removal(self.observation, node) if node.report else ""

    def why_no_room(self, node: Node) -> str:
        """Return why a responding node must wait because a node that isn't due is out of storage,
        or an empty string."""
        if not node.report:
            return ""
        for other in self.tasks:
            if other.report and other.report.no_space_reason and other.address not in self.due:
                return (
                    f"{other.address} {other.report.no_space_reason}, so {node.address} cannot be "
                    "replaced yet."
                )
        return ""

    def due_nodes(self) -> tuple[DueNode, ...]:
        """Return the due nodes in order, each with the rule that holds it."""

        def rule(node: Node) -> Rule | None:
            # Even if no rule holds the next node, its swap needs a task that can take over.
            waits = node is self.victim and not (
                self.has_extra_voters or self.must_stop_as_voter(node)
            )
            unready = waits and not self.list_spares(self.service_of(node))
            return Rule.SUCCESSOR_NOT_READY if unready else self._find_blocking_rule(node)

        return tuple(
            DueNode(node.address, self.due[node.address], rule(node)) for node in self.queue
        )

    def awaits_successor(self) -> bool:
        """Whether an earlier node is still being replaced, or a node that isn't due is down."""
        if self.managed:
            down = any(
                node.address not in self.due and node not in self.healthy for node in self.live
            )
            return down or self.lacks_voters or len(self.observation.voters) != len(self.live)
        # A static node's place is filled by its old task, or by a healthy successor.
        counted = [node for node in self.tasks if node in self.healthy or not self.is_current(node)]
        counted = [
            node
            for node in self.tasks
            if node in counted or self._may_be_unready_because_of_peer(node)
        ]
        return any(
            sum(node.task in service.tasks for node in counted) < service.desired
            for service in self.services
        )

    def _may_be_unready_because_of_peer(self, node: Node) -> bool:
        """Whether a locked declared node may be reporting "not ready" only because another node is
        down."""
        return (
            bool(node.report)
            and self.is_locked(node)
            and may_be_cluster_wide_unreadiness(self.observation)
        )

    def lacks_locks(self, victim: Node) -> bool:
        """Whether releasing ``victim`` would leave a second voter unlocked, because the desired
        count is too low or external protection uses up one of the service's locks."""
        unlocked = sum(not self.is_locked(node) for node in self.healthy if node is not victim)
        surplus_voters = max(0, len(self.live) - self.wanted)
        return self.observation.desired < self.wanted or unlocked > surplus_voters

    def is_needed(self, node: Node) -> bool:
        """Whether the cluster cannot spare this node now. A voter that answers counts for the
        quorum, even if it lags. A node that the server needs stays, whether or not it's healthy."""
        if node.why_needed:
            return True
        others = sum(other is not node for other in self.healthy)
        if node in self.healthy and not self.is_fully_healthy:
            return True
        if self.observation.declared:
            return self._is_declared_node_needed(node)
        return node.report is not None and others < quorum(len(self.observation.voters))

    def _is_declared_node_needed(self, node: Node) -> bool:
        """Whether a declared cluster can't spare this node.

        A ready node can stop only while all the others are ready. An unready node can stop if it's
        the only one missing, or is already unlocked. A bad version's nodes don't wait for each
        other, unless every node reports "not ready", which a single node could cause. If one node
        is unresponsive, it's assumed to be the cause.
        """
        down = [other for other in self.tasks if other not in (*self.healthy, *self.surge_nodes)]
        others_down = [other for other in down if other is not node]
        if node in self.healthy:
            return bool(others_down)
        if (
            not (others_down and self.is_locked(node))
            or len(self.healthy) >= self.observation.desired - 1
        ):
            return False
        if node.report is None and may_be_cluster_wide_unreadiness(self.observation):
            return False
        are_all_unproven = all(other.task in self.service_of(other).unproven for other in down)
        is_own_failure = bool(self.healthy) or node.report is None
        return not (are_all_unproven and is_own_failure and all(map(self.is_locked, others_down)))

    # Queries that the other modules share

    def count_free_locks(self, service: ServiceTasks) -> int:
        """Count how many more of the service's tasks ECS would protect. The limit is the desired
        count."""
        own_nodes = (node for node in self.tasks if node.task in service.tasks)
        return service.desired - sum(map(self.is_locked, own_nodes))

    def must_stop_as_voter(self, victim: Node) -> bool:
        """Whether the node's task must stop while it's still a voter.

        This applies if the node is restarted instead of swapped, or if it's a leader that can't
        transfer leadership and its successor already votes.
        """
        if not self.managed:
            return True
        if self.has_extra_voters or self.is_current(victim):
            return self.has_extra_voters and self.is_immovable_leader(victim)
        service = self.service_of(victim)
        # A task that fails its health check may be what keeps ECS from making room for another.
        starting = any(
            node.task in service.current and node not in self.live for node in self.tasks
        )
        blocks_successor = victim not in self.healthy and not victim.ready and not starting
        return blocks_successor or not (service.surges or self.list_spares(service))

    def is_immovable_leader(self, node: Node) -> bool:
        return node is self.facts.health.leader and not self.facts.capabilities.leadership_transfer

    def list_all_spares(self) -> list[Node]:
        """Return the tasks that could become voters, across all services."""
        return [node for service in self.services for node in self.list_spares(service)]

    def list_spares(self, service: ServiceTasks) -> list[Node]:
        """Return the service's current tasks that could become voters, learners first. A bad
        version's tasks never qualify."""
        candidates = (
            node
            for node in self.tasks
            if node.task in service.current and service.may_retire and not node.other_cluster
            if node.role is RaftRole.LEARNER or (node.role is RaftRole.NON_MEMBER and node.ready)
            if service.outdated or node.address in self._chosen_voters
        )
        return sorted(
            candidates, key=lambda node: (node.role is not RaftRole.LEARNER, node.address)
        )

    def service_of(self, node: Node) -> ServiceTasks:
        return self.service_by_task[str(node.task)]

    def count_voters(self, service: ServiceTasks) -> int:
        return sum(node.task in service.tasks for node in self.live)

    def is_current(self, node: Node) -> bool:
        return node.task not in self.service_of(node).outdated

    def is_locked(self, node: Node) -> bool:
        return node.address in self.facts.locked
