"""Follows a deployment and its rollback, one look at a time."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TypeVar

from quorumshift.domain.cluster.health import assess
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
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
from quorumshift.domain.text import one_line
from quorumshift.ports.deployments import AlarmReader, Deployments, Evidence, Handovers
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.own_checks import MetricAnalyzer, OwnChecks
from quorumshift.usecases.retries import describe_owner
from quorumshift.usecases.vote_locks import VoteLocks

REASON_SECONDS = 5
"""How long to wait for the reason of a hook's no: the event of the end is quicker than the log."""


@dataclass(frozen=True, slots=True)
class PollIntervals:
    """How long the waits between two looks last."""

    poll_seconds: int
    """One of them, unless an event ends it."""
    deadline_seconds: int
    """All of them together, at most."""
    saved: int = 0
    """By how many seconds an event has shortened the last one."""

    @classmethod
    def of(cls, state: DeployState) -> PollIntervals:
        """Read the intervals from the execution's data."""
        return cls(state.timing.poll_seconds, state.timing.deadline_seconds, state.seconds_saved)

    def counted(self, before: _Look, missed: int) -> _Look:
        """``before``, with the waits since then. ``missed``: how many looks have failed so far."""
        waits = 1 + missed - before.missed
        saved = self.saved if before.early < MOST_EARLY else 0
        waited = before.waited + self.poll_seconds * waits - saved
        return replace(before, waited=waited, missed=missed, early=before.early + bool(saved))


@dataclass(frozen=True, slots=True)
class RollbackStatus:
    """One look at a rollback."""

    decision: RollbackDecision
    """What to do next."""
    reason: str
    """Why."""
    waited: int
    """How many seconds the state machine has waited."""
    undo: str | None
    """The id of the deployment that rolls back, if there is one."""
    rollout: Deployment | None
    """The deployment that is rolled back, as it was last seen."""
    cluster: ClusterObservation | None
    """The cluster, as it was last seen."""
    missed: int = 0
    """How many looks could not be made."""
    early: int = 0
    """How many came before their time, because of an event."""


_Look = TypeVar("_Look", DeploymentObservation, RollbackStatus)


