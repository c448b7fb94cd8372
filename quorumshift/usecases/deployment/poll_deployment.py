"""Polls a deployment and its rollback."""

from dataclasses import dataclass, field, replace

from quorumshift.domain.cluster.degraded import excuse_full_database, relax_for_old_nodes
from quorumshift.domain.cluster.health import Verdict, assess_health
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import why_old_leader_refuses
from quorumshift.domain.deployment.alarm_versions import assign_versions
from quorumshift.domain.deployment.approval import is_unsafe_to_stop
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.budgets import MAX_EARLY_POLLS
from quorumshift.domain.deployment.checks import (
    AS_LEADER,
    BETWEEN_STEPS,
    CLIENTS,
    are_checks_due,
    are_leader_checks_due,
)
from quorumshift.domain.deployment.poll import (
    DeploymentDecision,
    DeploymentObservation,
    add_assessment,
    have_new_tasks_started,
)
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    EndedBy,
    HookResult,
    StageStatus,
    TargetGroups,
    select_effective_results,
)
from quorumshift.domain.deployment.rollback import (
    RollbackAssessment,
    RollbackDecision,
    RollbackObservation,
    assess_rollback,
)
from quorumshift.domain.errors import CannotRollBack, ChangeRefused, RollbackFailed, Transient
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.locks import RENEWALS_PER_LOCK, describe_external_protection
from quorumshift.domain.serialization import stored_as
from quorumshift.logs import logger
from quorumshift.ports.deployments import (
    AlarmReader,
    Deployments,
    Evidence,
    Handovers,
    TargetGroupReader,
)
from quorumshift.ports.raft import TaskChecks
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.usecases.cluster.missing_rollback import confirm_left_on_green
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.client_check import LeaderTrial, find_failing_voter
from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner, MetricAnalyzer
from quorumshift.usecases.retries import describe_with_superseded_reason

LOG_DELAY_SECONDS = 5
"""How long to wait for a failed hook's reason: the deployment's end is visible before the log."""


@dataclass(frozen=True, slots=True)
class PollIntervals:
    """The waits between two polls."""

    poll_seconds: int
    """The length of one wait, unless an event ends it."""
    deadline_seconds: int
    """The limit for all waits together."""
    seconds_saved: int = 0
    """By how many seconds an event shortened the last wait."""

    @classmethod
    def from_state(cls, state: DeployState) -> PollIntervals:
        """Read the intervals from the execution's data."""
        return cls(state.timing.poll_seconds, state.timing.deadline_seconds, state.seconds_saved)

    def add_elapsed_time[Poll: (DeploymentObservation, RollbackStatus)](
        self, previous: Poll, missed: int
    ) -> Poll:
        """Return the previous poll's result with the time since then added to ``waited``.

        ``missed`` is the total number of failed polls, each of which cost another interval. Time
        saved by waking up early is subtracted, for at most ``MAX_EARLY_POLLS`` polls.
        """
        waits = 1 + missed - previous.missed
        seconds_saved = self.seconds_saved if previous.early < MAX_EARLY_POLLS else 0
        waited = previous.waited + self.poll_seconds * waits - seconds_saved
        early_polls = previous.early + 1 if seconds_saved else previous.early
        return replace(previous, waited=waited, missed=missed, early=early_polls)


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

    @classmethod
    def waiting(cls, seconds: int = 0) -> RollbackStatus:
        """Return a ``WAIT`` status without observations, with ``seconds`` already spent waiting."""
        return cls(
            RollbackDecision.WAIT,
            reason="",
            waited=seconds,
            undo=None,
            deployment=None,
            cluster=None,
        )


