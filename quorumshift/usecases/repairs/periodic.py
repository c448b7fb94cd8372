"""The periodic reconciler: observes everything, acts, and notifies of what it cannot repair.

A *gap* is a problem to alert on: an unprotected quorum, a failed action or misrouted traffic. An
observation is ``under_way`` while any deployment or rollback is in progress.
"""

import contextlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.budgets import MAX_EXECUTION_SECONDS
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.deployment.rollback import ROLLBACK_VISIBLE_SECONDS, WATCHDOG_GRACE_SECONDS
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.messages.notice import (
    describe_replacement_timeout,
)
from quorumshift.domain.messages.repairs import build_rerouted_notice
from quorumshift.domain.reconciler.gaps import (
    MEMBERSHIP_UNKNOWN,
    QUORUM_LOST,
    ProtectionGap,
    should_have_run_hooks,
)
from quorumshift.domain.reconciler.periodic import (
    PeriodicAction,
    PeriodicObservation,
    build_failed_action_gap,
    choose_periodic_actions,
    failure_code,
    find_periodic_gaps,
    list_releasable_locks,
    needs_renewal,
)
from quorumshift.domain.reconciler.routing import MISROUTED
from quorumshift.domain.serialization import stored_as
from quorumshift.logs import logger
from quorumshift.ports.deployments import Deployments, Evidence, Followers, Handovers, HookAnswers
from quorumshift.ports.system import Clock, SentMessages
from quorumshift.ports.tasks import AutoScaling
from quorumshift.usecases.cluster.alerts import Alerter
from quorumshift.usecases.cluster.bootstrap import Bootstrapper
from quorumshift.usecases.cluster.missing_rollback import is_left_on_green
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.ending import Finalizer
from quorumshift.usecases.deployment.hooks import HookInvocation, send_result
from quorumshift.usecases.deployment.routing_check import RoutingCheck
from quorumshift.usecases.repairs.reconcile import NodeReplacer, Reconciler
from quorumshift.usecases.repairs.route_repair import RouteRepair
from quorumshift.usecases.retries import RetryBudget, find_other_deployment

_MAX_PAUSE_SECONDS = 30.0
"""The longest pause before the second observation. The policy's stabilisation period may exceed
this Lambda function's timeout."""


@dataclass(frozen=True, slots=True)
class PeriodicResult:
    """The result of one run of the periodic reconciler."""

    actions: tuple[str, ...] = field(metadata=stored_as("deeds"))
    """What was done."""
    failed: tuple[str, ...] = ()
    """What was not done, and why, a sentence each."""
    messages: tuple[str, ...] = field(default=(), metadata=stored_as("news"))
    """What to notify the operator of, a sentence each; nothing that was already sent today."""
    gaps: tuple[ProtectionGap, ...] = ()
    """Why the quorum is not guarded, or the traffic is misrouted."""


