"""Polls a deployment and its rollback."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TypeVar

from quorumshift.domain.cluster.degraded import relax_for_old_nodes
from quorumshift.domain.cluster.health import assess
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.data import stored_as
from quorumshift.domain.deployment.approval import must_go_on
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.budgets import MOST_EARLY
from quorumshift.domain.deployment.checks import BETWEEN_STEPS, is_due
from quorumshift.domain.deployment.poll import DeploymentDecision, DeploymentObservation, interpret
from quorumshift.domain.deployment.progress import (
    Deployment,
    EndedBy,
    HookResult,
    Progress,
    StageStatus,
    answers_that_count,
)
from quorumshift.domain.errors import CannotRollBack, ChangeRefused, RollbackFailed, Transient
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.locks import RENEWED_TIMES, protected_by_others
from quorumshift.domain.recovery.rollback import (
    RollbackAssessment,
    RollbackDecision,
    RollbackObservation,
    assess_rollback,
)
from quorumshift.logs import logger
from quorumshift.ports.deployments import AlarmReader, Deployments, Evidence, Handovers
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.own_checks import MetricAnalyzer, OwnChecks
from quorumshift.usecases.retries import describe_owner
from quorumshift.usecases.vote_locks import VoteLocks

REASON_SECONDS = 5
"""How long to wait for a failed hook's reason: the deployment's end is visible before the log."""


@dataclass(frozen=True, slots=True)
class PollIntervals:
    """The waits between two polls."""

    poll_seconds: int
    """The length of one wait, unless an event ends it."""
    deadline_seconds: int
    """The limit for all waits together."""
    saved: int = 0
    """By how many seconds an event shortened the last wait."""

    @classmethod
    def of(cls, state: DeployState) -> PollIntervals:
        """Read the intervals from the execution's data."""
        return cls(state.timing.poll_seconds, state.timing.deadline_seconds, state.seconds_saved)

    def counted(self, before: _Look, missed: int) -> _Look:
        """Add the waits since the previous poll to ``before``. ``missed``: the failed polls so
        far."""
        waits = 1 + missed - before.missed
        saved = self.saved if before.early < MOST_EARLY else 0
        waited = before.waited + self.poll_seconds * waits - saved
        return replace(before, waited=waited, missed=missed, early=before.early + bool(saved))


@dataclass(frozen=True, slots=True)
class RollbackStatus:
    """One poll of a rollback."""

    decision: RollbackDecision
    """What to do next."""
    reason: str
    """Why, for the operator."""
    waited: int
    """How many seconds the state machine has waited."""
    undo: str | None
    """The id of the deployment that rolls back, if there is one."""
    deployment: Deployment | None = field(metadata=stored_as("rollout"))
    """The deployment that is rolled back, as it was last observed."""
    cluster: ClusterObservation | None
    """The cluster, as it was last observed."""
    missed: int = 0
    """How many polls have failed."""
    early: int = 0
    """How many polls an event has brought forward."""


_Look = TypeVar("_Look", DeploymentObservation, RollbackStatus)


