"""Chooses the next move, taking the execution's history into account.

A *move* is a step or a reason to wait, and is ``shared`` if it's safe alongside any other actor. A
*gate* is a rule that holds all nodes except its ``exempt`` tasks. An *unproven* task is an outdated
one whose version was never good, or has failed since. A service ``may_retire`` its old nodes unless
its new version is bad.

``nodes`` proposes a move from a single observation. Each later stage may replace it with a wait for
confirmation, a comparison of the members' data, or a declared server's ``drain`` or ``done``
request.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions import baking, copies, drains, rescue
from quorumshift_guard.decisions.change.follow import begin_rollback
from quorumshift_guard.decisions.nodes import next_move
from quorumshift_guard.decisions.outage import LASTING_SECONDS
from quorumshift_guard.decisions.rules import RULES
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ServiceTasks

_MAX_JOIN_SECONDS = 120.0
"""How long an already running task may take to respond after it's admitted."""


@dataclass(frozen=True, slots=True)
class MoveChooser:
    """Chooses the move for one observation. ``skips`` lists the rules to ignore."""

    observation: Observation
    poll: PollState
    limits: GuardSettings
    skips: Collection[Rule]

    @property
    def now(self) -> float:
        """The time of the observation."""
        return self.observation.at

    def marked_tasks(self, record: DeploymentRecord) -> tuple[ServiceTasks, ...]:
        """Return each service's tasks, annotated with which are unproven, unlocked or replaceable.
        A version with a fault counts as bad even before its rollback begins."""
        services = self.observation.services
        if self.poll.history.fault and not record.rolls_back:
            record = begin_rollback(record, services)
        service_tasks = record.annotate_tasks(self.observation.tasks, services)
        service_tasks = self._with_rescued_unlocked(service_tasks)
        return self._with_failed_services_first(record, service_tasks)

    def _with_rescued_unlocked(
        self, service_tasks: Sequence[ServiceTasks]
    ) -> tuple[ServiceTasks, ...]:
        """Mark the tasks that were just released during an outage as unlocked. A broken node may
        still respond as a voter, and would never stop if the guard locked it again at once."""
        recent = (step for step in self.poll.steps if self.now - step.at < ECS_LAG_SECONDS)
        addresses = {step.address for step in recent if step.rescues}
        nodes = self.observation.nodes if self.poll.history.down_since else ()
        tasks = {
            node.task
            for node in nodes
            if node.address in addresses and not has_our_lock(node, self.now)
        }
        return tuple(
            replace(service, unlocked=service.unlocked | (service.outdated & tasks))
            if service.may_retire
            else service
            for service in service_tasks
        )

    def _with_failed_services_first(
        self, record: DeploymentRecord, service_tasks: tuple[ServiceTasks, ...]
    ) -> tuple[ServiceTasks, ...]:
        """Make a retried version start in the services where it failed before.

        Other services can't replace a healthy node until the version is healthy in one of those.
        After that, the bake holds them back.
        """
        healthy = self.observation.healthy_tasks
        failed_services = [service for service in service_tasks if service.name in record.failed_in]
        deployed_again = record.own_targets.keys() & self.poll.history.targets.keys()
        retried_services = (
            service for service in failed_services if service.name in deployed_again
        )
        if (
            not failed_services
            or record.rolls_back
            or any(service.current & healthy for service in retried_services)
        ):
            return service_tasks
        return tuple(
            replace(service, may_retire=False)
            if service.outdated & healthy and service not in failed_services
            else service
            for service in service_tasks
        )

    def choose_for_execution(self, record: DeploymentRecord, gate: Gate | None) -> Move:
        """Return the next move of an execution, which may also act without a quorum."""
        observation = self.observation
        proving = []
        if not (gate and gate.exempt):
            proving = baking.nodes_to_bake(observation, self.poll, record, self.limits)
        move = self.choose(record, gate, proving)
        if record.rolls_back and (step := self._stop_hung_task(move)):
            return Move(step.reason, step, due=move.due)
        if move.step or self.limits.managed or not rescue.is_due(self.poll):
            return move
        step = rescue.next_release(observation, self.poll, record, self.marked_tasks(record))
        return Move(step.reason, step, due=move.due, rescues=True) if step else move

    def choose(
        self, record: DeploymentRecord | None, gate: Gate | None, proving: Sequence[Node] = ()
    ) -> Move:
        """Return the next move that the rules allow. ``proving`` nodes must still bake."""
        compared = self.poll.history.copies
        service_tasks = self.observation.tasks
        rolls_back = was_unlocked = False
        if record:
            service_tasks = self.marked_tasks(record)
            rolls_back = record.rolls_back
            was_unlocked = self.observation.state.was_unlocked_since(record.began)
        may_be_down = rolls_back or self.poll.history.down_since is not None
        move = next_move(
            self.observation.analysis,
            service_tasks,
            gate,
            managed=self.limits.managed,
            # The members whose data differs from the majority's.
            divergent_ids=compared.odd if compared else (),
            proving=[str(node.task) for node in proving],
            skips=self.skips,
            rolls_back=rolls_back,
            # The operator has taken a node down, and the others may already have been down.
            overruled=was_unlocked and may_be_down,
        )
        move = self._wait_if_unconfirmed(move)
        move = self._check_copies(move, service_tasks, gate)
        return self._with_requests(move, service_tasks)

    def _wait_if_unconfirmed(self, move: Move) -> Move:
        """Replace the move with a wait if it may be based on stale ECS data or on lost replies."""
        if not move.shared and self._is_second_release(move):
            why = "Waiting for ECS to confirm that the previous node is unlocked."
            return Move(why, due=move.due, rule=Rule.ONE_AT_A_TIME)
        if move.step and self._drops_recently_responsive_member(move.step):
            return Move(
                f"{move.step.address} just stopped responding. Waiting for another poll to "
                "confirm.",
                due=move.due,
            )
        return move

    def _is_second_release(self, move: Move) -> bool:
        """Whether the move releases a voter while the previously released one is still healthy.
        Stale ECS data may hide the first release, or change the order of the nodes."""
        requests = drains.REQUESTS if self.limits.requests else ()
        steps = (step for step in reversed(self.poll.steps) if step.kind not in requests)
        step = move.step
        last = next(steps, None)
        if not (step and last and step.kind is last.kind is StepKind.RELEASE):
            return False
        voters = {node.address for node in self.observation.analysis.health.healthy}
        both = {step.address, last.address}
        return len(both & voters) == 2 and self.now - last.at < ECS_LAG_SECONDS

    def _drops_recently_responsive_member(self, step: Step) -> bool:
        """Whether the step removes or releases a member that responded a moment ago. The guard may
        just have missed its replies."""
        node = self.observation.analysis.observation.node(step.address)
        drops_member = (
            step.kind in (StepKind.REMOVE, StepKind.RELEASE) and not self.observation.unlock
        )
        if not (drops_member and node) or self.limits.is_removed(node):
            return False
        since = (self.poll.history.silent_since or {}).get(str(node.task))
        return since is not None and self.now - since < LASTING_SECONDS

    def _check_copies(
        self, move: Move, service_tasks: Sequence[ServiceTasks], gate: Gate | None
    ) -> Move:
        """Return the move, or what the members' copies of the data require instead."""
        if not self.limits.can_compare_data:
            return move
        undo = bool(gate and RULES[gate.rule].undoes_swap)
        compared = self.poll.history.copies
        checked = copies.require_consistent_copies(
            move, self.observation.analysis, service_tasks, compared, undo=undo
        )
        return move if self._is_skipped(checked) else checked

    def _is_skipped(self, move: Move) -> bool:
        """Whether the operator has skipped the rule that blocks this move. The data comparison
        itself still runs."""
        return move.rule in self.skips and not move.compare

    def _with_requests(self, move: Move, service_tasks: Sequence[ServiceTasks]) -> Move:
        """Return the move, or the declared request that must come first. Requests are only sent
        during an execution or a scale-in, and not after a fault or before a shared step."""
        poll = self.poll
        scales_in = drains.is_for_scale_in(move, poll.steps)
        if (poll.deployment.id or scales_in) and not (poll.history.fault or move.shared):
            return drains.with_requests(
                move, self.observation.analysis, service_tasks, poll.steps, self.limits.requests
            )
        return move

    def _stop_hung_task(self, move: Move) -> Step | None:
        """Return the step that stops an admitted task that has failed to join.

        A rollback can make a task current again after it was removed for hanging. The task never
        joins, and ECS starts no replacement until it stops.
        """
        last = self.poll.steps[-1] if self.poll.steps else None
        if not (last and last.kind is StepKind.ADMIT and self.now - last.at >= _MAX_JOIN_SECONDS):
            return None
        node = self.observation.analysis.observation.node(last.address)
        if not node or node.report or node.role is RaftRole.VOTER:
            return None
        is_waiting = move.step is None or move.step.kind is StepKind.ADMIT
        # ``inherited`` lists the tasks that were already running at the first poll.
        if not (is_waiting and node.task in (self.poll.history.inherited or ())):
            return None
        return Step(
            StepKind.END,
            node.address,
            node.raft_id,
            node.task,
            "The node failed to join the cluster.",
        )
