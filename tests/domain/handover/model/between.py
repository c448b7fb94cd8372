"""The exhaustive check between deployments: scaling, Spot and crashes, at every moment.

One task set serves, and every vote is locked. Between any two steps of ours

- somebody wants another number of tasks; ECS then starts tasks, or ends any that is not locked
- AWS tells one task to stop, locked or not; it goes on answering until it ends
- one node crashes, or leadership moves

No step of ours may lose the quorum, nor the end of everything that is not locked. Without further
events every run ends, with as many voters as there should be, all of them locked.
"""

from __future__ import annotations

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
    Flaw,
    N,
    Nodes,
    Planner,
    apply,
    fit,
    locks,
    majority,
    observe,
    spare,
    survives_stop,
    tidy,
)


class Moment(NamedTuple):
    """Where one run stands."""

    nodes: Nodes
    """All nodes. A member without a task that is alive was told to stop and still answers."""
    desired: int
    """How many tasks the service wants."""
    wishes: int
    """How often somebody may still want another number."""
    faults: int
    """How many tasks AWS may still take, or the adversary crash."""


@dataclass
class Between:
    """Visits every moment that can be reached. A property that does not hold raises ``Flaw``."""

    sizes: Sequence[int]
    """The numbers of tasks that may be wanted."""
    policy: Policy = field(default_factory=Policy)
    """What the team requires."""
    dialect: Capabilities = ETCD
    """What the Raft can do."""
    planner: Planner = plan_handover
    """The planner under check."""
    locked: bool = True
    """Whether votes are locked between deployments."""
    restless: bool = False
    """Whether the service was scaled in a short while ago, at every moment."""
    plans: dict[tuple[Nodes, int], Plan] = field(default_factory=dict)
    """Its plans, by the nodes and the wanted number."""
    calm: dict[Moment, tuple[Moment, ...]] = field(default_factory=dict)
    """What follows each moment without an event."""
    ends: int = 0
    """How many moments have nothing left to do."""

    def run(self, size: int, *, wishes: int, faults: int) -> int:
        """Check all that can follow when ``size`` voters serve; return how many moments."""
        lock = LOCKED if self.locked else FREE
        voters = tidy(N(BLUE, VOTER, leads=at == 0, lock=lock) for at in range(size))
        todo = [Moment(voters, size, wishes, faults)]
        seen = set(todo)
        while todo:
            here = todo.pop()
            for after in (*self._calm(here), *self._events(here)):
                if after not in seen:
                    seen.add(after)
                    todo.append(after)
        self._check_ends()
        return len(seen)

    def _plan(self, here: Moment) -> Plan:
        key = (here.nodes, here.desired)
        if key not in self.plans:
            seen = self._seen(here)
            goal = goal_for(seen, Colour.BLUE)
            found = self.planner(seen, goal, self.dialect, self.policy, frozenset())
            self.plans[key] = (
                with_votes_locked(analyse_cluster(seen, self.dialect, self.policy), found)
                if self.locked
                else found
            )
        return self.plans[key]

    def _seen(self, here: Moment) -> ClusterObservation:
        seen = observe(here.nodes, here.desired)
        seen = replace(seen, wanted_voters=self.policy.wanted_voters(here.desired))
        return delay_votes_after_scale_in(seen, seen.at if self.restless else None, self.policy)

    def _calm(self, here: Moment) -> tuple[Moment, ...]:
        """What follows without an event: our step, and what AWS and the Raft do by themselves."""
        now = self._plan(here)
        after = [*self._others(here)]
        if now.decision is PlanDecision.STEP and now.step is not None:
            after.append(self._step(here, now.step))
        elif now.decision is PlanDecision.DONE and not after:
            self._check_done(here)
        self.calm[here] = tuple(after)
        return self.calm[here]

    def _step(self, here: Moment, step: Step) -> Moment:
        before, after = here.nodes, apply(here.nodes, step, self.dialect)
        self._require(spare(after) >= min(0, spare(before)), "the quorum is lost", here, step)
        least = min(self.policy.minimum_voters, fit(before))
        self._require(fit(after) >= least, "fewer voters are left than the minimum", here, step)
        safe = survives_stop(after, BLUE) or not survives_stop(before, BLUE)
        self._require(safe, "ECS could end the quorum", here, step)
        many = max(here.desired, locks(before))
        self._require(locks(after) <= many, "too many locks", here, step)
        if self.locked:
            self._check_locks(here, step, after)
        return here._replace(nodes=tidy(after))

    def _check_locks(self, here: Moment, step: Step, after: Nodes) -> None:
        """A task is locked before it votes, and as long as it does."""
        gives_vote = StepKind.PROMOTE if self.dialect.learners_at_a_time else StepKind.ADMIT
        voter = after[int(step.address)] if step.kind is gives_vote else None
        bare = voter is not None and not voter.lock and locks(after) < here.desired
        self._require(not bare, "a task votes before it is locked", here, step)
        both = zip(here.nodes, after, strict=True)
        unlocked = any(old.votes and old.lock and not new.lock for old, new in both)
        self._require(not unlocked, "a lock goes before its vote", here, step)

    def _others(self, here: Moment) -> Iterator[Moment]:
        nodes = here.nodes
        if not any(node.leads for node in nodes) and spare(nodes) >= 0:
            yield from self._led(here)
        for at, node in enumerate(nodes):
            if node.colour == NONE and node.leads and not self.dialect.leadership_transfer:
                yield _with(here, at, _gone(node, answers=False))  # this is waited for
            if node.role != OUTSIDE and node.alive and not node.caught:
                yield _with(here, at, node._replace(caught=True))
        tasks = [at for at, node in enumerate(nodes) if node.colour == BLUE]
        if len(tasks) < here.desired:
            yield here._replace(nodes=tidy((*nodes, N(BLUE, OUTSIDE))))
        if len(tasks) > here.desired:
            for at in tasks:
                if nodes[at].lock == FREE:
                    yield self._ended(here, at)

    def _ended(self, here: Moment, at: int) -> Moment:
        """ECS ends a task that nothing protects."""
        after = _with(here, at, _gone(here.nodes[at], answers=False))
        kept = spare(after.nodes) >= 0 or spare(here.nodes) < 0
        self._require(kept, "ECS has ended the quorum", here, None)
        return after

    def _events(self, here: Moment) -> Iterator[Moment]:
        yield from self._led(here)
        if here.wishes:
            for size in self.sizes:
                if size != here.desired:
                    yield here._replace(desired=size, wishes=here.wishes - 1)
        for at, node in enumerate(here.nodes):
            if node.colour == NONE and node.alive:  # it was told to stop, and has
                yield _with(here, at, node._replace(alive=False, leads=False))
            elif here.faults and node.role != OUTSIDE and node.alive:
                less = here._replace(faults=here.faults - 1)
                yield _with(less, at, _gone(node, answers=True))
                yield _with(less, at, _gone(node, answers=False))

    def _led(self, here: Moment) -> Iterator[Moment]:
        for at, node in enumerate(here.nodes):
            if node.votes and node.caught and not node.leads:
                led = (n._replace(leads=at == other) for other, n in enumerate(here.nodes))
                yield here._replace(nodes=tidy(led))

    def _check_done(self, here: Moment) -> None:
        self.ends += 1
        voters = [node for node in here.nodes if node.role == VOTER]
        self._require(
            len(voters) == self._seen(here).desired_voters,
            "done with another number of voters",
            here,
            None,
        )
        locked = all(node.lock and node.votes for node in voters)
        self._require(locked or not self.locked, "done, and a vote is not locked", here, None)
        idle = [node for node in here.nodes if node.role != VOTER and node.lock]
        self._require(not idle, "done, and a task without a vote is locked", here, None)

    def _check_ends(self) -> None:
        """Without an event no moment comes back, and only what is done has nothing left to do."""
        state: dict[Moment, int] = {}
        for root in self.calm:
            stack = [(root, iter(self.calm[root]))] if root not in state else []
            state.setdefault(root, 1)
            while stack:
                here, rest = stack[-1]
                after = next(rest, None)
                if after is None:
                    state[here] = 2
                    stack.pop()
                elif state.get(after) == 1:
                    raise Flaw(f"the plan goes in circles: {here} comes back")
                elif after not in state:
                    state[after] = 1
                    stack.append((after, iter(self.calm.get(after, ()))))
        for here, after in self.calm.items():
            found = self._plan(here)
            stuck = not after and found.decision is not PlanDecision.DONE
            lost = spare(here.nodes) < 0
            self._require(lost or not stuck, f"stuck: {found.reason}", here, found.step)

    def _require(self, holds: bool, what: str, here: Moment, step: Step | None) -> None:
        if not holds:
            raise Flaw(f"{what}: {step} in {here}, {majority(here.nodes)} must agree")


def _gone(node: N, *, answers: bool) -> N:
    return node._replace(colour=NONE, lock=FREE, alive=answers, leads=node.leads and answers)


def _with(here: Moment, at: int, node: N) -> Moment:
    return here._replace(nodes=tidy((*here.nodes[:at], node, *here.nodes[at + 1 :])))
