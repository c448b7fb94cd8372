"""Checks the blue/green safety invariants after every event in the simulation."""

from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.handover.lock_record import SLACK_SECONDS
from tests.crash.service import LOST, MEASURED_SECONDS
from tests.servers.memory_cluster import MemoryNode

if TYPE_CHECKING:
    from tests.crash.machines import Execution
    from tests.crash.world import World


REMEMBERED_SECONDS = 3600.0
"""How long ECS still lists a stopped task."""


class Watcher:
    """Collects invariant violations.

    ``wrong``: the first violation of each invariant, by the invariant's name.
    ``rested``: when the last execution and the last deployment had ended.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.wrong: dict[str, str] = {}
        self.rested = world.hub.now
        self._before = set(world.aws.suspended)
        self._quiet_since: float | None = None
        self._seen = (-1, -1)
        self._said_yes = False

    def look(self) -> None:
        """Check that the cluster has a quorum, traffic reaches a task, and the engine can't stop a
        voter."""
        world = self.world
        versions = (world.service.version, len(world.cluster.log))
        if versions == self._seen:
            return
        self._seen = versions
        if not world.cluster.has_quorum():
            self.say("quorum", "the cluster has lost its quorum")
        if not world.service.serving() and not world.deeds.is_misled(world.hub.now):
            self.say("traffic", "the production listener leads to nobody")
        self._exposed()

    def _is_frozen(self, node: MemoryNode) -> bool:
        """Return whether the node is only temporarily unresponsive, and its task is still
        running."""
        task = self.world.deeds.frozen.get(node.raft_id)
        return task is not None and task in self.world.service.tasks

    def healthy_voters(self) -> int:
        """How many voters are up."""
        return sum(node.up for node in self.world.cluster.voters())

    def fewest_voters(self) -> int:
        """The number of healthy voters that a step of ours must leave, if it had that many."""
        return min(3, self.world.size)

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """Check that a lock or membership change by quorumshift did no harm.

        ``before``: how many voters were up before the step.
        ``stood``: whether they formed a quorum.
        ``died``: how many voters failed while the request was in flight; negative if some
        recovered.
        """
        after, minimum = self.healthy_voters(), self.fewest_voters()
        if step.startswith("release") and self.world.service.desired < minimum:
            minimum = 0  # a person wants too few tasks, so ECS ends the released blue voter
        if stood and not self.world.cluster.has_quorum():
            self.say("quorum", f"{step} lost the quorum")
        if overruled := self._overruled():
            self.say("overruled", f"{step}: {overruled}")
        if after + max(0, died) < min(before + min(0, died), minimum):
            self.say("minimum", f"{step} left {after} of {before} healthy voters")

    def _exposed(self) -> None:
        """Report any unlocked voter that the engine may stop: a green one in a rollback, or a blue
        one after the last hook has succeeded."""
        world = self.world
        running = world.engine.running()
        deployment = world.engine.all[running.undoes or running.id] if running else None
        if deployment is None or deployment.green is None:
            return
        last_hook_passed = (
            deployment is running
            and deployment.answers.get(f"{deployment.id}/AfterAllowTraffic") == "Succeeded"
        )
        if last_hook_passed and not self._said_yes:
            self._released({task.address for task in deployment.green.tasks})
        self._said_yes = last_hook_passed
        alive = {
            node.address for node in world.cluster.voters() if node.up or self._is_frozen(node)
        }
        for task in world.service.tasks:
            doomed = not deployment.final if task.set is deployment.green else last_hook_passed
            if doomed and task.address in alive and not task.locked(world.hub.now):
                self.say("exposed", f"{task.address} votes, and the engine may end it")

    def _released(self, green: set[str]) -> None:
        """When the last hook lets the engine stop blue, check that enough green voters remain and
        that the cluster accepts writes."""
        world = self.world
        voters = world.cluster.voters()
        full = world.hub.now - world.deeds.full_since > MEASURED_SECONDS
        if full and any(node.full for node in voters):
            self.say("writes", "blue may end, and the cluster takes no writes")
        lost = self._just_lost(MEASURED_SECONDS, "ecs")
        remaining = sum(
            node.address in lost or (node.address in green and (node.up or self._is_frozen(node)))
            for node in voters
        )
        if remaining < min(3, world.size):
            self.say("minimum", f"blue may end, which leaves {remaining} healthy voters")

    def _just_lost(self, seconds: float, *needed: str) -> set[str]:
        """Return the addresses of the tasks that were lost in the last ``seconds``. An outage of a
        ``needed`` API extends that period, because no other task can be locked meanwhile."""
        since = min(map(self.world.calls.worked, needed)) - seconds
        return {
            address
            for when, address, reason in self.world.service.ended
            if reason == LOST and when > since
        }

    def has_failures(self) -> bool:
        """Whether a voter is down."""
        return not all(node.up for node in self.world.cluster.voters())

    def without_our_lock(self) -> set[str]:
        """Return the addresses of the tasks that a low desired count would stop, now or later."""
        now, tasks = self.world.hub.now, self.world.service.tasks
        return {
            task.address
            for task in tasks
            if not task.locked(now) or task.locked_until == task.protected_until
        }

    def tolerates(self, addresses: set[str]) -> bool:
        """Return whether a quorum remains if these nodes fail too. Faults are injected only in that
        case, so a lost quorum is always a violation."""
        voters = self.world.cluster.voters()
        if self.world.service.desired < min(3, self.world.size):
            addresses = addresses | self.without_our_lock()
        return sum(node.up and node.address not in addresses for node in voters) >= quorum(
            len(voters)
        )

    def at_rest(self) -> bool:
        """Return whether the simulation has been idle and clean for five seconds. The delay lets
        events that are in flight arrive."""
        world = self.world
        busy = (
            world.first.status == "RUNNING"  # the usual case, and quick to see
            or world.functions.busy()
            or self._executes()
            or world.engine.running() is not None
            or world.faults_left()
        )
        now = world.hub.now
        if busy:
            self.rested, self._quiet_since = now, None
            return False
        if self.astray():
            self._quiet_since = None
            return False
        if self._quiet_since is None:
            self._quiet_since = now
        return now - self._quiet_since >= 5

    def _executes(self) -> bool:
        return any(execution.status == "RUNNING" for execution in self.world.machines.all.values())

    def astray(self) -> str:
        """Describe the first thing that still needs cleaning up, or return an empty string."""
        world = self.world
        serving = {task.address for task in world.service.primary.tasks}
        config = world.cluster.config()
        members = {world.cluster.nodes[raft_id].address for raft_id in config}
        learners = [raft_id for raft_id in config if config[raft_id] is RaftRole.LEARNER]
        if (members != serving and not self.held_up()) or learners:
            return f"the members are {sorted(members)}, the serving tasks {sorted(serving)}"
        dead = sorted(node.address for node in world.cluster.voters() if not node.up)
        if dead and not any("is not healthy" in subject for _, subject, _ in world.aws.messages):
            return f"the voters of {dead} are dead, and nobody was told"
        if len(world.service.sets) > 1 and not world.engine.gave_up():
            return "a task set is left"
        if world.aws.suspended != self._before or world.aws.tags:
            return f"scaling is suspended: {sorted(world.aws.suspended)}"
        return self._locks()

    def may_run(self, execution: Execution) -> bool:
        """Whether a handover may still be running when all else has ended."""
        return self.world.hub.now - execution.started < 3600 and self.held_up()

    def held_up(self) -> bool:
        """Return whether a dead voter can't be replaced, which is a known exception.

        This happens if a new task reuses the voter's address, and an outage hides that for the hour
        in which ECS lists the stopped task. The voter's task then seems to be running, so it keeps
        its vote and the operator is notified. Each handover to another task gives up after a while,
        and the periodic reconciler starts the next one.
        """
        world = self.world
        had_long_outage = any(
            fault.api and fault.seconds > REMEMBERED_SECONDS / 2 for fault in world.schedule
        )
        addresses = {task.address for task in world.service.tasks}
        dead = [node for node in world.cluster.voters() if not node.up]
        was_reported = any("is not healthy" in subject for _, subject, _ in world.aws.messages)
        return had_long_outage and was_reported and any(node.address in addresses for node in dead)

    def _locks(self) -> str:
        """Describe a healthy voter without a lock, or an operator's protection that was lost."""
        alive = {node.address for node in self.world.cluster.voters() if node.up}
        for task in self.world.service.tasks:
            if task.address in alive and not task.locked(self.world.hub.now):
                return f"{task.address} votes and is not locked"
        return self._overruled()

    def _overruled(self) -> str:
        """Describe an operator's task protection that was cut short, or return an empty string."""
        now = self.world.hub.now
        for task in self.world.service.tasks:
            until = task.protected_until
            if until and until > now and (task.locked_until or 0) < until - SLACK_SECONDS:
                return f"{task.address}, which a person had protected, is not any more"
        return ""

    def say(self, kind: str, said: str) -> None:
        """Record a violation, unless one of this kind is already recorded."""
        if kind not in self.wrong:
            after = self.world.hub.now - self.world.began
            self.wrong[kind] = f"{said} ({after:.1f} s after the start)"