@dataclass(frozen=True, slots=True)
class DeploymentMonitor:
    """Observes a deployment and its rollback.

    ``custom_checks``: runs the user's checks.
    ``has_hook_per_step``: whether a hook runs them between traffic steps, instead of the poll.
    ``leader_trial``: tests the team's own server while green leads. The checks then run too.
    ``analyzer``: evaluates the user's metric checks.
    ``task_checks``: has the new voters make a write, if their launchers can.
    ``allows_degraded``: the polled deployment was requested with ``allowDegraded``.
    """

    observer: Observer
    locks: VoteLocks
    deployments: Deployments
    green_tasks: TaskDiscovery
    alarms: AlarmReader
    target_groups: TargetGroupReader | None
    evidence: Evidence
    handovers: Handovers
    clock: Clock
    policy: Policy
    custom_checks: CustomCheckRunner | None = None
    analyzer: MetricAnalyzer | None = None
    task_checks: TaskChecks | None = None
    allows_degraded: bool = False
    has_hook_per_step: bool = False
    leader_trial: LeaderTrial | None = None

    def poll(
        self,
        deployment: str,
        previous: DeploymentObservation | None,
        intervals: PollIntervals,
        missed: int = 0,
    ) -> DeploymentObservation:
        """Observe the deployment, decide what happens next, and keep a quorum of the voters locked.

        ``missed`` is the number of failed polls so far. If AWS doesn't respond, the error is
        returned in the observation's ``aws_error`` field.
        """
        baseline = previous or DeploymentObservation(
            at=self.clock.now(),
            waited=0,
            deadline=intervals.deadline_seconds,
            deployment=Deployment(deployment, DeploymentStatus.RUNNING),
        )
        with_elapsed_time = replace(intervals.add_elapsed_time(baseline, missed), aws_error="")
        try:
            fresh = self._run_custom_checks(
                self._observe_deployment(deployment, with_elapsed_time), baseline.checks
            )
            fresh = self._check_clients(fresh)
            fresh = self.analyzer.analyze(fresh) if self.analyzer else fresh
        except Transient as error:
            fresh = replace(with_elapsed_time, at=self.clock.now(), aws_error=str(error))
        observation = add_assessment(fresh, previous, self.policy)
        if not observation.assessment or observation.aws_error:
            return observation
        if observation.assessment.decision is DeploymentDecision.WAIT:
            return self._maintain_locks(observation)
        return observation

    def _observe_deployment(
        self, deployment: str, previous: DeploymentObservation
    ) -> DeploymentObservation:
        """Return ``previous`` updated with the current deployment, cluster, alarms and hook
        results.

        The order matters. Failed tasks are read before the deployment, so tasks stopped by a
        rollback aren't mistaken for its cause. Hook results are read after it, so a failed
        deployment comes with its reason.
        """
        failures = self.green_tasks.failures(deployment)
        details = self.deployments.describe(deployment)
        cluster = self.observer.observe(deployment)
        observation = replace(
            previous,
            at=self.clock.now(),
            deployment=details,
            alarms=self.alarms.describe(),
            failures=failures,
            checks=self._read_hook_results(details),
            cluster=cluster,
            verdict=None if details.starts_empty else self._assess_health(cluster),
        )
        return self._add_alarm_versions(observation)

    def _add_alarm_versions(self, observation: DeploymentObservation) -> DeploymentObservation:
        """Record which version each alarm measures. Only messages depend on this, so a failure to
        find out doesn't fail the poll."""
        if not (self.target_groups and any(alarm.target_group for alarm in observation.alarms)):
            return observation
        groups = observation.target_groups or TargetGroups()
        if not groups.new:
            try:
                groups = self.target_groups.read_target_groups(observation.deployment.id)
            except Transient as error:
                logger.warning("Could not read the deployment's target groups: %s", error)
            # Until a new task exists, its target group's alarms are about an earlier deployment.
            if not have_new_tasks_started(observation):
                groups = replace(groups, new="")
        alarms = assign_versions(observation.alarms, groups)
        return replace(observation, alarms=alarms, target_groups=groups)

    def _assess_health(self, cluster: ClusterObservation) -> Verdict:
        if not self.allows_degraded:
            return assess_health(cluster, self.policy)
        policy = relax_for_old_nodes(cluster, self.policy)
        return assess_health(excuse_full_database(cluster), policy)

    def _read_hook_results(self, deployment: Deployment) -> tuple[HookResult, ...]:
        """Read the hook results, and wait briefly for the failure that ended the deployment."""
        checks = self.evidence.read(deployment.id)
        if deployment.ended_by is not EndedBy.CHECK:
            return checks
        for _ in range(LOG_DELAY_SECONDS):
            # ``refused``: the hook failed, and not just because the deployment had been stopped.
            if any(check.refused for check in checks):
                break
            self.clock.sleep(1)
            checks = self.evidence.read(deployment.id)
        return checks

    def _run_custom_checks(
        self, observation: DeploymentObservation, previous_results: tuple[HookResult, ...]
    ) -> DeploymentObservation:
        """Run the user's ``[[checks]]`` once per traffic step and once with a green leader, and
        add the result to the observation.

        ``previous_results`` come from the last poll, because the evidence log may not show them
        yet.
        """
        if self.custom_checks is None:
            return observation
        step_results = [
            check for check in previous_results if check.name in (BETWEEN_STEPS, AS_LEADER)
        ]
        results = select_effective_results((*observation.checks, *step_results))
        is_alarmed = observation.deployment.is_stopped_by(observation.alarms)
        if is_alarmed or not (name := self._find_due_checks(observation, results)):
            return replace(observation, checks=results)
        result = self.custom_checks.run_checks(
            observation.deployment, HookResult(name, passed=True, reason="")
        )
        try:
            self.evidence.write(observation.deployment.id, result)
        except Transient as error:  # the observation keeps it too
            logger.warning("Could not write to the evidence log: %s", error)
        # Meanwhile, an alarm may have fired, or votes may have moved so that a stop comes too late.
        observation = self._observe_deployment(observation.deployment.id, observation)
        return replace(
            observation,
            checks=select_effective_results((*observation.checks, *step_results, result)),
        )

    def _find_due_checks(
        self, observation: DeploymentObservation, results: tuple[HookResult, ...]
    ) -> str:
        """Return the name of the result that the checks should produce now, or an empty string."""
        deployment = observation.deployment
        if observation.cluster and why_old_leader_refuses(observation.cluster):
            return ""
        if not self.has_hook_per_step and are_checks_due(deployment, results):
            return BETWEEN_STEPS
        is_due = are_leader_checks_due(deployment, observation.cluster, results)
        return AS_LEADER if self.leader_trial and is_due else ""

    def _check_clients(self, observation: DeploymentObservation) -> DeploymentObservation:
        """Add a failed result if green fails its clients now that it has votes."""
        deployment, cluster = observation.deployment, observation.cluster
        is_exempt = deployment.ignores_alarms or self.allows_degraded
        is_running = deployment.progress is DeploymentStatus.RUNNING
        if cluster is None or is_exempt or not is_running:
            return observation
        problem = find_failing_voter(self.task_checks, self.leader_trial, deployment.id, cluster)
        if not problem:
            return observation
        # That took a while, so more votes may have moved.
        observation = self._observe_deployment(deployment.id, observation)
        failure = HookResult(CLIENTS, passed=False, reason=problem)
        return replace(observation, checks=(*observation.checks, failure))

    def poll_rollback(
        self,
        deployment: str,
        last: RollbackStatus | None,
        intervals: PollIntervals,
        missed: int = 0,
    ) -> RollbackStatus:
        """Poll the rollback, and start a reverse handover if the votes are not with blue. If AWS
        does not respond, the decision is to wait.

        Raises ``RollbackFailed`` or ``CannotRollBack`` if the operator must act.
        """
        previous = last or RollbackStatus.waiting()
        status = intervals.add_elapsed_time(previous, missed)
        try:
            return self._advance_rollback(deployment, status, intervals)
        except Transient as error:
            reason = f"could not check the rollback's status: {error}"
            if status.waited >= intervals.deadline_seconds:
                raise _build_rollback_failed_error(deployment, reason) from error
            return replace(status, decision=RollbackDecision.WAIT, reason=reason)

    def stays_on_green(self, deployment: Deployment) -> bool:
        """Whether the deployment ended with green as the primary task set, and has no rollback."""
        return confirm_left_on_green(deployment, self.observer, self.deployments, self.clock)

    def _advance_rollback(
        self, deployment: str, status: RollbackStatus, intervals: PollIntervals
    ) -> RollbackStatus:
        """Observe the rollback, start moving the votes back to blue if needed, and return its
        status.

        Raises ``CannotRollBack`` or ``RollbackFailed`` if the rollback can't finish.
        """
        details, superseded_reason = describe_with_superseded_reason(self.deployments, deployment)
        if self.stays_on_green(details):
            raise CannotRollBack(
                f"deployment {deployment} ended without a rollback after its tasks had become the "
                "primary task set, so the new version stays and the votes are not moved back"
            )
        rollback = self.deployments.describe(details.undone_by) if details.undone_by else None
        observation = RollbackObservation(
            waited=status.waited,
            deadline=intervals.deadline_seconds,
            deployment=details,
            undo=rollback,
            cluster=self.observer.observe(deployment),
            reverse_handovers=self.handovers.state(deployment),
            minimum_voters=self.policy.minimum_voters,
            superseded=superseded_reason,
        )
        assessment: RollbackAssessment = assess_rollback(observation)
        if assessment.decision is RollbackDecision.REVERSE_HANDOVER:
            self.handovers.hand_back(deployment)
        if assessment.decision is RollbackDecision.FAILED:
            if details.unstoppable:
                raise _build_cannot_roll_back_error(deployment, observation.cluster)
            raise _build_rollback_failed_error(deployment, assessment.reason)
        return RollbackStatus(
            assessment.decision,
            assessment.reason,
            observation.waited,
            details.undone_by,
            details,
            observation.cluster,
            status.missed,
            status.early,
        )

    def _maintain_locks(self, observation: DeploymentObservation) -> DeploymentObservation:
        """Keep a quorum of the voters locked, and renew the locks well before they expire.

        This does nothing until ``BeforeInstall`` has taken the first locks, or during the handover,
        which manages the locks itself.
        """
        has_locked = observation.deployment.stage("BeforeInstall") is StageStatus.DONE
        handing_over = observation.deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
        if not has_locked or handing_over or observation.cluster is None:
            return observation
        renewal_seconds = max(1, self.policy.lock_minutes * 60 // RENEWALS_PER_LOCK)
        try:
            self.locks.step_towards_quorum(observation.cluster)
            # ``waited`` is the seconds spent polling, and ``renewed`` its value at the last
            # renewal.
            if observation.waited - observation.renewed >= renewal_seconds:
                self.locks.renew(observation.cluster)
                return replace(observation, renewed=observation.waited)
        except (ChangeRefused, Transient) as error:
            # The next poll tries again, and the handover does not continue without locks.
            logger.warning("Could not set or renew the locks: %s", error)
        return observation

    def stop(self, deployment: str, last: DeploymentObservation | None) -> tuple[bool, Deployment]:
        """Stop a deployment and roll it back. Returns whether it was still running, and its state
        now: it may just have succeeded, or become unstoppable.

        Raises ``CannotRollBack`` if the ``last`` poll found it past both its deadline and its point
        of no return.
        """
        details = self.deployments.describe(deployment)
        if details.progress is not DeploymentStatus.RUNNING:
            return False, details
        if last and last.waited >= last.deadline and is_unsafe_to_stop(details, last.cluster):
            raise _build_cannot_roll_back_error(deployment, last.cluster)
        self.deployments.stop(deployment)
        return True, self.deployments.describe(deployment)


def _build_cannot_roll_back_error(
    deployment: str, cluster: ClusterObservation | None
) -> CannotRollBack:
    """Build the error for a deployment that has passed its point of no return."""
    protected = describe_external_protection(cluster) if cluster else ""
    return CannotRollBack(
        f"the votes cannot be moved back to the old tasks of {deployment}{protected}"
    )


def _build_rollback_failed_error(deployment: str, reason: str) -> RollbackFailed:
    """Build the error for a rollback that didn't finish."""
    return RollbackFailed(f"the rollback of {deployment} did not finish: {reason}")
