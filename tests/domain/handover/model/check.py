"""Model-checks a handover planner in every state (*world*) that an adversary can bring about.

Between any two steps, the adversary may:

- crash one node, so that either its task stops or only its Raft member stops responding
- move leadership to any voter, or keep a learner from catching up
- let a lock or a release of several tasks succeed only in part
- run a step twice
- bring the locks close to expiry
- request a rollback, or stop the deployment, which stops every unlocked green task

If a reply is lost, the step is planned again from the next observation, as in every iteration.
While a voter doesn't respond to us, an admission may either succeed or keep being refused, because
that voter may still be connected to its peers.

``Rules`` can allow more: ECS starts no tasks, or reuses a dead member's address; a voter is cut off
from its peers, or reports that writes are rejected; a step is permanently refused on one node; a
stuck reverse handover switches to the last-resort policy. With more than three nodes per colour,
only a sample of the worlds after a fault is visited.
"""

import sys
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for, last_resort_goal, last_resort_policy
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_handover
from quorumshift.domain.handover.steps import Plan, PlanDecision, RefusedSteps, Step, StepKind
from tests.domain.handover.model.properties import (
    Properties,
    find_unreachable_tasks,
    has_unreachable_voter,
)
from tests.domain.handover.model.worlds import (
    BLUE,
    FREE,
    GREEN,
    LOCKED,
    LOCKING,
    NONE,
    OUTSIDE,
    SHORT,
    VOTER,
    InvariantViolation,
    N,
    Nodes,
    Planner,
    World,
    apply_step,
    compute_tolerance,
    is_denied,
    list_refused_steps,
    normalize_nodes,
    observe,
    record_refusal,
    was_refused,
)

LACKS_A_SLOT = "reverse handovers that lack a slot"


