"""What must hold all the time, whatever goes wrong: looked at after everything that happens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.handover.lock_record import SLACK_SECONDS
from tests.crash.service import LOST, MEASURED_SECONDS
from tests.servers.memory_cluster import MemoryNode

if TYPE_CHECKING:
    from tests.crash.machines import Execution
    from tests.crash.world import World


REMEMBERED_SECONDS = 3600.0
"""For how long ECS tells of an ended task."""


class Watcher:
    """``wrong``: what should never be, each said once. ``rested``: when the last execution and the
    last deployment had ended."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.wrong: dict[str, str] = {}
        self.rested = world.hub.now
        self._before = set(world.aws.suspended)
        self._quiet_since: float | None = None
        self._seen = (-1, -1)
        self._said_yes = False

    def look(self) -> None:
        """After each thing that happened."""
        world = self.world
        seen = (world.service.version, len(world.cluster.log))
        if seen == self._seen:
            return
        self._seen = seen
        if not world.cluster.has_quorum():
            self.say("quorum", "the cluster has lost its quorum")
        if not world.service.serving() and not world.deeds.is_misled(world.hub.now):
            self.say("traffic", "the production listener leads to nobody")
        self._exposed()

    def _is_frozen(self, one: MemoryNode) -> bool:
        """Whether its task runs, and it will come back."""
        task = self.world.deeds.frozen.get(one.raft_id)
        return task is not None and task in self.world.service.tasks

    def healthy_voters(self) -> int:
        """How many voters are up."""
        return sum(one.up for one in self.world.cluster.voters())

    def fewest_voters(self) -> int:
        """The number of healthy voters that a step of ours must leave, if it had that many."""
        return min(3, self.world.size)

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """After a step of ours: how many voters were up ``before`` it, whether they were a quorum,
        and how many had ``died`` since it was sent; negative: so many came back."""
        after, least = self.healthy_voters(), self.fewest_voters()
        if step.startswith("release") and self.world.service.desired < least:
            least = 0  # a person wants too few tasks, so ECS ends the released blue voter
        if stood and not self.world.cluster.has_quorum():
            self.say("quorum", f"{step} lost the quorum")
        if overruled := self._overruled():
            self.say("overruled", f"{step}: {overruled}")
        if after + max(0, died) < min(before + min(0, died), least):
            self.say("minimum", f"{step} left {after} of {before} healthy voters")

    def _exposed(self) -> None:
        """Whether the engine may end a voter: a green one by a rollback, or a blue one once it was
        told that it may."""
        world = self.world
        running = world.engine.running()
        one = world.engine.all[running.undoes or running.id] if running else None
        if one is None or one.green is None:
            return
        said_yes = one is running and one.answers.get(f"{one.id}/AfterAllowTraffic") == "Succeeded"
        if said_yes and not self._said_yes:
            self._released({task.address for task in one.green.tasks})
        self._said_yes = said_yes
        alive = {
            node.address for node in world.cluster.voters() if node.up or self._is_frozen(node)
        }
        for task in world.service.tasks:
            doomed = not one.final if task.set is one.green else said_yes
            if doomed and task.address in alive and not task.locked(world.hub.now):
                self.say("exposed", f"{task.address} votes, and the engine may end it")

    def _released(self, green: set[str]) -> None:
        """CodeDeploy was just told that blue may end, which green outlives, and takes writes."""
        world = self.world
        voters = world.cluster.voters()
        full = world.hub.now - world.deeds.full_since > MEASURED_SECONDS
        if full and any(one.full for one in voters):
            self.say("writes", "blue may end, and the cluster takes no writes")
        lost = self._just_lost(MEASURED_SECONDS, "ecs")
        stay = sum(
            one.address in lost or (one.address in green and (one.up or self._is_frozen(one)))
            for one in voters
        )
        if stay < min(3, world.size):
            self.say("minimum", f"blue may end, which leaves {stay} healthy voters")

    def _just_lost(self, seconds: float, *needed: str) -> set[str]:
        """Addresses whose tasks nobody ended on purpose, a short while ago, or since one of
        ``needed`` is out of order: meanwhile nobody can lock another task."""
        since = min(map(self.world.calls.worked, needed)) - seconds
        return {at for when, at, why in self.world.service.ended if why == LOST and when > since}

    def has_failures(self) -> bool:
        """Whether a voter is down."""
        return not all(one.up for one in self.world.cluster.voters())

    def without_our_lock(self) -> set[str]:
        """Addresses of the tasks that a desired count which is too low ends, now or later."""
        now, tasks = self.world.hub.now, self.world.service.tasks
        return {
            t.address for t in tasks if not t.locked(now) or t.locked_until == t.protected_until
        }

    def tolerates(self, addresses: set[str]) -> bool:
        """Whether a quorum is left if the nodes at these addresses fail too. The world strikes only
        then, so no lost quorum is ever excused."""
        voters = self.world.cluster.voters()
        if self.world.service.desired < min(3, self.world.size):
            addresses = addresses | self.without_our_lock()
        return sum(one.up and one.address not in addresses for one in voters) >= quorum(len(voters))

    def at_rest(self) -> bool:
        """Whether nobody has anything to do any more: looked at again after a while, because what
        was sent may still arrive."""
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
        return any(one.status == "RUNNING" for one in self.world.machines.all.values())

    def astray(self) -> str:
        """What a deployment has left, in words."""
        world = self.world
        serve = {task.address for task in world.service.primary.tasks}
        config = world.cluster.config()
        votes = {world.cluster.nodes[one].address for one in config}
        learners = [one for one in config if config[one] is RaftRole.LEARNER]
        if (votes != serve and not self.held_up()) or learners:
            return f"the members are {sorted(votes)}, the serving tasks {sorted(serve)}"
        dead = sorted(one.address for one in world.cluster.voters() if not one.up)
        if dead and not any("is not healthy" in subject for _, subject, _ in world.aws.messages):
            return f"the voters of {dead} are dead, and nobody was told"
        if len(world.service.sets) > 1 and not world.engine.gave_up():
            return "a task set is left"
        if world.aws.suspended != self._before or world.aws.tags:
            return f"scaling is suspended: {sorted(world.aws.suspended)}"
        return self._locks()

    def may_run(self, one: Execution) -> bool:
        """Whether a handover may still be running when all else has ended."""
        return self.world.hub.now - one.started < 3600 and self.held_up()

    def held_up(self) -> bool:
        """Whether a voter is dead, its task's successor has its address, and nobody could see that
        within the hour for which ECS remembers the ended task. Then the vote stays, because its
        task seems to run, and people are told. Each try to give another task a vote ends after a
        while, and the keeper begins the next one."""
        world = self.world
        blind = any(one.api and one.seconds > REMEMBERED_SECONDS / 2 for one in world.schedule)
        addresses = {task.address for task in world.service.tasks}
        dead = [one for one in world.cluster.voters() if not one.up]
        told = any("is not healthy" in subject for _, subject, _ in world.aws.messages)
        return blind and told and any(one.address in addresses for one in dead)

    def _locks(self) -> str:
        """Every task votes by now. Each vote is locked, and so is what a person had protected."""
        alive = {one.address for one in self.world.cluster.voters() if one.up}
        for task in self.world.service.tasks:
            if task.address in alive and not task.locked(self.world.hub.now):
                return f"{task.address} votes and is not locked"
        return self._overruled()

    def _overruled(self) -> str:
        now = self.world.hub.now
        for task in self.world.service.tasks:
            until = task.protected_until
            if until and until > now and (task.locked_until or 0) < until - SLACK_SECONDS:
                return f"{task.address}, which a person had protected, is not any more"
        return ""

    def say(self, kind: str, said: str) -> None:
        """Something is wrong; only the first of a kind is kept."""
        if kind not in self.wrong:
            after = self.world.hub.now - self.world.began
            self.wrong[kind] = f"{said} ({after:.1f} s after the start)"
