"""Defines the invariants that the model check applies to every handover step and final state."""

from dataclasses import dataclass, field

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.steps import LockCover, Plan, PlanDecision, Step, StepKind
from tests.domain.handover.model.worlds import (
    BLUE,
    FREE,
    GREEN,
    LEARNER,
    LOCKING,
    NONE,
    OUTSIDE,
    SHORT,
    STEP_BITS,
    VOTER,
    InvariantViolation,
    N,
    Nodes,
    Rules,
    World,
    compute_tolerance,
    count_healthy_voters,
    count_lockable_voters,
    count_locked_voters,
    count_locks,
    quorum_size,
    survives_stop,
)


@dataclass
class Properties:
    """The invariant checks, which raise ``InvariantViolation``."""

    rules: Rules
    """The service under check."""
    ends: dict[str, int] = field(default_factory=dict, kw_only=True)
    """Counts the runs with each outcome, and the steps that had fewer locks than a quorum."""

    def required_policy(self, world: World) -> Policy:
        """The policy whose tolerance and number of voters apply in this world."""
        return self.rules.policy

    def check_step(self, world: World, step: Step, after: Nodes, cover: LockCover) -> None:
        """One step of the plan. ``after``: the nodes after it."""
        self._check_writes(world, step)
        self._check_votes(world, step, after)
        self._check_released_votes(world, step, after)
        self._check_one_change(world, step, after)
        self._check_number_of_locks(world, step, after)
        self._check_green_is_locked(world, step, after)
        if cover is LockCover.NONE:
            may = self.rules.policy.allow_unlocked or world.last_resort
            self.require(may, "unlocked without the policy's word", world, step)
            return
        self._check_colours_may_end(world, step, after)
        if cover is LockCover.EITHER:
            self.ends["steps under EITHER"] = self.ends.get("steps under EITHER", 0) + 1
            back = world.goal == BLUE or self.rules.policy.allow_unlocked
            self.require(back, "forward without a quorum of locks", world, step)
            return
        self._check_quorum_is_locked(world, step, after)

    def _check_writes(self, world: World, step: Step) -> None:
        """A handover to green changes only locks while a member reports that writes are
        rejected."""
        writes = not any(n.alarm and n.alive and n.role != OUTSIDE for n in world.nodes)
        forward = world.goal == GREEN and step.kind not in LOCKING
        self.require(writes or not forward, "a change forward without writes", world, step)

    def _check_votes(self, world: World, step: Step, after: Nodes) -> None:
        """The quorum stays, and so do the tolerance and the number of voters that the policy
        requires, or that there were before."""
        before, policy = world.nodes, self.required_policy(world)
        tolerance = 0 if world.last_resort and has_unreachable_voter(before) else policy.tolerance
        all_healthy = all(node.votes for node in before if node.role == VOTER)
        if world.goal == BLUE and all_healthy and step.kind in (StepKind.ADMIT, StepKind.END):
            tolerance = 0  # a server without learners or transfers may have no other path
        if step.kind is StepKind.END:
            leaving = [n for n in before if n.role == VOTER and n.colour != world.goal]
            needed = leaving == [before[int(step.address)]] and leaving[0].leads
            self.require(needed, "a task was ended that is not the last leader", world, step)
        self.require(compute_tolerance(after) >= 0, "the quorum is lost", world, step)
        floor = min(tolerance, compute_tolerance(before))
        self.require(
            compute_tolerance(after) >= floor, "the promised tolerance is broken", world, step
        )
        least = min(policy.minimum_voters, count_healthy_voters(before))
        self.require(
            count_healthy_voters(after) >= least,
            "fewer voters are left than the minimum",
            world,
            step,
        )

    def _check_released_votes(self, world: World, step: Step, after: Nodes) -> None:
        """A reverse handover never releases a green voter, since its task would stop. The exception
        is a leader that can't transfer leadership."""
        if step.kind is not StepKind.RELEASE or world.goal != BLUE:
            return
        pairs = zip(world.nodes, after, strict=True)
        ended = [n for was, n in pairs if n.votes and n.colour == GREEN and was.lock != n.lock]
        stuck = not self.rules.dialect.leadership_transfer and all(n.leads for n in ended)
        self.require(not ended or stuck, "a voter stops without its lock", world, step)

    def _check_green_is_locked(self, world: World, step: Step, after: Nodes) -> None:
        """No step leaves a green voter unlocked, except a leader that can't transfer leadership."""
        policy = self.rules.policy
        if policy.allow_unlocked or not policy.tolerance or world.last_resort:
            return
        for was, node in zip(world.nodes, after, strict=True):
            if _is_unlocked_green_voter(node) and not _is_unlocked_green_voter(was):
                stuck = node.leads and not self.rules.dialect.leadership_transfer
                self.require(
                    stuck and world.goal == BLUE, "a rollback would end a voter", world, step
                )

    def _check_one_change(self, world: World, step: Step, after: Nodes) -> None:
        """Voters change one at a time, and there are not too many learners."""
        changed = sum(
            (old.role == VOTER) != (new.role == VOTER)
            for old, new in zip(world.nodes, after, strict=True)
        )
        self.require(changed <= 1, "two voters change at once", world, step)
        learners = sum(node.role == LEARNER for node in after)
        few = learners <= self.rules.dialect.learners_at_a_time
        self.require(step.kind is not StepKind.ADMIT or few, "too many learners", world, step)

    def _check_number_of_locks(self, world: World, step: Step, after: Nodes) -> None:
        """The locks stay within ECS's limit, and expiring ones are renewed first."""
        before = world.nodes
        most = max(self.rules.desired, count_locks(before))
        self.require(count_locks(after) <= most, "too many locks", world, step)
        ending = any(node.lock == SHORT and node.votes for node in before)
        renewed = not ending or step.kind is StepKind.LOCK
        self.require(renewed, "locks that end are not renewed", world, step)

    def _check_colours_may_end(self, world: World, step: Step, after: Nodes) -> None:
        """If all unlocked tasks of one colour end, a quorum is left, as before the step."""
        for colour in (BLUE, GREEN):
            self.require(
                survives_stop(after, colour) or not survives_stop(world.nodes, colour),
                f"ending all unlocked {colour} tasks would lose the quorum",
                world,
                step,
            )

    def _check_quorum_is_locked(self, world: World, step: Step, after: Nodes) -> None:
        """Members change only while a quorum is locked, or all that can be."""
        before = world.nodes
        missing = quorum_size(before) - count_locked_voters(before)
        unavoidable = max(
            0, quorum_size(before) - count_lockable_voters(before, self.rules.desired)
        )
        self.require(
            step.kind in LOCKING or missing <= unavoidable,
            "a change is made while a vote could be locked that is not",
            world,
            step,
        )
        self.require(
            quorum_size(after) - count_locked_voters(after) <= max(0, missing),
            "fewer than a quorum of the voters are locked",
            world,
            step,
        )

    def require(self, holds: bool, violation: str, world: World, step: Step | None) -> None:
        if not holds:
            raise InvariantViolation(f"{violation}: {step} in {world}")

    def check_done(self, world: World) -> None:
        """The goal votes and leads, nobody else is a member or locked, and blue may end if green
        was the goal."""
        self.ends["done " + world.goal] = self.ends.get("done " + world.goal, 0) + 1
        self._check_leftovers(world)
        self._check_votes_of_goal(world)
        self._check_locks_of_goal(world)
        if world.goal == GREEN:
            writes = not any(node.alarm and node.votes for node in world.nodes)
            self.require(writes, "done without writes", world, None)
            left = sum(n.votes and n.colour != BLUE for n in world.nodes)
            safe = left - quorum_size(world.nodes) >= self.rules.policy.tolerance
            self.require(safe, "done, and ending blue is not safe", world, None)

    def _check_leftovers(self, world: World) -> None:
        removes = any(node.leads and node.fully_capable for node in world.nodes)
        for node in world.nodes:
            ours = node.colour == world.goal
            # A learner may stay if nobody can remove it: it costs no quorum.
            stays = not removes or bool(node.refused & STEP_BITS[StepKind.REMOVE])
            nothing = node.role == OUTSIDE or (node.role == LEARNER and stays)
            self.require(ours or nothing, "done with leftovers", world, None)
            self.require(ours or not node.lock, "done with locks left over", world, None)

    def _check_votes_of_goal(self, world: World) -> None:
        tasks = sum(node.colour == world.goal for node in world.nodes)
        votes = sum(node.role == VOTER for node in world.nodes)
        wanted = min(tasks, self.rules.desired)
        fewer = world.last_resort and bool(find_unreachable_tasks(world.nodes))
        least = min(self.required_policy(world).minimum_voters, wanted)
        enough = votes == wanted or (fewer and votes >= least)
        self.require(enough, "done without all votes", world, None)
        leads = any(n.leads and n.colour == world.goal for n in world.nodes)
        self.require(leads, "nobody leads", world, None)
        tolerance = 0 if fewer else self.required_policy(world).tolerance
        self.require(
            compute_tolerance(world.nodes) >= tolerance, "done below tolerance", world, None
        )

    def _check_locks_of_goal(self, world: World) -> None:
        if self.rules.policy.allow_unlocked or world.last_resort:
            return
        needed = quorum_size(world.nodes)
        if world.goal == BLUE:  # on the way forward a refused lock is waited for
            needed = min(needed, count_lockable_voters(world.nodes, self.rules.desired))
        self.require(count_locked_voters(world.nodes) >= needed, "done without locks", world, None)
        exposed = any(node.votes and _is_unlocked_green_voter(node) for node in world.nodes)
        self.require(not (exposed and self.rules.policy.tolerance), "done unlocked", world, None)

    def check_stuck(self, world: World, plan: Plan) -> None:
        """A run ends without being done only if something is broken, and says why."""
        self.ends[plan.decision.value] = self.ends.get(plan.decision.value, 0) + 1
        self.require(bool(plan.reason), "stuck without a reason", world, None)
        advice = plan.decision is not PlanDecision.BLOCKED or bool(plan.advice)
        self.require(advice, "blocked without advice", world, None)
        broken = self.rules.desired == 1 or self.rules.late
        broken = broken or any(not n.alive or n.cut or n.alarm for n in world.nodes)
        broken = broken or _is_refused(world)
        if (
            not world.last_resort
            and compute_tolerance(world.nodes) >= 0
            and any(node.leads for node in world.nodes)
        ):
            able = count_lockable_voters(world.nodes, self.rules.desired)
            held = count_locked_voters(world.nodes) >= min(able, quorum_size(world.nodes))
            self.require(held, f"stuck without locks ({plan.reason})", world, None)
        end = broken or self.check_unreachable(world) or _is_blocked_by_learner(world)
        self.require(end, f"stuck though nothing is broken ({plan.reason})", world, None)

    def check_unreachable(self, world: World) -> bool:
        """Whether the goal cannot be reached, because none of its nodes can remove the last of the
        other voters. Then only one of these is left, and its end costs no quorum."""
        ours = [node for node in world.nodes if node.colour == world.goal]
        leaving_voters = [n for n in world.nodes if n.role == VOTER and n.colour != world.goal]
        if not leaving_voters or any(node.fully_capable for node in ours):
            return False
        if world.goal == BLUE and any(node.fully_capable for node in leaving_voters):
            self.require(len(leaving_voters) == 1, "stuck with strangers", world, None)
            votes = sum(node.votes for node in ours)
            self.require(votes == min(len(ours), self.rules.desired), "votes lack", world, None)
            self.require(survives_stop(world.nodes, GREEN), "green may not end", world, None)
        return True


