"""Bootstraps a service's Raft cluster once (``domain/reconciler/bootstrap.py`` has the rules).

The *record* is a stored, versioned item that lists the tasks chosen to start the cluster.

Its *version* counts the writes. A write is silently ignored unless it has the next version.
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import build_no_cluster_notice
from quorumshift.domain.reconciler.bootstrap import (
    BootstrapRecord,
    BootstrapState,
    BootstrapStep,
    Statuses,
    build_scaled_to_zero_record,
    decide_bootstrap_step,
    has_no_data,
    name_bootstrap_nodes,
    plan_bootstrap,
)
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan, plan_recovery
from quorumshift.logs import logger
from quorumshift.ports.raft import BootstrapStore, BootstrapTasks
from quorumshift.ports.system import Clock, Notifier, SentMessages
from quorumshift.usecases.cluster.observer import PAUSE, Observer

_TIME_LIMIT_SECONDS = 60.0
"""How long one run waits for tasks to respond. The policy's deadline isn't used, because it may
exceed the periodic reconciler's Lambda timeout."""
_MAX_PAUSE_SECONDS = 5.0
_ANOTHER_WAITS = "Another invocation is waiting for the tasks to respond."
_SEND_WINDOW_SECONDS = 300
"""If several invocations find the same problem in this window, only one tries to send the alert."""


@dataclass(slots=True)
class WaitClaim:
    """One invocation's claim to be the one that waits for the tasks.

    Every task event invokes ``Reconcile``. If all of those invocations waited, they could use up a
    new account's ten concurrent executions, and ECS rolls a deployment back if a hook is throttled.
    So only the first one to see a set of tasks in each minute waits, for as long as the last one in
    that minute would have.
    """

    sent: SentMessages
    until: float = 0.0
    """When the wait ends, in epoch seconds, or 0 if the claim isn't held."""

    def acquire(self, cluster: ClusterObservation) -> bool:
        """Return whether this invocation may wait. Once it may, it keeps that right."""
        tasks = " ".join(sorted(node.task for node in cluster.nodes if node.task))
        digest = hashlib.sha256(tasks.encode()).hexdigest()[:16]
        minute = cluster.at // _TIME_LIMIT_SECONDS
        if not self.until and self._claim(f"bootstrap-wait-{digest}-{minute:.0f}"):
            self.until = (minute + 2) * _TIME_LIMIT_SECONDS
        return bool(self.until)

    def _claim(self, key: str) -> bool:
        try:
            return self.sent.claim(key)
        except Exception as error:  # noqa: BLE001 # the bootstrap must not depend on this
            logger.warning("Waiting for the tasks without a claim: %s", error)
            return True