@dataclass(frozen=True, slots=True)
class DeploymentMonitor:
    """Everything a look may ask; see ``ports``. ``own``: the team's own checks, unless a hook asks
    them between two steps of the traffic. ``analysing``: those that compare metrics."""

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

    def look(
        self,
        deployment: str,
        previous: DeploymentObservation | None,
        pace: PollIntervals,
        missed: int = 0,
    ) -> DeploymentObservation:
        """One observation and what follows from it. It also keeps a quorum of the votes locked.

        If AWS does not answer, the observation says so. ``missed``: how many looks could not be
        made so far.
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
        """Ask everything, in this order: dead green tasks, the deployment, the evidence.

        When a hook ends the deployment, its reason is then seen together with the end. And tasks
        that died because the deployment ended are not seen before that end.
        """
        failures = self.green.failures(deployment)
        rollout = self.deployments.describe(deployment)
        cluster = self.observer.observe(deployment)
        return replace(
            counted,
            at=self.clock.now(),
            rollout=rollout,
            alarms=self.alarms.describe(),
            failures=failures,
            checks=self._answers(rollout),
            cluster=cluster,
            verdict=assess(cluster, self.policy),
        )

    def _answers(self, rollout: Deployment) -> tuple[HookResult, ...]:
        """What the hooks have said, with the no that ended the rollout if it can be read soon."""
        checks = self.evidence.read(rollout.id)
        for _ in range(REASON_SECONDS if rollout.ended_by is EndedBy.CHECK else 0):
            if any(check.refused for check in checks):
                break
            self.clock.sleep(1)
            checks = self.evidence.read(rollout.id)
        return checks

    def _ask_own(
        self, fresh: DeploymentObservation, before: tuple[HookResult, ...]
    ) -> DeploymentObservation:
        """Ask the team's own checks if the traffic has taken a step. ``before``: what the last look
        knew, because the evidence may take a while until it can be read."""
        if self.own is None:
            return fresh
        asked = [check for check in before if check.name == BETWEEN_STEPS]
        known = answers_that_count((*fresh.checks, *asked))
        if not is_due(fresh.rollout, known):
            return replace(fresh, checks=known)
        found = self.own.ask(fresh.rollout, HookResult(BETWEEN_STEPS, True, ""))
        try:
            self.evidence.write(fresh.rollout.id, found)
        except Transient as error:  # the observation keeps it too
            print(one_line(f"the evidence was not logged: {error}"))
        if not found.passed:  # votes may have moved meanwhile, and then a stop may come too late
            fresh = self._gather(fresh.rollout.id, fresh)
        return replace(fresh, checks=answers_that_count((*fresh.checks, *asked, found)))

    def look_at_rollback(
        self, deployment: str, last: RollbackStatus | None, pace: PollIntervals, missed: int = 0
    ) -> RollbackStatus:
        """One look at the rollback. It has the votes moved back to blue if they are not there, and
        waits if AWS does not answer.

        Raises ``RollbackFailed`` or ``CannotRollBack`` if a person has to look.
        """
        before = last or RollbackStatus(RollbackDecision.WAIT, "", 0, None, None, None)
        counted = pace.counted(before, missed)
        try:
            return self._undone(deployment, counted, pace)
        except Transient as error:
            reason = f"the rollback could not be looked at: {error}"
            if counted.waited >= pace.deadline_seconds:
                raise _unfinished(deployment, reason) from error
            return replace(counted, decision=RollbackDecision.WAIT, reason=reason)

    def _undone(
        self, deployment: str, counted: RollbackStatus, pace: PollIntervals
    ) -> RollbackStatus:
        rollout, over = describe_owner(self.deployments, deployment)
        undo = self.deployments.describe(rollout.undone_by) if rollout.undone_by else None
        seen = RollbackObservation(
            waited=counted.waited,
            deadline=pace.deadline_seconds,
            rollout=rollout,
            undo=undo,
            cluster=self.observer.observe(deployment),
            hand_back=self.handovers.state(deployment),
            minimum_voters=self.policy.minimum_voters,
            superseded=over,
        )
        meaning: RollbackAssessment = assess_rollback(seen)
        if meaning.decision is RollbackDecision.REVERSE_HANDOVER:
            self.handovers.hand_back(deployment)
        if meaning.decision is RollbackDecision.FAILED:
            if rollout.unstoppable:
                raise _goes_on(deployment, seen.cluster)
            raise _unfinished(deployment, meaning.reason)
        return RollbackStatus(
            meaning.decision,
            meaning.reason,
            seen.waited,
            rollout.undone_by,
            rollout,
            seen.cluster,
            counted.missed,
            counted.early,
        )

    def _keep_locks(self, seen: DeploymentObservation) -> DeploymentObservation:
        """Keep a quorum locked before and after the handover. During it the handover does that
        itself.

        Locks are renewed three times in their life, measured by the waits that were counted.
        """
        began = seen.rollout.stage("BeforeInstall") is StageStatus.DONE
        handing_over = seen.rollout.stage(HANDOVER_STAGE) is StageStatus.RUNNING
        if not began or handing_over or seen.cluster is None:
            return seen
        third = max(1, self.policy.lock_minutes * 60 // RENEWED_TIMES)
        try:
            self.locks.step_towards_quorum(seen.cluster)
            if seen.waited - seen.renewed >= third:
                self.locks.renew(seen.cluster)
                return replace(seen, renewed=seen.waited)
        except (ChangeRefused, Transient) as error:
            # The next look tries again, and the handover does not go on without locks.
            print(one_line(f"locks not kept: {error}"))
        return seen

    def stop(self, deployment: str, last: DeploymentObservation | None) -> tuple[bool, Deployment]:
        """Stop a deployment and have it rolled back. Returns whether it was still running, and how
        it stands now: it may have succeeded, or become unstoppable, a moment before.

        Raises ``CannotRollBack`` if the ``last`` poll found it late, and it must go on.
        """
        rollout = self.deployments.describe(deployment)
        if rollout.progress is not Progress.RUNNING:
            return False, rollout
        if last and last.waited >= last.deadline and must_go_on(rollout, last.cluster):
            raise _goes_on(deployment, last.cluster)
        self.deployments.stop(deployment)
        return True, self.deployments.describe(deployment)


def _goes_on(deployment: str, seen: ClusterObservation | None) -> CannotRollBack:
    protected = protected_by_others(seen) if seen else ""
    return CannotRollBack(f"the old tasks of {deployment} cannot take the votes back{protected}")


def _unfinished(deployment: str, reason: str) -> RollbackFailed:
    return RollbackFailed(f"the rollback of {deployment} did not finish: {reason}")