def _is_unlocked_green_voter(node: N) -> bool:
    return node.colour == GREEN and node.role == VOTER and node.lock == FREE


def find_unreachable_tasks(nodes: Nodes) -> frozenset[str]:
    """The nodes that have a task and do not answer their peers."""
    return frozenset(
        str(index) for index, n in enumerate(nodes) if n.colour != NONE and (n.cut or not n.alive)
    )


def has_unreachable_voter(nodes: Nodes) -> bool:
    """Whether a voter that has a task does not answer its peers."""
    return any(n.role == VOTER and n.colour != NONE and not n.votes for n in nodes)


def _is_blocked_by_learner(world: World) -> bool:
    """Whether a learner that nobody can remove keeps others from being admitted."""
    able = any(node.fully_capable for node in world.nodes if node.role == VOTER)
    others = (n for n in world.nodes if n.role == LEARNER and n.colour != world.goal)
    return not able and any(others)


def _is_refused(world: World) -> bool:
    """Whether a step is permanently refused and has no alternative. If one node refuses leadership,
    another may still take it."""
    if any(node.denied & ~STEP_BITS[StepKind.TRANSFER] for node in world.nodes):
        return True
    candidates = [
        n
        for n in world.nodes
        if n.colour == world.goal and n.votes and n.caught and n.fully_capable
    ]
    return not any(not node.denied for node in candidates)
