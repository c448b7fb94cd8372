"""Finds the node that a fault strikes, and kills its task as a crash would."""

from __future__ import annotations

import signal

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import TaskRecord
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.handover.steps import Step
from quorumshift_rehearsal.faults.damage import lose_writes
from quorumshift_rehearsal.observer import Observer, ObserverSnapshot
from quorumshift_rehearsal.waiting import NotSeen, wait_for

DEAD_SECONDS = 20.0
ELECTION_SECONDS = 10.0
SUCCESSION_SECONDS = 60.0


class Victims:
    """Made while blue is all there is: whatever runs in another task set later is green."""

    def __init__(self, world: World, ecs: EcsEngine, observer: Observer) -> None:
        self._world = world
        self._ecs = ecs
        self._observer = observer
        self._blue = {task.task_set for task in ecs.tasks()}

    def leader(self) -> str:
        """Address of the leader, as soon as there is one. Raises :class:`NotSeen`."""
        wait_for(
            self._world, lambda: self._observe().leader is not None, "a leader", ELECTION_SECONDS
        )
        return self._observe().leader or self.leader()

    def blue_leader(self) -> str:
        """Raises :class:`NotSeen` when the leader is green by now."""
        leader = self.leader()
        if leader not in self._running(blue=True):
            raise NotSeen(
                f"the leader ({leader}) is already a green node; inject the fault earlier"
            )
        return leader

    def blue_follower(self) -> str:
        """Raises :class:`NotSeen` when no blue follower votes any more."""
        leader, blue = self.leader(), self._running(blue=True)
        found = [address for address in self.voters() if address in blue and address != leader]
        if not found:
            raise NotSeen("no blue follower is still a voter; inject the fault earlier")
        return found[0]

    def green(self, step: Step | None) -> str:
        """The node that the step concerns if it is green; else one that votes, else one that
        learns, else any that runs. Raises :class:`NotSeen` when no green task runs."""
        green = self._running(blue=False)
        if step is not None and step.address in green:
            return step.address
        members = {member.address: member.standing for member in self._observe().members}
        order = (RaftRole.VOTER, RaftRole.LEARNER, RaftRole.NON_MEMBER)
        found = sorted(
            green, key=lambda each: (order.index(members.get(each, RaftRole.NON_MEMBER)), each)
        )
        if not found:
            raise NotSeen("no green task is running yet; inject the fault later")
        return found[0]

    def follower(self) -> str:
        """A voter that answers and does not lead."""
        leader = self.leader()
        return next(address for address in self.voters() if address != leader)

    def kill(self, address: str, what: str) -> None:
        """SIGKILL, and wait until ECS and the cluster's observer both see it."""
        self._world.events.say("fault", f"killing the task at {address} ({what})", node=address)
        task = self._task_at(address)
        self._ecs.kill(task.arn, signal.SIGKILL)
        wait_for(
            self._world,
            lambda: task.pid is None and not self._answers(address),
            f"the task at {address} to stop",
            DEAD_SECONDS,
        )

    def damage_follower(self) -> str:
        """Make a blue follower's etcd lose writes, and return its address."""
        address = self.blue_follower()
        lose_writes(self._world, self._task_at(address).pid or 0, address, self.leader())
        return address

    def interrupt(self, *addresses: str) -> None:
        """AWS takes the tasks' Spot capacity back: SIGTERM now, SIGKILL two minutes later."""
        for task in [self._ecs.task_at(address) for address in addresses]:
            self._ecs.interrupt(task)

    def lose_zone(self, address: str) -> str:
        """The zone of this task: every task there ends, and none starts there. Its name."""
        zone = self._task_at(address).place.zone
        self._ecs.lose_zone(zone)
        return zone

    def kill_majority(self) -> None:
        """SIGKILL to the leader and to so many others, at once, that no quorum is left."""
        leader = self.leader()
        voters = sorted(self.voters(), key=lambda address: address != leader)
        dead = voters[: len(voters) - quorum(len(voters)) + 1]
        self._world.events.say(
            "fault", f"{', '.join(dead)} crash at the same time, and the cluster loses quorum"
        )
        for task in [self._ecs.task_at(address) for address in dead]:
            self._ecs.kill(task, signal.SIGKILL)

    def retire(self, address: str, notice: float) -> None:
        """AWS announces that the task is retired. After ``notice`` AWS's seconds ECS starts
        another, and then ends it."""
        self._ecs.retire(self._ecs.task_at(address), notice)

    def wait_for_its_successor(self) -> None:
        """Until the tasks that run are the voters, as many as before. Raises :class:`NotSeen`."""
        count = len(self._running(blue=True)) + 1

        def followed() -> bool:
            voters, tasks = set(self.voters()), self._running(blue=True)
            return voters == tasks and len(voters) == count

        wait_for(self._world, followed, "the new task to become a voter", SUCCESSION_SECONDS)

    def _task_at(self, address: str) -> TaskRecord:
        arn = self._ecs.task_at(address)
        return next(task for task in self._ecs.tasks() if task.arn == arn)

    def _running(self, *, blue: bool) -> set[str]:
        return {
            task.address
            for task in self._ecs.tasks()
            if task.pid is not None and task.wanted and (task.task_set in self._blue) is blue
        }

    def voters(self) -> list[str]:
        """The addresses of the voters that answer."""
        return [
            member.address
            for member in self._observe().members
            if member.standing is RaftRole.VOTER and member.answering
        ]

    def _answers(self, address: str) -> bool:
        return any(m.answering for m in self._observe().members if m.address == address)

    def _observe(self) -> ObserverSnapshot:
        return self._observer.snapshot()
