"""Model-checks the planner between deployments, under scaling, Spot interruptions and crashes.

One task set is serving, and every voter is locked. Between any two planner steps:

- the desired count may change, so that ECS starts tasks or stops any unlocked ones
- AWS may stop a task, locked or not, which keeps responding until it exits
- a node may crash, or leadership may move

Neither a planner step nor the loss of all unlocked tasks may lose the quorum. Without further
events, every run must end with the right number of voters, all of them locked.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from quorumshift.domain.cluster.matching import delay_votes_after_scale_in
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.between_deployments import with_votes_locked
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import Plan, PlanDecision, Step, StepKind
from tests.domain.handover.model.worlds import (
    BLUE,
    ETCD,
    FREE,
    LOCKED,
    NONE,
    OUTSIDE,
    VOTER,
    InvariantViolation,
    N,
    Nodes,
    Planner,
    apply_step,
    compute_tolerance,
    count_healthy_voters,
    count_locks,
    normalize_nodes,
    observe,
    quorum_size,
    survives_stop,
)


class Moment(NamedTuple):
    """One state of the model."""

    nodes: Nodes
    """All nodes. A member without a task that is alive was told to stop and still answers."""
    desired: int
    """How many tasks the service wants."""
    wishes: int
    """How many more times the desired count may change."""
    faults: int
    """How many tasks AWS may still take, or the adversary crash."""


@dataclass
class BetweenDeploymentsCheck:
    """Visits every reachable state, and raises ``InvariantViolation`` if one is unsafe."""

    sizes: Sequence[int]
    """The values that the desired count may take."""
    policy: Policy = field(default_factory=Policy)
    dialect: Capabilities = ETCD
    planner: Planner = plan_handover
    """The planner under check."""
    locked: bool = True
    """Whether votes are locked between deployments."""
    restless: bool = False
    """Whether the scale-in cooldown, which delays new voters, is always in effect."""
    plans: dict[tuple[Nodes, int], Plan] = field(default_factory=dict)
    """Its plans, by the nodes and the wanted number."""
    calm: dict[Moment, tuple[Moment, ...]] = field(default_factory=dict)
    """What follows each moment without an event."""
    ends: int = 0
    """How many moments have nothing left to do."""

    def run(self, size: int, *, wishes: int, faults: int) -> int:
        """Explore from ``size`` voters, with up to ``wishes`` changes of the desired count and
        ``faults`` lost tasks. Return the number of states visited."""
        lock = LOCKED if self.locked else FREE
        voters = normalize_nodes(
            N(BLUE, VOTER, leads=index == 0, lock=lock) for index in range(size)
        )
        todo = [Moment(voters, size, wishes, faults)]
        visited = set(todo)
        while todo:
            moment = todo.pop()
            for after in (*self._calm(moment), *self._events(moment)):
                if after not in visited:
                    visited.add(after)
                    todo.append(after)
        self._check_ends()
        return len(visited)

    def _plan(self, moment: Moment) -> Plan:
        key = (moment.nodes, moment.desired)
        if key not in self.plans:
            observation = self._seen(moment)
            goal = goal_for(observation, Colour.BLUE)
            plan = self.planner(observation, goal, self.dialect, self.policy, frozenset())
            self.plans[key] = (
                with_votes_locked(analyse_cluster(observation, self.dialect, self.policy), plan)
                if self.locked
                else plan
            )
        return self.plans[key]

    def _seen(self, moment: Moment) -> ClusterObservation:
        observation = observe(moment.nodes, moment.desired)
        observation = replace(observation, wanted_voters=self.policy.wanted_voters(moment.desired))
        return delay_votes_after_scale_in(
            observation, observation.at if self.restless else None, self.policy
        )

    def _calm(self, moment: Moment) -> tuple[Moment, ...]:
        """Return the states that follow without an event: by the planned step, or by ECS or
        Raft."""
        plan = self._plan(moment)
        after = [*self._others(moment)]
        if plan.decision is PlanDecision.STEP and plan.step is not None:
            after.append(self._step(moment, plan.step))
        elif plan.decision is PlanDecision.DONE and not after:
            self._check_done(moment)
        self.calm[moment] = tuple(after)
        return self.calm[moment]

    def _step(self, moment: Moment, step: Step) -> Moment:
        before, after = moment.nodes, apply_step(moment.nodes, step, self.dialect)
        self._require(
            compute_tolerance(after) >= min(0, compute_tolerance(before)),
            "the quorum is lost",
            moment,
            step,
        )
        min_voters = min(self.policy.minimum_voters, count_healthy_voters(before))
        self._require(
            count_healthy_voters(after) >= min_voters,
            "fewer voters are left than the minimum",
            moment,
            step,
        )
        safe = survives_stop(after, BLUE) or not survives_stop(before, BLUE)
        self._require(safe, "ECS could end the quorum", moment, step)
        max_locks = max(moment.desired, count_locks(before))
        self._require(count_locks(after) <= max_locks, "too many locks", moment, step)
        if self.locked:
            self._check_locks(moment, step, after)
        return moment._replace(nodes=normalize_nodes(after))

    def _check_locks(self, moment: Moment, step: Step, after: Nodes) -> None:
        """A task is locked before it votes, and as long as it does."""
        gives_vote = StepKind.PROMOTE if self.dialect.learners_at_a_time else StepKind.ADMIT
        voter = after[int(step.address)] if step.kind is gives_vote else None
        bare = voter is not None and not voter.lock and count_locks(after) < moment.desired
        self._require(not bare, "a task votes before it is locked", moment, step)
        both = zip(moment.nodes, after, strict=True)
        unlocked = any(old.votes and old.lock and not new.lock for old, new in both)
        self._require(not unlocked, "a lock goes before its vote", moment, step)

    def _others(self, moment: Moment) -> Iterator[Moment]:
        """Yield the states after an election, a member catching up, or a task starting or
        stopping."""
        nodes = moment.nodes
        if not any(node.leads for node in nodes) and compute_tolerance(nodes) >= 0:
            yield from self._led(moment)
        for index, node in enumerate(nodes):
            if node.colour == NONE and node.leads and not self.dialect.leadership_transfer:
                yield _replace_node(
                    moment, index, _stop_task(node, answers=False)
                )  # this is waited for
            if node.role != OUTSIDE and node.alive and not node.caught:
                yield _replace_node(moment, index, node._replace(caught=True))
        tasks = [index for index, node in enumerate(nodes) if node.colour == BLUE]
        if len(tasks) < moment.desired:
            yield moment._replace(nodes=normalize_nodes((*nodes, N(BLUE, OUTSIDE))))
        if len(tasks) > moment.desired:
            for index in tasks:
                if nodes[index].lock == FREE:
                    yield self._ended(moment, index)

    def _ended(self, moment: Moment, index: int) -> Moment:
        """ECS ends a task that nothing protects."""
        after = _replace_node(moment, index, _stop_task(moment.nodes[index], answers=False))
        kept = compute_tolerance(after.nodes) >= 0 or compute_tolerance(moment.nodes) < 0
        self._require(kept, "ECS has ended the quorum", moment, None)
        return after

    def _events(self, moment: Moment) -> Iterator[Moment]:
        """Yield the states after a leader change, a new desired count, or the loss of a task."""
        yield from self._led(moment)
        if moment.wishes:
            for size in self.sizes:
                if size != moment.desired:
                    yield moment._replace(desired=size, wishes=moment.wishes - 1)
        for index, node in enumerate(moment.nodes):
            if node.colour == NONE and node.alive:  # a stopping task exits
                yield _replace_node(moment, index, node._replace(alive=False, leads=False))
            elif moment.faults and node.role != OUTSIDE and node.alive:
                less = moment._replace(faults=moment.faults - 1)
                yield _replace_node(less, index, _stop_task(node, answers=True))
                yield _replace_node(less, index, _stop_task(node, answers=False))

    def _led(self, moment: Moment) -> Iterator[Moment]:
        """Yield a state for each healthy voter that could become the new leader."""
        for index, node in enumerate(moment.nodes):
            if node.votes and node.caught and not node.leads:
                led = (n._replace(leads=index == other) for other, n in enumerate(moment.nodes))
                yield moment._replace(nodes=normalize_nodes(led))

    def _check_done(self, moment: Moment) -> None:
        self.ends += 1
        voters = [node for node in moment.nodes if node.role == VOTER]
        self._require(
            len(voters) == self._seen(moment).desired_voters,
            "done with another number of voters",
            moment,
            None,
        )
        locked = all(node.lock and node.votes for node in voters)
        self._require(locked or not self.locked, "done, and a vote is not locked", moment, None)
        idle = [node for node in moment.nodes if node.role != VOTER and node.lock]
        self._require(not idle, "done, and a task without a vote is locked", moment, None)

    def _check_ends(self) -> None:
        """Check that, without events, no run loops, and none gets stuck while it has a quorum."""
        state: dict[Moment, int] = {}
        for root in self.calm:
            stack = [(root, iter(self.calm[root]))] if root not in state else []
            state.setdefault(root, 1)
            while stack:
                moment, rest = stack[-1]
                after = next(rest, None)
                if after is None:
                    state[moment] = 2
                    stack.pop()
                elif state.get(after) == 1:
                    raise InvariantViolation(f"the plan goes in circles: {moment} comes back")
                elif after not in state:
                    state[after] = 1
                    stack.append((after, iter(self.calm.get(after, ()))))
        for moment, after in self.calm.items():
            plan = self._plan(moment)
            stuck = not after and plan.decision is not PlanDecision.DONE
            lost = compute_tolerance(moment.nodes) < 0
            self._require(lost or not stuck, f"stuck: {plan.reason}", moment, plan.step)

    def _require(self, holds: bool, violation: str, moment: Moment, step: Step | None) -> None:
        if not holds:
            raise InvariantViolation(
                f"{violation}: {step} in {moment}, {quorum_size(moment.nodes)} must agree"
            )


def _stop_task(node: N, *, answers: bool) -> N:
    return node._replace(colour=NONE, lock=FREE, alive=answers, leads=node.leads and answers)


def _replace_node(moment: Moment, index: int, node: N) -> Moment:
    return moment._replace(
        nodes=normalize_nodes((*moment.nodes[:index], node, *moment.nodes[index + 1 :]))
    )
