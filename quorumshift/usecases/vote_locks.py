"""Takes, renews and releases vote locks."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from quorumshift.domain.cluster.observation import ClusterObservation, Node, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.locks import (
    is_locked,
    lock_all_step,
    lock_step,
    locked_votes,
    our_locks,
    protected_by_others,
    quorum_lock_step,
    unneeded_locks,
    without_locks,
)
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.ports.tasks import TaskProtection
from quorumshift.usecases.observer import Observer

_MOST_STEPS = 6
"""How many steps are done to lock a quorum. A release, a lock and a renewal are three; tasks may
change meanwhile, so it may take twice as many."""


class VoteLocks:
    """Sets and releases the vote locks of one service."""

    def __init__(self, observer: Observer, protection: TaskProtection, policy: Policy) -> None:
        self._observer = observer
        self._protection = protection
        self._policy = policy

    def lock_quorum(self, deployment: str) -> ClusterObservation:
        """Lock a quorum of the voters, and return the observation after that.

        Raises ``ChangeRefused`` if ECS does not protect so many tasks, unless the policy allows
        that, and ``Transient`` if the membership is unknown.
        """
        seen = self._observer.observe(deployment)
        for _ in range(_MOST_STEPS):
            step = quorum_lock_step(seen, self._policy)
            if step is None:
                break
            self.apply(step)
            seen = self._observer.observe(deployment)
        if not seen.voters:
            raise Transient(
                f"no node returned the member list: {'; '.join(seen.unknown) or 'no response'}"
            )
        held = [node for node in seen.voters if is_locked(node, seen.at)]
        need = quorum(len(seen.voters))
        if len(held) < need and not self._policy.allow_unlocked:
            raise ChangeRefused(
                f"could lock only {len(held)} of the {need} voters needed for a quorum. ECS "
                f"protects at most {seen.desired} tasks in this "
                f"service{protected_by_others(seen)}. Run more tasks, or set raft.allow_unlocked"
            )
        return seen

    def step_towards_quorum(self, seen: ClusterObservation) -> None:
        """Do the next step towards a locked quorum, if there is one."""
        step = quorum_lock_step(seen, self._policy)
        if step is None:
            return
        self.apply(step)
        if step.kind is StepKind.LOCK:
            self._release_lost_votes(step.tasks)

    def lock_all(self, seen: ClusterObservation) -> None:
        """Lock every voter that ECS lets us lock. A quorum is locked already, so it does no harm if
        ECS refuses or does not answer."""
        if (step := lock_all_step(seen, self._policy)) is not None:
            with contextlib.suppress(ChangeRefused, Transient):
                self.apply(step)

    def renew(self, seen: ClusterObservation) -> None:
        """Renew the lock of every voter that has one."""
        tasks = [node.task for node in locked_votes(seen) if node.task]
        if tasks:
            self._protection.lock(tasks, self._policy.lock_minutes)
            self._release_lost_votes(tasks)

    def _release_lost_votes(self, tasks: Sequence[str]) -> None:
        """Release the locks that were just set on tasks that no longer vote.

        A handover may have removed a task's vote and then its lock since the observation. A
        handover that removes a vote later sees the lock and releases it itself.
        """
        seen = self._observer.observe(None)
        if seen.membership_unknown:
            return
        lost = set(tasks) - {node.task for node in seen.voters}
        nodes = [node for node in our_locks(seen) if node.task in lost]
        if nodes:
            self.release(nodes, "The task is no longer a voter.")

    def keep_needed(self, seen: ClusterObservation) -> None:
        """Between deployments, release the locks that nothing needs, also those that
        an earlier execution left behind, and lock every vote if the votes follow the tasks."""
        if unneeded := unneeded_locks(seen, self._policy):
            self.release(unneeded)
        if self._policy.reconcile:
            self.lock_all(without_locks(seen, unneeded))

    def release(self, nodes: Sequence[Node], reason: str = "The lock is no longer needed.") -> None:
        """Release our locks on these nodes."""
        self.apply(lock_step(StepKind.RELEASE, nodes, reason))

    def apply(self, step: Step) -> None:
        """Do a lock or a release. Raises ``ChangeRefused``."""
        if step.kind is StepKind.LOCK:
            self._protection.lock(step.tasks, self._policy.lock_minutes)
        else:
            self._protection.release(step.tasks)
