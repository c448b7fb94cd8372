"""Saves snapshots, and recovers a cluster that has lost its quorum.

Recovery prefers a survivor to a snapshot, which is older. It uses a port on the task, because a new
revision means empty disks. The function sends the snapshot, so that no task needs access to the
bucket.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import health_of
from quorumshift.domain.cluster.observation import ClusterObservation, Membership
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import Transient
from quorumshift.domain.recovery.lone_restart import (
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

_TO_FINISH = 30.0
"""Seconds reserved after a restore, to check that the member leads and have the others join."""


@dataclass(frozen=True, slots=True)
class QuorumRecovery:
    """Plans and carries out the recovery of a lost quorum.

    ``restart``: ``None`` if the service does not offer it. ``snapshots``: ``None`` if none are
    saved. ``bootstrapper``: ``None`` if the service bootstraps itself.
    """

    observer: Observer
    restart: MemberRestart | None
    snapshots: SnapshotStore | None
    reconciler: Reconciler
    clock: Clock
    policy: Policy
    bootstrapper: Bootstrapper | None = None
    chosen: str = ""
    """The location of the snapshot to restore; empty: the newest."""

    def plan(self) -> RecoveryPlan:
        """Observe and plan, without a change. Raises ``Transient`` if AWS does not answer.

        ECS keeps replacing tasks that cannot join, and a new task is unreachable for a moment. So
        this polls until all answer, or the deadline passes.
        """
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            found = self._plan_once()
            if not found.starting or self.clock.now() >= deadline:
                return found
            self.clock.sleep(PAUSE)

    def _plan_once(self) -> RecoveryPlan:
        seen = self.observer.observe(None)
        found = self._plan_from_data(seen)
        if self.bootstrapper is None or not found.all_lost:
            return found
        saved = found.snapshot or (self.snapshots and self.snapshots.newest())
        return self.bootstrapper.plan(found, seen, has_snapshot=bool(saved))

    def _plan_from_data(self, seen: ClusterObservation) -> RecoveryPlan:
        """Plan the recovery from a voter's data or from a snapshot."""
        if self.restart is None:
            return plan_recovery(seen, None)
        running = [node.address for node in seen.nodes if node.task or node.stopping]
        data = self.restart.have_data(running)
        found = plan_recovery(seen, data)
        if self.snapshots is None:
            return found
        if not found.all_lost:
            return replace(found, can_be_saved=found.decision is RecoveryDecision.RESTART)
        if self.chosen:
            by_location = {saved.location: saved for saved in self.snapshots.newest_first()}
            return plan_restore(found, seen, data, by_location.get(self.chosen))
        return plan_restore(found, seen, data, self.snapshots.newest())

    def recover(self, way: str, seconds: float) -> Recovered:
        """Recover by ``way``, if two observations, a stabilisation time apart, both lead to it.
        Then have the other tasks join.

        ``way``: see ``RecoveryPlan.way``. ``seconds``: how long the caller may still run; a restore
        gets what is left of them.

        Raises ``ChangeRefused`` if the task refuses, ``SnapshotFailed``, and ``Transient`` if the
        task does not answer, or does not lead in time.
        """
        restored_by = self.clock.now() + seconds - _TO_FINISH
        first = self.plan()
        if not way or first.way != way:
            return Recovered(first)
        self.clock.sleep(self.policy.stabilisation_seconds)
        second = self.plan()
        if second.way != way:
            return Recovered(second)
        if self.bootstrapper and second.decision is RecoveryDecision.BOOTSTRAP:
            self.bootstrapper.start_over(second)
        elif self.restart:
            self._start_alone(self.restart, second, restored_by)
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        joining = retry_until(self.reconciler.reconcile, self.clock, deadline)
        return Recovered(second, done=True, next=joining.reason)

    def _start_alone(self, restart: MemberRestart, plan: RecoveryPlan, restored_by: float) -> None:
        if plan.snapshot is None:
            restart.restart_alone(plan.address, plan.raft_id)
        elif self.snapshots is not None:
            pieces = self.snapshots.read(plan.snapshot.location)
            left = restored_by - self.clock.now()
            restart.restore(plan.address, plan.snapshot.size, pieces, left)
        # A second call of the function would find a quorum, and do nothing. So wait for AWS here.
        self._wait_until_alone(plan)

    def _wait_until_alone(self, plan: RecoveryPlan) -> None:
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while not _is_alone(
            retry_until(lambda: self.observer.observe(None), self.clock, deadline), plan.address
        ):
            if self.clock.now() >= deadline:
                raise Transient(
                    f"{plan.address} is restarting as a single-node cluster but has not become the "
                    "leader yet. Check the task's logs, then run `quorumshift recover` again"
                )
            self.clock.sleep(PAUSE)


def _is_alone(seen: ClusterObservation, address: str) -> bool:
    confirmed = seen.membership is Membership.CONFIRMED
    return confirmed and [node.address for node in seen.voters] == [address]


@dataclass(frozen=True, slots=True)
class Snapshots:
    """Saves snapshots of the Raft cluster's data."""

    observer: Observer
    source: SnapshotSource
    store: SnapshotStore
    policy: Policy

    def save(self, name: str, seconds: float, address: str = "") -> tuple[str, int]:
        """Save a snapshot within ``seconds``: of the leader, whose data is the latest, or of the
        voter at ``address`` if nobody can lead.

        Returns its location, and its size in bytes. Raises ``SnapshotFailed`` and ``Transient``;
        then nothing is saved.
        """
        seen = self.observer.observe(None)
        if address:
            whose = next((node for node in seen.voters if node.address == address), None)
            missing = f"{address} is not a voter in the Raft cluster"
        else:
            whose, missing = health_of(seen, self.policy).leader, "the Raft cluster has no leader"
        if whose is None:
            raise Transient(f"no snapshot was saved, because {missing}")
        return self.store.save(name, self.source.snapshot(whose.address, seconds))