@dataclass(frozen=True, slots=True)
class PeriodicReconciler:
    """Repairs what executions have left behind. If there's a ``bootstrapper``, it runs first."""

    observer: Observer
    locks: VoteLocks
    deployments: Deployments
    history: Deployments
    handovers: Handovers
    followers: Followers
    answers: HookAnswers
    evidence: Callable[[], Evidence]
    finalizer: Finalizer
    scaling: AutoScaling
    reconciler: Reconciler
    replacer: NodeReplacer
    sent: SentMessages
    alerter: Alerter
    routing: RoutingCheck
    clock: Clock
    policy: Policy
    bootstrapper: Bootstrapper | None = None
    maintain: Callable[[ClusterObservation, bool], str] | None = None
    """Starts a deployment for the nodes that AWS is going to stop. Returns its execution's name."""
    route_repair: RouteRepair | None = None
    """Set if our stacks own a listener or rule."""

    def run(self) -> PeriodicResult:
        """Observe the service, repair what can be repaired, and alert the operator to the remaining
        problems (*gaps*).

        A gap is reported only if a second observation confirms it, and a failed action only if it
        fails twice. If the first observation fails, this renews any expiring locks and raises.
        """
        self._repair_routes()
        bootstrap_problem = self.bootstrapper.ensure_bootstrapped() if self.bootstrapper else ""
        try:
            observation = self.observe()
        except Exception:
            self._renew_expiring_locks()
            raise
        actions = choose_periodic_actions(observation, self.policy)
        if bootstrap_problem:  # reconciling would report a lost quorum
            actions = tuple(action for action in actions if action is not PeriodicAction.RECONCILE)
        result = self._perform_actions(actions, observation)
        if result.gaps:
            result, observation = self._confirm_problems(result, observation)
        no_cluster_reason = self.bootstrapper and (
            bootstrap_problem or self.bootstrapper.report_loss(observation.cluster)
        )
        self._send_alerts(result, observation, has_no_cluster=bool(no_cluster_reason))
        if no_cluster_reason:
            return replace(result, failed=(*result.failed, f"bootstrap: {no_cluster_reason}"))
        return self._run_maintenance(result, observation)

    def _repair_routes(self) -> None:
        """Repair our own listeners if they forward to no task, and notify the operator."""
        try:
            if self.route_repair and (group := self.route_repair.run()):
                self.alerter.notifier.notify(build_rerouted_notice(self.alerter.service, group))
        except Exception as error:  # noqa: BLE001 # misrouted traffic is reported as a gap
            logger.warning("Could not repair the listeners or report the repair: %s", error)

    def _send_alerts(
        self, result: PeriodicResult, observation: PeriodicObservation, *, has_no_cluster: bool
    ) -> None:
        """Alert the operator to each problem in ``result`` that isn't reported elsewhere."""
        # The bootstrap reports a cluster without members, and a handover a lost quorum.
        reported_elsewhere = (QUORUM_LOST, MEMBERSHIP_UNKNOWN) if has_no_cluster else (QUORUM_LOST,)
        gaps = (gap for gap in result.gaps if gap.code not in (*reported_elsewhere, MISROUTED))
        self.alerter.report_gaps(gaps, self.clock.now())
        is_handled = (
            has_no_cluster
            or observation.handover_running
            or PeriodicAction.RECONCILE in result.actions
        )
        if not is_handled and any(gap.code == QUORUM_LOST for gap in result.gaps):
            self.alerter.report_unreconciled(observation.cluster, reason="")
        for gap in result.gaps:
            if gap.code == MISROUTED:
                self.alerter.report_misrouting(gap, observation.cluster)
        self.alerter.report_unknown_learners(observation.cluster)

    def _run_maintenance(
        self, result: PeriodicResult, observation: PeriodicObservation
    ) -> PeriodicResult:
        """Start replacing any nodes that AWS plans to stop, and add the outcome to ``result``."""
        if not self.maintain or observation.under_way:  # a deployment replaces every task anyway
            return result
        try:
            started = self.maintain(observation.cluster, observation.handover_running)
        except Transient as error:  # the next run tries again
            return replace(result, failed=(*result.failed, f"node maintenance: {error}"))
        if not started:
            return result
        return replace(result, actions=(*result.actions, f"started {started}"))

    def observe(self) -> PeriodicObservation:
        """Read the state of the cluster, our latest deployment, its handovers and auto scaling.

        Raises ``Transient``.

        In the result, ``followed`` means that an execution or the watchdog still manages our
        deployment, and ``other`` is the ID of any other active deployment.
        """
        since = datetime.fromtimestamp(self.clock.now() - MAX_EXECUTION_SECONDS, UTC).isoformat()
        latest = self.history.newest_of_ours(since)
        handover_running = bool(self.handovers.running())
        suspended = self.scaling.suspended_for()
        if latest is None:
            other = self.deployments.active() or ""
            cluster = self.observer.observe(deployment=None)
            return self._add_external_deployment(
                PeriodicObservation(
                    cluster,
                    own_deployment=None,
                    rollback_running=False,
                    other=other,
                    followed=False,
                    handover_running=handover_running,
                    suspended_for=suspended,
                )
            )
        details = self.deployments.describe(latest.id)
        running = details.progress is DeploymentStatus.RUNNING
        active = None if running else self.deployments.active()
        other = ""
        if active is not None:
            other = find_other_deployment(self.deployments, latest.id, details.undone_by)
        rolling_back = active is not None and not other
        seconds_since_end = self.followers.seconds_since_end(latest.execution)
        grace_cutoff = self.clock.now() - WATCHDOG_GRACE_SECONDS
        observation = PeriodicObservation(
            cluster=self.observer.observe(latest.id if running or rolling_back else None),
            own_deployment=details,
            rollback_running=rolling_back,
            left_on_green=not rolling_back and is_left_on_green(details, self.observer),
            other=other,
            followed=seconds_since_end is None or seconds_since_end < WATCHDOG_GRACE_SECONDS,
            handover_running=handover_running,
            reverse_handovers=self.handovers.state(latest.id).ended,
            unanswered_hook=self.handovers.find_unanswered_hook(latest.id, grace_cutoff)
            if running
            else "",
            suspended_for=suspended,
        )
        return self._add_external_deployment(observation)

    def _add_external_deployment(self, observation: PeriodicObservation) -> PeriodicObservation:
        """Add the details of an active deployment that quorumshift didn't start, if there is one.

        A deployment doesn't count if it creates the service, or if it has our metadata and just
        wasn't listed yet.

        It's unguarded if it should have invoked our hooks by now, but none has logged a result.
        """
        if not observation.other:
            return observation
        details = self.deployments.describe_briefly(observation.other)
        if details.undoes:  # for a rollback, examine the deployment that it undoes
            details = self.deployments.describe_briefly(details.undoes)
        started_by_us = details.revision is not None
        if started_by_us or details.creates_service:
            return observation
        cluster = self.observer.observe(details.id)
        unguarded = should_have_run_hooks(details, cluster) and not self.evidence().read(details.id)
        return replace(
            observation,
            cluster=cluster,
            reverse_handovers=self.handovers.state(details.id).ended,
            foreign=details,
            unguarded=details.id if unguarded else "",
        )

    def _perform_actions(
        self, actions: Iterable[PeriodicAction], observation: PeriodicObservation
    ) -> PeriodicResult:
        """Perform each action even if others fail, check the traffic routing, and collect the
        results.

        The result's ``gaps`` are the problems to alert on: unprotected voters, failed actions and
        misrouted traffic.
        """
        done, failed, messages = [], [], []
        gaps = list(find_periodic_gaps(observation, self.policy))
        for action in actions:
            try:
                message = self._perform_action(action, observation)
            except Exception as error:  # noqa: BLE001 # it becomes a gap, and the next action runs
                failed.append(f"{action.value}: {error}")
                gaps.append(build_failed_action_gap(action, str(error), observation.cluster))
                continue
            done.append(action.value)
            if not message:
                continue
            if self._record_notification(f"{self._build_daily_key(observation)}-{action.value}"):
                messages.append(message)
        try:
            problem = (
                None if observation.under_way else self.routing.find_problem(observation.cluster)
            )
            if problem and problem.code == MISROUTED:  # the test listener alone pages nobody
                gaps.append(problem)
        except Exception as error:  # noqa: BLE001 # the other gaps must still be reported
            failed.append(f"traffic was not checked: {error}")
        return PeriodicResult(tuple(done), tuple(failed), tuple(messages), tuple(gaps))

    def _confirm_problems(
        self, first: PeriodicResult, observation: PeriodicObservation
    ) -> tuple[PeriodicResult, PeriodicObservation]:
        """Pause, observe again and retry the failed actions. Keep only the problems found both
        times."""
        codes = {gap.code for gap in first.gaps}
        pause = min(self.policy.stabilisation_seconds, _MAX_PAUSE_SECONDS)
        if MISROUTED in codes:  # a rollback may have started that isn't listed yet
            pause = max(pause, ROLLBACK_VISIBLE_SECONDS)
        self.clock.sleep(pause)
        if MISROUTED in codes:
            self._repair_routes()
        try:
            observation = self.observe()
        except Transient:
            return first, observation
        to_retry = [
            action
            for action in choose_periodic_actions(observation, self.policy)
            if failure_code(action) in codes
        ]
        second = self._perform_actions(to_retry, observation)
        confirmed_gaps = tuple(gap for gap in second.gaps if gap.code in codes)
        done = first.actions + second.actions
        failed = first.failed + second.failed
        messages = first.messages + second.messages
        return PeriodicResult(done, failed, messages, confirmed_gaps), observation

    def _record_notification(self, cause: str) -> bool:
        """Record that the message for ``cause`` is being sent, and return ``False`` if it already
        was."""
        try:
            return self.sent.claim(cause)
        except Transient:  # the action is done, so no later run would report it
            return True

    def _renew_expiring_locks(self) -> None:
        """Renew the voters' locks if they're about to expire, ignoring a refusal from ECS."""
        cluster = self.observer.observe(deployment=None)
        if needs_renewal(cluster, self.policy):
            with contextlib.suppress(ChangeRefused):
                self.locks.renew(cluster)

    def _perform_action(self, action: PeriodicAction, observation: PeriodicObservation) -> str:
        """Perform one repair action, and return a message for the operator or an empty string."""
        deployment = observation.deployment
        if action is PeriodicAction.LOCK_QUORUM:
            self.locks.step_towards_quorum(observation.cluster)
        elif action is PeriodicAction.RENEW:
            self.locks.renew(observation.cluster)
        elif action is PeriodicAction.ANSWER:
            reason = "the handover ended without reporting a result"
            failure = HookResult(HANDOVER_STAGE, passed=False, reason=reason)
            no_retries = RetryBudget(self.clock, self.clock.now())
            hook = HookInvocation(deployment, observation.unanswered_hook)
            send_result(hook, failure, self.answers, self.evidence, no_retries)
            return (
                f"Marked the {HANDOVER_STAGE} hook of deployment {deployment} as Failed because "
                f"{reason}."
            )
        elif action is PeriodicAction.STOP:
            self.deployments.stop(deployment)
            return (
                f"Deployment {deployment} was still in progress after its Step Functions execution "
                "ended. The deployment is being stopped and rolled back, and any transferred votes "
                "will move back to blue."
            )
        elif action is PeriodicAction.STOP_UNGUARDED:
            self.deployments.stop(deployment)
            return (
                f"Deployment {deployment} was started without quorumshift's lifecycle hooks, so it "
                "cannot hand over the votes. It is being stopped and rolled back. Use `quorumshift "
                "deploy` instead."
            )
        elif action is PeriodicAction.REVERSE_HANDOVER:
            self.handovers.hand_back(deployment)
            return (
                f"The votes that deployment {deployment} transferred are being moved back to blue."
            )
        elif action is PeriodicAction.RECONCILE:
            result = self.reconciler.reconcile()
            if result.blocked:
                raise ChangeRefused(result.reason)
        elif action is PeriodicAction.RELEASE:
            self._release_unneeded_locks(observation)
        elif action is PeriodicAction.FINISH_REPLACEMENT:
            return self._finish_replacement(observation.cluster)
        elif action is PeriodicAction.CLEAN_UP:
            return self._clean_up(observation.suspended_for or deployment)
        return ""

    def _release_unneeded_locks(self, observation: PeriodicObservation) -> None:
        """Release locks that protect no vote, unless votes are being moved or a deployment has
        begun since the observation."""
        if self.handovers.running() or (not observation.under_way and self.deployments.active()):
            return
        self.locks.release(list_releasable_locks(observation, self.policy))

    def _finish_replacement(self, cluster: ClusterObservation) -> str:
        """Finish a node replacement that an interrupted ``quorumshift replace`` left behind.

        Returns a message for the operator if the replacement timed out.
        """
        timed_out = self.replacer.finish_if_over(cluster, self.policy) is ReplacementProgress.LATE
        return describe_replacement_timeout(cluster) if timed_out else ""

    def _clean_up(self, deployment: str) -> str:
        """Resume auto scaling and release the locks after a deployment. Return a message about
        it."""
        lock_note = self.finalizer.clean_up(deployment)
        text = f"Auto scaling was still suspended after deployment {deployment} ended"
        return f"{text}, and has now been resumed." + (f" {lock_note}." if lock_note else "")

    def _build_daily_key(self, observation: PeriodicObservation) -> str:
        """Build a deduplication key from the deployment and the date, to send a message once a
        day."""
        subject = observation.deployment or "votes"
        return f"{subject}-{datetime.fromtimestamp(self.clock.now(), UTC):%Y-%m-%d}"