@dataclass
class HandoverCheck(Properties):
    """Visits every world that can be reached, and checks each step that leads there."""

    planner: Planner = plan_handover
    """The planner under check."""
    plans: dict[tuple[Nodes, str, bool], Plan] = field(default_factory=dict)
    """Its plans, by what it sees, the goal, and whether this is the last resort."""
    turns: dict[tuple[Nodes, bool], bool] = field(default_factory=dict)
    """Whether a handover rolls back, keyed by its nodes and whether it is stuck."""
    calm: dict[World, tuple[World, ...]] = field(default_factory=dict)
    """The worlds that follow each world without a fault."""
    left: set[World] = field(default_factory=set)
    """The worlds that were not visited, because they are not in the sample."""

    def run(self, starts: Iterable[Nodes]) -> int:
        """Check all that can be reached from ``starts``; return how many worlds there are."""
        todo = [World(nodes, GREEN, self.rules.faults) for nodes in starts]
        visited = set(todo)
        while todo:
            world = todo.pop()
            for after in self.successors(world):
                if after in visited:
                    continue
                if after.faults < world.faults and self.leaves_out(after):
                    self.left.add(after)
                    continue
                visited.add(after)
                todo.append(after)
        self.left -= visited
        self.check_end()
        return len(visited)

    def leaves_out(self, world: World) -> bool:
        """Whether this world is not in the sample. The sample is the same in each run."""
        share = self.rules.one_in
        return share > 1 and zlib.crc32(repr(world).encode()) % share > 0

    def plan(self, world: World) -> Plan:
        """The plan for this world."""
        key = (_strip_hidden_state(world), world.goal, world.last_resort)
        plan = self.plans.get(key)
        if plan is None:
            refused = list_refused_steps(world.nodes) if world.goal == BLUE else frozenset()
            plan = self.plans[key] = self._planned(*key, refused)
        return plan

    def find_unfit(self, goal: str, observation: ClusterObservation) -> frozenset[str]:
        """Return the addresses to leave out of the goal."""
        return frozenset()

    def _planned(self, nodes: Nodes, goal: str, last_resort: bool, refused: RefusedSteps) -> Plan:
        rules, policy = self.rules, self.rules.policy
        observation = observe(nodes, rules.desired)
        unfit = self.find_unfit(goal, observation)
        wanted = goal_for(observation, Colour(goal), without=unfit)
        if last_resort:
            unhealthy = frozenset(str(index) for index, node in enumerate(nodes) if not node.votes)
            silent = find_unreachable_tasks(nodes)
            wanted = last_resort_goal(
                observation,
                Colour.BLUE,
                policy,
                unreachable=silent,
                unhealthy=unhealthy,
                without=unfit,
            )
            policy = last_resort_policy(policy, unreachable=has_unreachable_voter(nodes))
        return self.planner(observation, wanted, rules.dialect, policy, refused)

    # What can happen next

    def successors(self, world: World) -> Iterator[World]:
        """Every world that may follow. Those without a fault are kept for :meth:`check_end`."""
        plan = self.plan(world)
        if plan.decision is PlanDecision.STEP and was_refused(world.nodes, plan.step):
            plan = self.around(world, plan)
        steps = plan.decision is PlanDecision.STEP and not was_refused(world.nodes, plan.step)
        if steps:
            calm = tuple(self.ours(world, plan))
        elif plan.decision is PlanDecision.DONE:
            self.check_done(world)
            calm = ()
        else:
            calm = () if plan.decision is PlanDecision.BLOCKED else tuple(self.environment(world))
            if not calm:
                calm = tuple(self.turned(world, stuck=True))
            if not calm and world.goal == BLUE and not world.last_resort:
                calm = tuple(self.last_resort(world, plan))
            if not calm:
                self.check_stuck(world, plan)
        self.calm[world] = calm
        yield from calm
        yield from self.environment(world)
        if self.rules.adversary:
            yield from self.turned(world, stuck=plan.decision is PlanDecision.WAIT)
            yield from self.faults(world)
            if steps and self.rules.refusing and world.faults:
                yield self.denied(world, plan)

    def around(self, world: World, plan: Plan) -> Plan:
        """Plan around a refused step, if this is a handover to green that can't roll back."""
        if world.goal == BLUE or any(self.turned(world, stuck=True)):
            return plan
        refused = frozenset(
            refusal for refusal in list_refused_steps(world.nodes) if refusal[0] not in LOCKING
        )
        return self._planned(world.nodes, world.goal, world.last_resort, refused)

    def ours(self, world: World, plan: Plan) -> Iterator[World]:
        """Check the planned step and its idempotence, and yield each outcome, including a refusal
        and a partial lock or release."""
        step = plan.step
        if step is None:
            raise InvariantViolation(f"a step was announced and is not there: {plan}")
        if is_denied(world.nodes, step):
            yield world._replace(nodes=normalize_nodes(record_refusal(world.nodes, step)))
            return
        if step.kind is StepKind.ADMIT and not all(
            node.votes for node in world.nodes if node.role == VOTER
        ):
            back = world.goal == BLUE
            self.require(back, "a member was admitted while a voter is not connected", world, step)
            yield world._replace(nodes=normalize_nodes(record_refusal(world.nodes, step)))
            if any(node.role == VOTER and node.colour == NONE for node in world.nodes):
                return
        after = apply_step(world.nodes, step, self.rules.dialect)
        self.check_step(world, step, after, plan.cover)
        if apply_step(after, step, self.rules.dialect) != after:
            raise InvariantViolation(f"running {step} twice is not the same as once, in {world}")
        yield world._replace(nodes=normalize_nodes(after))
        for task_count in range(1, len(step.tasks)):
            part = Step(
                step.kind,
                step.address,
                step.raft_id,
                step.task,
                step.reason,
                step.tasks[:task_count],
            )
            yield world._replace(nodes=normalize_nodes(apply_step(world.nodes, part)))

    def denied(self, world: World, plan: Plan) -> World:
        """Return the world in which the planned step is permanently refused."""
        if plan.step is None:
            raise InvariantViolation(f"a step was announced and is not there: {plan}")
        nodes = normalize_nodes(record_refusal(world.nodes, plan.step, denied=True))
        return world._replace(nodes=nodes, faults=world.faults - 1)

    def environment(self, world: World) -> Iterator[World]:
        """What happens without us: elections, members that catch up, tasks that ECS starts."""
        nodes = world.nodes
        if not any(node.leads for node in nodes) and compute_tolerance(nodes) >= 0:
            yield from self.led(world)
        for index, node in enumerate(nodes):
            if node.colour == NONE and node.alive:  # its task was told to end
                yield _replace_node(world, index, node._replace(alive=False, leads=False))
            if node.role != OUTSIDE and node.alive and not node.caught:
                yield _replace_node(world, index, node._replace(caught=True))
            if node.taken:  # the new task says that it is no member
                gone = node._replace(colour=NONE, lock=FREE, taken=False)
                yield _replace_node(world, index, gone, N(node.colour, OUTSIDE, lock=node.lock))
        if self.rules.late:
            return
        for colour, size in zip((BLUE, GREEN), self.rules.sizes, strict=True):
            if colour == GREEN and world.stopped:
                continue
            if sum(node.colour == colour for node in nodes) < size:
                new = N(colour, OUTSIDE, fully_capable=colour not in self.rules.limited)
                yield world._replace(nodes=normalize_nodes((*nodes, new)))
                for index, node in enumerate(nodes):
                    if self.rules.reuse and node.colour == NONE:
                        yield _replace_node(world, index, node._replace(colour=colour, taken=True))

    def led(self, world: World) -> Iterator[World]:
        """Yield a world for each healthy voter that could become the new leader."""
        for index, node in enumerate(world.nodes):
            if node.votes and node.caught and not node.leads:
                yield world._replace(
                    nodes=normalize_nodes(
                        n._replace(leads=index == o) for o, n in enumerate(world.nodes)
                    )
                )

    def faults(self, world: World) -> Iterator[World]:
        """Yield the world after each possible action of the adversary."""
        if any(node.leads for node in world.nodes):
            yield from self.led(world)
        if self.rules.clock and LOCKED in {node.lock for node in world.nodes}:
            aged = (n._replace(lock=SHORT) if n.lock else n for n in world.nodes)
            yield world._replace(nodes=normalize_nodes(aged))
        if not world.faults:
            return
        less = world._replace(faults=world.faults - 1)
        for index, node in enumerate(world.nodes):
            if node.alive and (node.role != OUTSIDE or node.lock):
                silent = node._replace(alive=False, leads=False)
                yield _replace_node(less, index, silent)
                yield _replace_node(less, index, silent._replace(colour=NONE, lock=FREE))
        if self.rules.cuts:
            for index, node in enumerate(world.nodes):
                if node.votes:
                    yield _replace_node(less, index, node._replace(cut=True, leads=False))
        if self.rules.alarms:
            for index, node in enumerate(world.nodes):
                if node.votes and not node.alarm:
                    yield _replace_node(less, index, node._replace(alarm=True))
        ended = (
            n._replace(colour=NONE, alive=False, leads=False, lock=FREE)
            if n.colour == GREEN and not n.lock
            else n
            for n in world.nodes
        )
        yield World(normalize_nodes(ended), BLUE, less.faults, stopped=True)

    def last_resort(self, world: World, plan: Plan) -> Iterator[World]:
        """Switch to the last-resort policy, as happens after the settle deadline. Without
        ``rules.last``, do so only if green voters hold the lock slots that blue needs, and count
        that."""
        no_slot = plan.reason.startswith(
            "The handover cannot keep both a quorum and every green voter locked"
        )
        if no_slot and not self.rules.last:
            self.ends[LACKS_A_SLOT] = self.ends.get(LACKS_A_SLOT, 0) + 1
        if no_slot or self.rules.last:
            yield world._replace(last_resort=True)

    def turned(self, world: World, *, stuck: bool) -> Iterator[World]:
        """Yield the world with blue as its goal, if the product would roll back from here."""
        if world.goal == BLUE:
            return
        key = (world.nodes, stuck)
        if key not in self.turns:
            observation = observe(world.nodes, self.rules.desired)
            green = goal_for(observation, Colour.GREEN)
            rules = self.rules
            self.turns[key] = (
                choose_fallback_goal(
                    analyse_cluster(observation, rules.dialect, rules.policy), green, stuck=stuck
                )
                != green
            )
        if self.turns[key]:
            yield world._replace(goal=BLUE)

    def check_end(self) -> None:
        """Check that no run loops forever once the faults stop."""
        state: dict[World, int] = {}
        for root in self.calm:
            stack = [(root, iter(self.calm[root]))] if root not in state else []
            state.setdefault(root, 1)
            while stack:
                world, rest = stack[-1]
                after = next(rest, None)
                if after is None:
                    state[world] = 2
                    stack.pop()
                elif state.get(after) == 1:
                    raise InvariantViolation(f"the plan goes in circles: {world} comes back")
                elif after not in state:
                    state[after] = 1
                    stack.append((after, iter(self.calm[after])))


def _strip_hidden_state(world: World) -> Nodes:
    """The nodes without what the planner cannot see."""
    if not any(node.denied or node.refused for node in world.nodes):
        return world.nodes
    back = world.goal == BLUE
    return tuple(n._replace(denied=0, refused=n.refused if back else 0) for n in world.nodes)


def _replace_node(world: World, index: int, *replacements: N) -> World:
    nodes = (*world.nodes[:index], *replacements, *world.nodes[index + 1 :])
    return world._replace(nodes=normalize_nodes(nodes))


def print_coverage(name: str, worlds: int, check: HandoverCheck) -> None:
    """Print how much was visited (shown by ``pytest -rP`` or ``-s``)."""
    ends = ", ".join(f"{count} {end}" for end, count in sorted(check.ends.items()))
    left = f", {len(check.left)} more after a fault left out" if check.left else ""
    sys.stdout.write(f"{name}: {worlds} worlds{left}, {len(check.plans)} plans; ends: {ends}\n")
