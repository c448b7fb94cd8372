"""Takes, renews and releases locks: the ECS task protection that keeps voters from being
stopped."""

import contextlib
from collections.abc import Sequence

from quorumshift.domain.cluster.observation import ClusterObservation, Node, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.locks import (
    build_lock_step,
    describe_external_protection,
    is_locked,
    list_locked_voters,
    list_nodes_with_our_lock,
    list_unneeded_locks,
    plan_locking_all_voters,
    plan_quorum_lock,
    simulate_lock_release,
)
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.ports.tasks import TaskProtection
from quorumshift.usecases.cluster.observer import Observer

_MAX_LOCK_STEPS = 6
"""The limit on the steps to lock a quorum. A release, a lock and a renewal make three, which is
doubled because tasks may change meanwhile."""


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
        cluster = self._observer.observe(deployment)
        for _ in range(_MAX_LOCK_STEPS):
            step = plan_quorum_lock(cluster, self._policy)
            if step is None:
                break
            self.apply(step)
            cluster = self._observer.observe(deployment)
        if not cluster.voters:
            raise Transient(
                f"no node returned the member list: {'; '.join(cluster.unknown) or 'no response'}"
            )
        locked = [node for node in cluster.voters if is_locked(node, cluster.at)]
        needed = quorum(len(cluster.voters))
        if len(locked) < needed and not self._policy.allow_unlocked:
            raise ChangeRefused(
                f"could lock only {len(locked)} of the {needed} voters needed for a quorum. ECS "
                f"protects at most {cluster.desired} tasks in this "
                f"service{describe_external_protection(cluster)}. Run more tasks, "
                "or set raft.allow_unlocked"
            )
        return cluster

    def step_towards_quorum(self, cluster: ClusterObservation) -> None:
        """Apply the next lock or release that is needed to have a quorum of the voters locked, if
        any."""
        step = plan_quorum_lock(cluster, self._policy)
        if step is None:
            return
        self.apply(step)
        if step.kind is StepKind.LOCK:
            self._unlock_former_voters(step.tasks)

    def lock_all(self, cluster: ClusterObservation) -> None:
        """Lock every voter that ECS lets us lock. A quorum is locked already, so it does no harm if
        ECS refuses or does not answer."""
        if (step := plan_locking_all_voters(cluster, self._policy)) is not None:
            with contextlib.suppress(ChangeRefused, Transient):
                self.apply(step)

    def renew(self, cluster: ClusterObservation) -> None:
        """Renew the lock of every voter that has one."""
        tasks = [node.task for node in list_locked_voters(cluster) if node.task]
        if tasks:
            self._protection.lock(tasks, self._policy.lock_minutes)
            self._unlock_former_voters(tasks)

    def _unlock_former_voters(self, tasks: Sequence[str]) -> None:
        """Release the locks that were just set on tasks that no longer vote.

        A handover may have removed a task's vote and then its lock since the observation. A
        handover that removes a vote later sees the lock and releases it itself.
        """
        cluster = self._observer.observe(deployment=None)
        if cluster.membership_unknown:
            return
        former_voters = set(tasks) - {node.task for node in cluster.voters}
        nodes = [node for node in list_nodes_with_our_lock(cluster) if node.task in former_voters]
        if nodes:
            self.release(nodes, "The task is no longer a voter.")

    def keep_only_needed_locks(self, cluster: ClusterObservation) -> None:
        """Release the locks that aren't needed between deployments, including any that an earlier
        execution left behind. If ``raft.reconcile`` is on, also lock every voter."""
        if unneeded := list_unneeded_locks(cluster, self._policy):
            self.release(unneeded)
        if self._policy.reconcile:
            self.lock_all(simulate_lock_release(cluster, unneeded))

    def release(self, nodes: Sequence[Node], reason: str = "The lock is no longer needed.") -> None:
        """Release our locks on these nodes."""
        self.apply(build_lock_step(StepKind.RELEASE, nodes, reason))

    def apply(self, step: Step) -> None:
        """Turn ECS task protection on or off for the step's tasks. Raises ``ChangeRefused``."""
        if step.kind is StepKind.LOCK:
            self._protection.lock(step.tasks, self._policy.lock_minutes)
        else:
            self._protection.release(step.tasks)
