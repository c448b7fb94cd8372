"""What must hold all the time, whatever goes wrong: looked at after everything that happens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import Standing, quorum
from quorumshift.domain.handover.lock_record import SLACK_SECONDS
from tests.adapters.raft.memory_cluster import MemoryNode
from tests.crash.service import LOST, MEASURED_SECONDS

if TYPE_CHECKING:
    from tests.crash.world import World


REMEMBERED_SECONDS = 3600.0
"""For how long ECS tells of an ended task."""
REPAIRED_SECONDS = 60.0
"""After a task was lost (Spot), until the locks hold against an end as well. Before, both at once
are two things: locks hold against ends, and the tolerance against one crash."""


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
        if not world.cluster.has_quorum() and not self._two_at_once():
            self.say("quorum", "the cluster has lost its quorum")
        if not world.service.serving() and not world.deeds.is_misled(world.hub.now):
            self.say("traffic", "the production listener leads to nobody")
        self._exposed()

    def _two_at_once(self) -> bool:
        """Whether the quorum would stand if nobody were frozen: locks hold against ends, and the
        tolerance against one crash; neither holds against both at once. A step of ours that does
        this is found by :meth:`stepped`."""
        voters = self.world.cluster.voters()
        return sum(one.up or self._is_frozen(one) for one in voters) >= quorum(len(voters))

    def _is_frozen(self, one: MemoryNode) -> bool:
        """Whether its task runs, and it will come back."""
        task = self.world.deeds.frozen.get(one.raft_id)
        return task is not None and task in self.world.service.tasks

    def healthy_voters(self) -> int:
        """How many voters are up."""
        return sum(one.up for one in self.world.cluster.voters())

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """After a step of ours: how many voters were up ``before`` it, whether they were a quorum,
        and how many had ``died`` since it was sent."""
        after, least = self.healthy_voters(), min(3, self.world.size)
        if stood and not self.world.cluster.has_quorum():
            self.say("quorum", f"{step} lost the quorum")
        if overruled := self._overruled():
            self.say("overruled", f"{step}: {overruled}")
        if after + died < min(before, least):
            self.say("minimum", f"{step} left {after} of {before} healthy voters")

    def _exposed(self) -> None:
        """Whether the engine, which may end one colour now, would end a quorum with it. What was
        lost just now counts as there: nobody can have locked another in its place yet."""
        world = self.world
        running = world.engine.running()
        if running is None or running.undoes or running.green is None:
            return
        green, now = running.green, world.hub.now
        said_yes = running.answers.get(f"{running.id}/AfterAllowTraffic") == "Succeeded"
        doomed = {
            task.address
            for task in world.service.tasks
            if (task.set is not green if said_yes else task.set is green) and not task.locked(now)
        }
        voters = world.cluster.voters()
        if said_yes and not self._said_yes:
            self._released({task.address for task in green.tasks})
        self._said_yes = said_yes
        if any(map(self._is_frozen, voters)):
            return  # see _two_at_once
        lost = self._just_lost(REPAIRED_SECONDS, "ecs", "lambda", "codedeploy")
        left = sum((one.up and one.address not in doomed) or one.address in lost for one in voters)
        up = sum(one.up for one in voters)
        if left < quorum(len(voters)) <= up:
            colour = "blue" if said_yes else "green"
            self.say("exposed", f"the end of what is unlocked of {colour} ends the quorum")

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

    def bears_a_loss(self) -> bool:
        """Whether the cluster stands if one voter more is lost, whichever, and elects a leader."""
        voters = self.world.cluster.voters()
        up = sum(one.up for one in voters)
        return up - 1 >= quorum(len(voters)) and up == len(voters) and len(voters) >= 3

    def is_ending_a_voter(self) -> bool:
        """Whether a rollback has begun, and is about to end a voter that has no lock. That spends
        the tolerance: locks hold against ends, and not against a loss in the same seconds."""
        running, loose = self.world.engine.running(), self._loose()
        begun = running is not None and bool(running.stopped or running.undoes)
        return begun and any(one.address in loose for one in self.world.cluster.voters())

    def lacks_a_lock(self) -> bool:
        """Whether a rollback would end the quorum because a task was lost, and nobody could lock
        another one yet. Our own stops wait then. One in AWS's console does not."""
        voters, loose = self.world.cluster.voters(), self._loose()
        lost = self._just_lost(MEASURED_SECONDS, "ecs", "lambda", "codedeploy")
        left = sum(one.up and one.address not in loose for one in voters)
        return left < quorum(len(voters)) <= left + sum(one.address in lost for one in voters)

    def _loose(self) -> set[str]:
        """Addresses of the tasks that a rollback ends at once."""
        engine, now = self.world.engine, self.world.hub.now
        running = engine.running()
        green = engine.all[running.undoes or running.id].green if running else None
        return {task.address for task in green.tasks if not task.locked(now)} if green else set()

    def at_rest(self) -> bool:
        """Whether nobody has anything to do any more: looked at again after a while, because what
        was sent may still arrive."""
        world = self.world
        busy = (
            world.first.status == "RUNNING"  # the usual case, and quick to see
            or world.functions.busy()
            or any(one.status == "RUNNING" for one in world.machines.all.values())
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

    def astray(self) -> str:
        """What a deployment has left, in words."""
        world = self.world
        serve = {task.address for task in world.service.primary.tasks}
        config = world.cluster.config()
        votes = {world.cluster.nodes[one].address for one in config}
        learners = [one for one in config if config[one] is Standing.LEARNER]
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
