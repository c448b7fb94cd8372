"""Bootstraps a service's Raft cluster once (``domain/recovery/bootstrap.py`` has the rules)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import no_cluster
from quorumshift.domain.recovery.bootstrap import (
    BootstrapRecord,
    BootstrapState,
    BootstrapStep,
    Statuses,
    decide,
    emptied,
    name_nodes,
    plan_bootstrap,
)
from quorumshift.domain.recovery.lone_restart import RecoveryPlan, plan_recovery
from quorumshift.logs import logger
from quorumshift.ports.raft import BootstrapStore, BootstrapTasks
from quorumshift.ports.system import Clock, Notifier, SentMessages
from quorumshift.usecases.observer import PAUSE, Observer

_POLL_SECONDS = 60.0
"""How long one run waits for tasks to answer. Not the policy's deadline, which may be longer than
``Keep`` may run."""
_LONGEST_PAUSE = 5.0
_SENDING_SECONDS = 300
"""Of the functions that find the same problem within this time, one tries to send the message."""


@dataclass(frozen=True, slots=True)
class Bootstrapper:
    """Names the bootstrap nodes, and sends them the record. All methods raise ``Transient``."""

    service: Sender
    observer: Observer
    store: BootstrapStore
    tasks: BootstrapTasks
    notifier: Notifier
    sent: SentMessages
    clock: Clock
    on_change: Callable[[BootstrapRecord], None] | None = None
    """Gets each record that this call has stored."""

    def ensure(self) -> str:
        """Bootstrap the cluster if that is still to do. Afterwards this costs one read.

        Returns why there is no cluster to reconcile; empty: there is one, or there has been.
        """
        try:
            record = self.store.read()
            running = record is not None and record.state is BootstrapState.RUNNING
            return "" if running else self._run(record)
        except Transient as error:
            if not self.observer.observe(None).voters:
                raise
            logger.warning("Skipping the bootstrap, because the cluster already exists: %s", error)
            return ""

    def forget(self) -> None:
        """Let the next tasks start a new, empty cluster. Only while no task is left."""
        if record := emptied(self.store.read(), self.clock.now()):
            self.store.write(record)
            if self.on_change:
                self.on_change(record)

    def report_loss(self, seen: ClusterObservation) -> str:
        """If all members are lost, notify the operator and return the reason; else empty."""
        return "" if seen.voters else self._run(self.store.read())

    def plan(
        self, found: RecoveryPlan, seen: ClusterObservation, *, has_snapshot: bool
    ) -> RecoveryPlan:
        """Plan what ``quorumshift recover`` offers if no voter answers. Changes nothing."""
        tasks = self._statuses(seen)
        return plan_bootstrap(found, self.store.read(), seen, tasks, has_snapshot=has_snapshot)

    def start_over(self, agreed: RecoveryPlan) -> None:
        """Bootstrap the new, empty cluster that the operator has agreed to. If several calls do
        that at once, one writes the record, and all of them send it.

        Raises ``ChangeRefused`` if the plan does not hold any more.
        """
        record = self.store.read()
        if record is None or record.version < agreed.record_version:
            seen = self.observer.observe(None)
            tasks = self._statuses(seen)
            now = plan_bootstrap(plan_recovery(seen, None), record, seen, tasks, has_snapshot=False)
            if now.way != agreed.way:
                raise ChangeRefused(f"No new cluster was bootstrapped. {now.reason}")
            record = self._write(name_nodes(agreed.record_version, seen, tasks))
        step, _ = self._advance(record)
        if step.reason or not self.observer.observe(None).voters:
            raise Transient(step.reason or "the new cluster did not respond; check the task logs")

    def _statuses(self, seen: ClusterObservation) -> Statuses:
        return self.tasks.statuses([one.address for one in seen.nodes if one.task or one.stopping])

    def _advance(self, record: BootstrapRecord | None) -> tuple[BootstrapStep, int]:
        """Take steps from the stored ``record`` until nothing more is to be expected, or the
        time is up. Returns the last step, and the record's version."""
        deadline, pause = self.clock.now() + _POLL_SECONDS, PAUSE
        while True:
            seen = self.observer.observe(None)
            step = decide(record, seen, self._statuses(seen))
            if step.write is not None:
                record, pause = self._write(step.write), PAUSE
                continue
            if record is not None and step.send_to:
                refusals = self.tasks.send(record, step.send_to)
                if step.poll and step.reason:
                    step = replace(step, reason=" ".join((step.reason, *refusals)))
            if not step.poll or self.clock.now() >= deadline:
                return step, record.version if record else 0
            self.clock.sleep(pause)
            pause = min(pause * 1.5, _LONGEST_PAUSE)
            record = self.store.read()

    def _write(self, record: BootstrapRecord) -> BootstrapRecord:
        """Try to store the record. Returns the stored one, which may be another function's."""
        self.store.write(record)
        stored = self.store.read()
        if stored is None or stored.version < record.version:
            raise Transient(f"version {record.version} of the bootstrap record was not stored")
        if self.on_change and stored == record:
            self.on_change(record)
        return stored

    def _run(self, record: BootstrapRecord | None) -> str:
        step, version = self._advance(record)
        if step.alert:
            self._notify(step, version)
        return step.reason

    def _notify(self, step: BootstrapStep, version: int) -> None:
        """Notify the operator, at most once a day. A later run resends a message that failed."""
        now, cause = self.clock.now(), f"bootstrap-{version}-{step.alert.replace(' ', '-')}"
        today = f"{cause}-{now // SAME_PROBLEM_SECONDS:.0f}"
        if not self.sent.was_sent(today) and self.sent.claim(
            f"{today}-{now // _SENDING_SECONDS:.0f}"
        ):
            notice = no_cluster(self.service, step.alert, step.reason)
            self.notifier.notify(notice)
            self.sent.claim(today)