@dataclass(frozen=True, slots=True)
class Bootstrapper:
    """Chooses the first members, and sends them the record. All methods raise ``Transient``."""

    service: Sender
    observer: Observer
    store: BootstrapStore
    tasks: BootstrapTasks
    notifier: Notifier
    sent: SentMessages
    clock: Clock
    on_change: Callable[[BootstrapRecord], None] | None = None
    """Called with each record that this bootstrapper stores."""
    wait_claim: WaitClaim | None = None
    """If this is set and another invocation holds the claim, the steps are tried only once."""

    def ensure_bootstrapped(self) -> str:
        """Bootstrap the cluster unless that was already done, which takes only one read to check.

        Returns the reason why there's no cluster yet, or an empty string if it has been
        bootstrapped.
        """
        try:
            record = self.store.read()
            running = record is not None and record.state is BootstrapState.RUNNING
            return "" if running else self._bootstrap_and_alert(record)
        except Transient as error:
            if not self.observer.observe(deployment=None).voters:
                raise
            logger.warning("Skipping the bootstrap, because the cluster already exists: %s", error)
            return ""

    def reset_record(self) -> None:
        """Reset the bootstrap record, so that the next tasks start a new, empty cluster.

        Call this only when the service has no tasks left.
        """
        if record := build_scaled_to_zero_record(self.store.read(), self.clock.now()):
            self.store.write(record)
            if self.on_change:
                self.on_change(record)

    def report_loss(self, cluster: ClusterObservation) -> str:
        """If every member is lost, notify the operator and return the reason. Otherwise, return an
        empty string."""
        return "" if cluster.voters else self._bootstrap_and_alert(self.store.read())

    def finds_no_data(self, cluster: ClusterObservation) -> bool:
        """Ask the tasks whether all of them are empty. This changes nothing."""
        return has_no_data(cluster, self._read_statuses(cluster))

    def plan(
        self, recovery_plan: RecoveryPlan, cluster: ClusterObservation, *, has_snapshot: bool
    ) -> RecoveryPlan:
        """Return the plan that ``quorumshift recover`` offers when no voter responds.

        It amends ``recovery_plan``, which doesn't consider bootstrapping a new, empty cluster.
        """
        statuses = self._read_statuses(cluster)
        return plan_bootstrap(
            recovery_plan, self.store.read(), cluster, statuses, has_snapshot=has_snapshot
        )

    def start_over(self, agreed_plan: RecoveryPlan) -> None:
        """Bootstrap the new, empty cluster that the operator has agreed to.

        If several calls do this at once, one writes the record and all of them send it. Raises
        ``ChangeRefused`` if the cluster has changed so that the plan no longer applies.
        """
        record = self.store.read()
        # ``record_version`` is the version that the plan writes, so nobody has written it yet.
        if record is None or record.version < agreed_plan.record_version:
            cluster = self.observer.observe(deployment=None)
            statuses = self._read_statuses(cluster)
            current_plan = plan_bootstrap(
                plan_recovery(cluster, data=None), record, cluster, statuses, has_snapshot=False
            )
            if current_plan.confirmation_key != agreed_plan.confirmation_key:
                raise ChangeRefused(f"No new cluster was bootstrapped. {current_plan.reason}")
            record = self._store_record(
                name_bootstrap_nodes(agreed_plan.record_version, cluster, statuses)
            )
        step, _ = self._perform_steps(record)
        if step.reason or not self.observer.observe(deployment=None).voters:
            raise Transient(step.reason or "the new cluster did not respond; check the task logs")

    def _read_statuses(self, cluster: ClusterObservation) -> Statuses:
        """Ask every running or stopping task for its bootstrap status."""
        return self.tasks.statuses(
            [node.address for node in cluster.nodes if node.task or node.stopping]
        )

    def _perform_steps(self, record: BootstrapRecord | None) -> tuple[BootstrapStep, int]:
        """Perform bootstrap steps until there's nothing left to wait for or the time is up.

        A step either stores a new record or sends the stored one to tasks. Returns the last step
        and the record's version.
        """
        deadline = self.clock.now() + _TIME_LIMIT_SECONDS
        pause = PAUSE
        while True:
            cluster = self.observer.observe(deployment=None)
            step = decide_bootstrap_step(record, cluster, self._read_statuses(cluster))
            if step.write is not None:
                record = self._store_record(step.write)
                pause = PAUSE
                continue
            if record is not None and step.send_to:
                refusals = self.tasks.send(record, step.send_to)
                # ``poll``: observing again may help. ``reason``: why there's no cluster yet.
                if step.poll and step.reason:
                    step = replace(step, reason=" ".join((step.reason, *refusals)))
            if step.poll and self.wait_claim:
                if not self.wait_claim.acquire(cluster):
                    step = replace(step, poll=False, reason=step.reason or _ANOTHER_WAITS)
                deadline = max(deadline, self.wait_claim.until)
            if not step.poll or self.clock.now() >= deadline:
                return step, record.version if record else 0
            self.clock.sleep(pause)
            pause = min(pause * 1.5, _MAX_PAUSE_SECONDS)
            record = self.store.read()

    def _store_record(self, record: BootstrapRecord) -> BootstrapRecord:
        """Try to store the record, and return the stored one, which a concurrent call may have
        written."""
        self.store.write(record)
        stored = self.store.read()
        if stored is None or stored.version < record.version:
            raise Transient(f"version {record.version} of the bootstrap record was not stored")
        if self.on_change and stored == record:
            self.on_change(record)
        return stored

    def _bootstrap_and_alert(self, record: BootstrapRecord | None) -> str:
        """Continue the bootstrap, send any alert, and return why it's incomplete (empty if it's
        complete)."""
        step, version = self._perform_steps(record)
        if step.alert:
            self._send_alert(step, version)
        return step.reason

    def _send_alert(self, step: BootstrapStep, version: int) -> None:
        """Send the step's alert at most once a day. If sending fails, a later run tries again.

        ``sent.claim`` records a key, and succeeds only for the first caller. The short-lived key
        picks one sender among concurrent runs, and the daily key records that the alert was sent.
        """
        now = self.clock.now()
        cause = f"bootstrap-{version}-{step.alert.replace(' ', '-')}"
        daily_key = f"{cause}-{now // SAME_PROBLEM_SECONDS:.0f}"
        short_lived_key = f"{daily_key}-{now // _SEND_WINDOW_SECONDS:.0f}"
        if not self.sent.was_sent(daily_key) and self.sent.claim(short_lived_key):
            notice = build_no_cluster_notice(self.service, step.alert, step.reason)
            self.notifier.notify(notice)
            self.sent.claim(daily_key)