@dataclass(frozen=True, slots=True)
class DeploymentMonitor:
    """Observes a deployment and its rollback. ``own``: the team's own checks, unless a hook runs
    them between two traffic steps. ``analyzer``: its metric checks. ``allows_degraded``:
    the polled deployment was requested with ``allowDegraded``."""

    observer: Observer
    locks: VoteLocks
    deployments: Deployments
    green: TaskDiscovery
    alarms: AlarmReader
    evidence: Evidence
    handovers: Handovers
    clock: Clock
    policy: Policy
    own: OwnChecks | None = None
    analyzer: MetricAnalyzer | None = None
    allows_degraded: bool = False

    def look(
        self,
        deployment: str,
        previous: DeploymentObservation | None,
        pace: PollIntervals,
        missed: int = 0,
    ) -> DeploymentObservation:
        """Observe the deployment, assess it, and keep a quorum of the votes locked.

        If AWS does not respond, the observation says so. ``missed``: the failed polls so far.
        """
        before = previous or DeploymentObservation(
            self.clock.now(), 0, pace.deadline_seconds, Deployment(deployment, Progress.RUNNING)
        )
        counted = replace(pace.counted(before, missed), unseen="")
        try:
            fresh = self._ask_own(self._gather(deployment, counted), before.checks)
            fresh = self.analyzer.look(fresh) if self.analyzer else fresh
        except Transient as error:
            fresh = replace(counted, at=self.clock.now(), unseen=str(error))
        seen = interpret(fresh, previous, self.policy)
        decision = seen.meaning.decision if seen.meaning and not seen.unseen else None
        return self._keep_locks(seen) if decision is DeploymentDecision.WAIT else seen

    def _gather(self, deployment: str, counted: DeploymentObservation) -> DeploymentObservation:
        """Read the stopped green tasks, the deployment and the evidence, in this order.

        So a hook's reason is seen together with the end that it caused, and tasks that stopped
        because of that end are not seen before it.
        """
        failures = self.green.failures(deployment)
        described = self.deployments.describe(deployment)
        cluster = self.observer.observe(deployment)
        policy = relax_for_old_nodes(cluster, self.policy) if self.allows_degraded else self.policy
        return replace(
            counted,
            at=self.clock.now(),
            deployment=described,
            alarms=self.alarms.describe(),
            failures=failures,
            checks=self._answers(described),
            cluster=cluster,
            verdict=assess(cluster, policy),
        )

    def _answers(self, deployment: Deployment) -> tuple[HookResult, ...]:
        """Read the hook results, and wait briefly for the failure that ended the deployment."""
        checks = self.evidence.read(deployment.id)
        for _ in range(REASON_SECONDS if deployment.ended_by is EndedBy.CHECK else 0):
            if any(check.refused for check in checks):
                break
            self.clock.sleep(1)
            checks = self.evidence.read(deployment.id)
        return checks

    def _ask_own(
        self, fresh: DeploymentObservation, before: tuple[HookResult, ...]
    ) -> DeploymentObservation:
        """Run the team's own checks after a traffic step. ``before``: the results at the previous
        poll, because new evidence takes a while to become readable."""
        if self.own is None:
            return fresh
        asked = [check for check in before if check.name == BETWEEN_STEPS]
        known = answers_that_count((*fresh.checks, *asked))
        if not is_due(fresh.deployment, known):
            return replace(fresh, checks=known)
        found = self.own.ask(fresh.deployment, HookResult(BETWEEN_STEPS, True, ""))
        try:
            self.evidence.write(fresh.deployment.id, found)
        except Transient as error:  # the observation keeps it too
            logger.warning("Could not write to the evidence log: %s", error)
        if not found.passed:  # votes may have moved meanwhile, and then a stop may come too late
            fresh = self._gather(fresh.deployment.id, fresh)
        return replace(fresh, checks=answers_that_count((*fresh.checks, *asked, found)))

    def look_at_rollback(
        self, deployment: str, last: RollbackStatus | None, pace: PollIntervals, missed: int = 0
    ) -> RollbackStatus:
        """Poll the rollback, and start a reverse handover if the votes are not with blue. If AWS
        does not respond, the decision is to wait.

        Raises ``RollbackFailed`` or ``CannotRollBack`` if the operator must act.
        """
        before = last or RollbackStatus(RollbackDecision.WAIT, "", 0, None, None, None)
        counted = pace.counted(before, missed)
        try:
            return self._undone(deployment, counted, pace)
        except Transient as error:
            reason = f"could not check the rollback's status: {error}"
            if counted.waited >= pace.deadline_seconds:
                raise _unfinished(deployment, reason) from error
            return replace(counted, decision=RollbackDecision.WAIT, reason=reason)

    def _undone(
        self, deployment: str, counted: RollbackStatus, pace: PollIntervals
    ) -> RollbackStatus:
        described, over = describe_owner(self.deployments, deployment)
        undo = self.deployments.describe(described.undone_by) if described.undone_by else None
        seen = RollbackObservation(
            waited=counted.waited,
            deadline=pace.deadline_seconds,
            deployment=described,
            undo=undo,
            cluster=self.observer.observe(deployment),
            reverse_handovers=self.handovers.state(deployment),
            minimum_voters=self.policy.minimum_voters,
            superseded=over,
        )
        meaning: RollbackAssessment = assess_rollback(seen)
        if meaning.decision is RollbackDecision.REVERSE_HANDOVER:
            self.handovers.hand_back(deployment)
        if meaning.decision is RollbackDecision.FAILED:
            if described.unstoppable:
                raise _goes_on(deployment, seen.cluster)
            raise _unfinished(deployment, meaning.reason)
        return RollbackStatus(
            meaning.decision,
            meaning.reason,
            seen.waited,
            described.undone_by,
            described,
            seen.cluster,
            counted.missed,
            counted.early,
        )

    def _keep_locks(self, seen: DeploymentObservation) -> DeploymentObservation:
        """Keep a quorum locked before and after the handover. During it the handover does that
        itself.

        Locks are renewed three times in their life, measured by the waits that were counted.
        """
        began = seen.deployment.stage("BeforeInstall") is StageStatus.DONE
        handing_over = seen.deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
        if not began or handing_over or seen.cluster is None:
            return seen
        third = max(1, self.policy.lock_minutes * 60 // RENEWED_TIMES)
        try:
            self.locks.step_towards_quorum(seen.cluster)
            if seen.waited - seen.renewed >= third:
                self.locks.renew(seen.cluster)
                return replace(seen, renewed=seen.waited)
        except (ChangeRefused, Transient) as error:
            # The next poll tries again, and the handover does not continue without locks.
            logger.warning("Could not set or renew the locks: %s", error)
        return seen

    def stop(self, deployment: str, last: DeploymentObservation | None) -> tuple[bool, Deployment]:
        """Stop a deployment and roll it back. Returns whether it was still running, and its state
        now: it may just have succeeded, or become unstoppable.

        Raises ``CannotRollBack`` if the ``last`` poll found it past both its deadline and its point
        of no return.
        """
        described = self.deployments.describe(deployment)
        if described.progress is not Progress.RUNNING:
            return False, described
        if last and last.waited >= last.deadline and must_go_on(described, last.cluster):
            raise _goes_on(deployment, last.cluster)
        self.deployments.stop(deployment)
        return True, self.deployments.describe(deployment)


def _goes_on(deployment: str, seen: ClusterObservation | None) -> CannotRollBack:
    protected = protected_by_others(seen) if seen else ""
    return CannotRollBack(
        f"the votes cannot be moved back to the old tasks of {deployment}{protected}"
    )


def _unfinished(deployment: str, reason: str) -> RollbackFailed:
    return RollbackFailed(f"the rollback of {deployment} did not finish: {reason}")
