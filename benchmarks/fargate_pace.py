"""Compares a guarded deployment with a bare script, simulated with two minutes for each task.

The script takes the same safe steps, with the same pause before and after each node. It sees the
simulation directly, so its calls take no time. Neither bakes the first node.
"""

import contextlib
from collections.abc import Callable
from typing import Any

from benchmarks.page import Section, format_caption, format_table
from guard_tests.crash.world import FIRST, KINDS, RollingWorld
from quorumshift.domain.errors import ChangeRefused, Transient
from tests.crash.faults import read

TASK_SECONDS = 120
MAX_RATIO = 1.1
_SHAPES = {"one service": "double", "a service for each node": "static"}
"""The simulation's name for each service layout, by its label in the table."""
_POLL_SECONDS, _TIMEOUT_SECONDS = 0.2, 3600


def _build_world(shape: str) -> Any:
    """Build a simulation in which an external tool starts the deployment, with no bake."""
    return RollingWorld(
        read(f"pace@0+{TASK_SECONDS}", KINDS), engine=f"rolling:{shape},outside,unbaked"
    )


def _time_guarded_deployment(shape: str) -> float:
    world = _build_world(shape)
    if world.run().wrong or world.first.ended.at != "Deployed":
        raise RuntimeError(f"the guarded deployment of the shape {shape} has failed")
    return float(world.first.stopped - world.began)


class _BareScript:
    """Replaces the nodes one at a time, in a simulation where no Lambda function runs."""

    def __init__(self, shape: str) -> None:
        self._world = _build_world(shape)
        self._world.is_deaf = True
        self._service = self._world.service
        self._cluster = self._world.cluster

    def seconds(self) -> float:
        """Deploy a new version, replacing the leader last, and return the simulated seconds."""
        world = self._world
        pause = world.settings.policy.stabilisation_seconds
        with world.patched():
            old_tasks = sorted(self._service.tasks, key=self._is_leader)
            world.update_all(world.register(FIRST))
            for task in old_tasks:
                self._sleep(pause)
                self._replace(task)
            self._sleep(pause)
            self._wait_until(lambda: not {*old_tasks} & {*self._service.tasks})
        return float(world.hub.now - world.began)

    def _replace(self, task: Any) -> None:
        """Replace one old task, and wait until the cluster has all its voters again.

        With managed membership, a new task becomes a voter before the old member is removed.
        """
        changes_membership = not self._service.shape.static
        if changes_membership:
            self._wait_until(self._list_spare_tasks)
            new_address = self._list_spare_tasks()[0].address
            self._apply_raft_change("admit", new_address)
            self._service.admitted(new_address)
            self._apply_raft_change("promote", self._cluster.at(new_address).raft_id)
        if self._is_leader(task):
            others = (node for node in self._cluster.voters() if node.address != task.address)
            self._apply_raft_change("transfer", next(others).raft_id)
        if changes_membership:
            self._apply_raft_change("remove", self._cluster.at(task.address).raft_id)
        task.locked_until = None
        self._service.sweep()
        self._wait_until(lambda: len({*self._world.watcher.voting()} - {task}) == self._world.size)

    def _list_spare_tasks(self) -> list[Any]:
        """List the healthy tasks of the new version that aren't members yet."""
        ready = (
            task for task in self._service.tasks if task.healthy and self._service.is_current(task)
        )
        return [task for task in ready if not self._cluster.at(task.address)]

    def _is_leader(self, task: Any) -> bool:
        return bool(self._cluster.at(task.address).raft_id == self._cluster.leader)

    def _apply_raft_change(self, operation: str, target: str) -> None:
        """Ask the leader to apply ``operation`` to an address or member ID, until it accepts."""

        def is_accepted() -> bool:
            leader = self._cluster.nodes.get(self._cluster.leader)
            with contextlib.suppress(ChangeRefused, Transient):
                getattr(self._world.raft, operation)(target, [leader.address] if leader else [])
                return True
            return False

        self._wait_until(is_accepted)

    def _wait_until(self, condition: Callable[[], object]) -> None:
        while not condition():
            if self._world.hub.now - self._world.began > _TIMEOUT_SECONDS:
                raise RuntimeError("the bare script has not ended within an hour")
            self._sleep(_POLL_SECONDS)

    def _sleep(self, seconds: float) -> None:
        """Run the simulation for this many simulated seconds."""
        hub = self._world.hub
        sleeper = hub.spawn(lambda: hub.sleep(seconds))
        hub.run(lambda: sleeper.over, _TIMEOUT_SECONDS)


def measure(command: str) -> Section:
    """Time a three-node deployment in each service layout, with the guard and with the script."""
    rows = []
    missed = []
    for name, shape in _SHAPES.items():
        guarded = _time_guarded_deployment(shape)
        bare = _BareScript(shape).seconds()
        rows.append((name, f"{guarded:.0f}", f"{bare:.0f}", f"{guarded / bare:.2f}"))
        if guarded / bare > MAX_RATIO:
            missed.append(f"{name}: {guarded / bare:.2f} times the bare script")
    head = ("shape", "guarded, s", "bare script, s", "ratio")
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}", tuple(missed))
