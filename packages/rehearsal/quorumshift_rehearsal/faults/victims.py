"""Chooses the nodes that a fault targets, and kills, interrupts or damages their tasks."""

import signal

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import TaskRecord
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.handover.steps import Step
from quorumshift_rehearsal.faults.damage import lose_writes
from quorumshift_rehearsal.observer import Observer, ObserverSnapshot
from quorumshift_rehearsal.waiting import NotSeen, wait_for

TASK_STOP_SECONDS = 20.0
ELECTION_SECONDS = 10.0
REPLACEMENT_SECONDS = 60.0


class Victims:
    """Finds and disrupts nodes, which it identifies by IP address.

    Create it while only blue tasks exist, because it treats any later task set as green.
    """

    def __init__(self, world: World, ecs: EcsEngine, observer: Observer) -> None:
        self._world = world
        self._ecs = ecs
        self._observer = observer
        self._blue_task_sets = {task.task_set for task in ecs.tasks()}

    def leader(self) -> str:
        """Wait for a leader, and return its address. Raises :class:`NotSeen` on a timeout."""
        wait_for(
            self._world, lambda: self._observe().leader is not None, "a leader", ELECTION_SECONDS
        )
        return self._observe().leader or self.leader()

    def blue_leader(self) -> str:
        """Return the leader's address. Raises :class:`NotSeen` if the leader is already green."""
        leader = self.leader()
        if leader not in self._running_addresses(blue=True):
            raise NotSeen(
                f"the leader ({leader}) is already a green node; inject the fault earlier"
            )
        return leader

    def blue_follower(self) -> str:
        """Return the address of a blue voter other than the leader, or raise :class:`NotSeen`."""
        leader, blue = self.leader(), self._running_addresses(blue=True)
        followers = [address for address in self.voters() if address in blue and address != leader]
        if not followers:
            raise NotSeen("no blue follower is still a voter; inject the fault earlier")
        return followers[0]

    def green(self, step: Step | None) -> str:
        """Return a green node's address, preferring the step's own node, then a voter, then a
        learner.

        Raises :class:`NotSeen` if no green task is running.
        """
        green = self._running_addresses(blue=False)
        if step is not None and step.address in green:
            return step.address
        roles = {member.address: member.standing for member in self._observe().members}
        order = (RaftRole.VOTER, RaftRole.LEARNER, RaftRole.NON_MEMBER)
        candidates = sorted(
            green,
            key=lambda address: (order.index(roles.get(address, RaftRole.NON_MEMBER)), address),
        )
        if not candidates:
            raise NotSeen("no green task is running yet; inject the fault later")
        return candidates[0]

    def follower(self) -> str:
        """Return the address of a responsive voter other than the leader."""
        leader = self.leader()
        return next(address for address in self.voters() if address != leader)

    def kill(self, address: str, description: str) -> None:
        """Send SIGKILL to a task, and wait until both ECS and the observer see that it's down."""
        self._world.events.say(
            "fault", f"killing the task at {address} ({description})", node=address
        )
        task = self._task_at(address)
        self._ecs.kill(task.arn, signal.SIGKILL)
        wait_for(
            self._world,
            lambda: task.pid is None and not self._is_responsive(address),
            f"the task at {address} to stop",
            TASK_STOP_SECONDS,
        )

    def damage_follower(self) -> str:
        """Make a blue follower's etcd lose writes, and return its address."""
        address = self.blue_follower()
        lose_writes(self._world, self._task_at(address).pid or 0, address, self.leader())
        return address

    def interrupt(self, *addresses: str) -> None:
        """Simulate a Spot interruption of these tasks: SIGTERM now, and SIGKILL two minutes
        later."""
        for task in [self._ecs.task_at(address) for address in addresses]:
            self._ecs.interrupt(task)

    def lose_zone(self, address: str) -> str:
        """Fail this task's Availability Zone, so that no task can run there. Return the zone's
        name."""
        zone = self._task_at(address).place.zone
        self._ecs.lose_zone(zone)
        return zone

    def kill_majority(self) -> None:
        """Kill the leader and just enough other voters, all at once, to lose the quorum."""
        leader = self.leader()
        voters = sorted(self.voters(), key=lambda address: address != leader)
        targets = voters[: len(voters) - quorum(len(voters)) + 1]
        self._world.events.say(
            "fault", f"{', '.join(targets)} crash at the same time, and the cluster loses quorum"
        )
        for task in [self._ecs.task_at(address) for address in targets]:
            self._ecs.kill(task, signal.SIGKILL)

    def retire(self, address: str, notice: float) -> None:
        """Announce a task's retirement. After ``notice`` simulated seconds, ECS starts a
        replacement and then stops the task."""
        self._ecs.retire(self._ecs.task_at(address), notice)

    def wait_for_its_successor(self) -> None:
        """Wait until the blue task that was just killed is replaced, and every blue task is a
        voter.

        Raises :class:`NotSeen` on a timeout.
        """
        original_count = len(self._running_addresses(blue=True)) + 1

        def is_replaced() -> bool:
            voters, tasks = set(self.voters()), self._running_addresses(blue=True)
            return voters == tasks and len(voters) == original_count

        wait_for(self._world, is_replaced, "the new task to become a voter", REPLACEMENT_SECONDS)

    def _task_at(self, address: str) -> TaskRecord:
        arn = self._ecs.task_at(address)
        return next(task for task in self._ecs.tasks() if task.arn == arn)

    def _running_addresses(self, *, blue: bool) -> set[str]:
        """Return the addresses of the blue or green tasks that are running and not being
        stopped."""
        return {
            task.address
            for task in self._ecs.tasks()
            if task.pid is not None
            and task.wanted
            and (task.task_set in self._blue_task_sets) is blue
        }

    def voters(self) -> list[str]:
        """Return the addresses of the responsive voters."""
        return [
            member.address
            for member in self._observe().members
            if member.standing is RaftRole.VOTER and member.answering
        ]

    def _is_responsive(self, address: str) -> bool:
        return any(m.answering for m in self._observe().members if m.address == address)

    def _observe(self) -> ObserverSnapshot:
        return self._observer.snapshot()
