"""Saves snapshots, and recovers a cluster that has lost its quorum.

Recovery prefers a surviving node's data to a snapshot, which is older. It restarts the server
through a port on the running task, because a new revision's tasks would have empty disks. The
Lambda function sends the snapshot to the task, so that no task needs access to the bucket.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import Transient
from quorumshift.domain.recovery.quorum_recovery import (
    Recovered,
    RecoveryDecision,
    RecoveryPlan,
    plan_recovery,
    plan_restore,
)
from quorumshift.ports.raft import MemberRestart, SnapshotSource, SnapshotStore
from quorumshift.ports.system import Clock
from quorumshift.usecases.bootstrap import Bootstrapper
from quorumshift.usecases.observer import PAUSE, Observer, retry_until
from quorumshift.usecases.reconciling import Reconciler

_AFTER_RESTORE_SECONDS = 30.0
"""Seconds reserved after a restore, to check that the member leads and have the others join."""


@dataclass(frozen=True, slots=True)
class QuorumRecovery:
    """Plans and carries out the recovery of a lost quorum.

    ``restart``: restarts a member as a single-node cluster, or is ``None`` if the service can't.
    ``snapshots``: ``None`` if the service saves no snapshots.
    ``bootstrapper``: ``None`` if the service bootstraps itself.
    """

    observer: Observer
    restart: MemberRestart | None
    snapshots: SnapshotStore | None
    reconciler: Reconciler
    clock: Clock
    policy: Policy
    bootstrapper: Bootstrapper | None = None
    snapshot_location: str = ""
    """The location of the snapshot to restore. If it's empty, the newest snapshot is used."""

    def plan(self) -> RecoveryPlan:
        """Plan how to recover the quorum, without changing anything. Raises ``Transient``.

        ECS keeps replacing tasks that cannot join, and a new task is unreachable for a moment. So
        this polls until all answer, or the deadline passes.
        """
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            plan = self._plan_once()
            if not plan.starting or self.clock.now() >= deadline:
                return plan
            self.clock.sleep(PAUSE)

    def _plan_once(self) -> RecoveryPlan:
        """Observe the cluster and plan its recovery. If every voter is lost, consider bootstrapping
        anew."""
        cluster = self.observer.observe(deployment=None)
        plan = self._plan_from_data(cluster)
        if self.bootstrapper is None or not plan.all_lost:
            return plan
        snapshot = plan.snapshot or (self.snapshots and self.snapshots.newest())
        return self.bootstrapper.plan(plan, cluster, has_snapshot=bool(snapshot))

    def _plan_from_data(self, cluster: ClusterObservation) -> RecoveryPlan:
        """Plan the recovery from a surviving voter's data or, if every voter is lost, from a
        snapshot.

        The plan also says whether a snapshot of the survivor can be saved before it restarts.
        """
        if self.restart is None:
            return plan_recovery(cluster, data=None)
        running = [node.address for node in cluster.nodes if node.task or node.stopping]
        data = self.restart.have_data(running)
        plan = plan_recovery(cluster, data)
        if self.snapshots is None:
            return plan
        if not plan.all_lost:
            return replace(plan, can_be_saved=plan.decision is RecoveryDecision.RESTART)
        if self.snapshot_location:
            by_location = {saved.location: saved for saved in self.snapshots.newest_first()}
            return plan_restore(plan, cluster, data, by_location.get(self.snapshot_location))
        return plan_restore(plan, cluster, data, self.snapshots.newest())

    def recover(self, confirmation_key: str, seconds: float) -> Recovered:
        """Carry out the recovery that the operator agreed to, then have the other tasks join.

        ``confirmation_key`` identifies the agreed plan. Nothing changes unless two observations, a
        stabilisation period apart, both lead to that plan. ``seconds`` is the caller's remaining
        time, which limits a restore.

        Raises ``ChangeRefused`` if the task refuses, ``SnapshotFailed``, and ``Transient`` if the
        task doesn't respond or become the leader in time.
        """
        restore_deadline = self.clock.now() + seconds - _AFTER_RESTORE_SECONDS
        first_plan = self.plan()
        if not confirmation_key or first_plan.confirmation_key != confirmation_key:
            return Recovered(first_plan)
        self.clock.sleep(self.policy.stabilisation_seconds)
        second_plan = self.plan()
        if second_plan.confirmation_key != confirmation_key:
            return Recovered(second_plan)
        if self.bootstrapper and second_plan.decision is RecoveryDecision.BOOTSTRAP:
            self.bootstrapper.start_over(second_plan)
        elif self.restart:
            self._start_single_node_cluster(self.restart, second_plan, restore_deadline)
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        reconcile_result = retry_until(self.reconciler.reconcile, self.clock, deadline)
        return Recovered(second_plan, done=True, next=reconcile_result.reason)

    def _start_single_node_cluster(
        self, restart: MemberRestart, plan: RecoveryPlan, restore_deadline: float
    ) -> None:
        """Restart the chosen node as the only voter, from its own data or a snapshot, and wait for
        it."""
        if plan.snapshot is None:
            restart.restart_alone(plan.address, plan.raft_id)
        elif self.snapshots is not None:
            chunks = self.snapshots.read(plan.snapshot.location)
            seconds_left = restore_deadline - self.clock.now()
            restart.restore(plan.address, plan.snapshot.size, chunks, seconds_left)
        # This retries AWS errors itself: a second invocation would find a quorum and do nothing.
        self._wait_until_only_voter(plan)

    def _wait_until_only_voter(self, plan: RecoveryPlan) -> None:
        """Wait until the restarted node is the only voter. Raises ``Transient`` after the
        deadline."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            cluster = retry_until(
                lambda: self.observer.observe(deployment=None), self.clock, deadline
            )
            if _is_only_voter(cluster, plan.address):
                return
            if self.clock.now() >= deadline:
                raise Transient(
                    f"{plan.address} is restarting as a single-node cluster but has not become the "
                    "leader yet. Check the task's logs, then run `quorumshift recover` again"
                )
            self.clock.sleep(PAUSE)


def _is_only_voter(cluster: ClusterObservation, address: str) -> bool:
    """Return whether the confirmed member list has ``address`` as its only voter."""
    confirmed = cluster.membership is MemberListSource.CONFIRMED
    return confirmed and [node.address for node in cluster.voters] == [address]


@dataclass(frozen=True, slots=True)
class SnapshotSaver:
    """Saves snapshots of the Raft cluster's data."""

    observer: Observer
    source: SnapshotSource
    store: SnapshotStore
    policy: Policy

    def save(self, name: str, seconds: float, address: str = "") -> tuple[str, int]:
        """Save a snapshot within ``seconds``, and return its location and its size in bytes.

        The snapshot comes from the voter at ``address`` or, by default, from the leader, which has
        the latest data. Nothing is saved if this raises ``SnapshotFailed`` or ``Transient``.
        """
        cluster = self.observer.observe(deployment=None)
        if address:
            voter = next((node for node in cluster.voters if node.address == address), None)
            problem = f"{address} is not a voter in the Raft cluster"
        else:
            voter = evaluate_health(cluster, self.policy).leader
            problem = "the Raft cluster has no leader"
        if voter is None:
            raise Transient(f"no snapshot was saved, because {problem}")
        return self.store.save(name, self.source.snapshot(voter.address, seconds))
