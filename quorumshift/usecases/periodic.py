"""The periodic reconciler: observes everything, acts, and notifies of what it cannot repair."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress
from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS, find_lost_quorum, fingerprint
from quorumshift.domain.data import stored_as
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.budgets import LONGEST_EXECUTION_SECONDS
from quorumshift.domain.deployment.progress import HookResult, Progress
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import (
    Notification,
    misrouted,
    not_guarded,
    quorum_lost,
    replacement_given_up,
    unreconciled,
)
from quorumshift.domain.recovery.gaps import MEMBERSHIP_UNKNOWN, QUORUM_LOST, Gap, needs_hooks
from quorumshift.domain.recovery.periodic import (
    GRACE_SECONDS,
    PeriodicAction,
    PeriodicObservation,
    action_failed,
    decide,
    failure_code,
    gaps_of,
    locks_to_release,
    needs_renewal,
)
from quorumshift.domain.recovery.rollback import APPEARS
from quorumshift.domain.recovery.routing import MISROUTED
from quorumshift.ports.deployments import Deployments, Evidence, Followers, Handovers, HookAnswers
from quorumshift.ports.system import Clock, Notifier, SentMessages
from quorumshift.ports.tasks import AutoScaling
from quorumshift.usecases.bootstrap import Bootstrapper
from quorumshift.usecases.ending import Finalizer
from quorumshift.usecases.hooks import HookInvocation, answer
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.reconciling import NodeReplacer, Reconciler
from quorumshift.usecases.retries import RetryBudget, other_deployment
from quorumshift.usecases.routing import RoutingCheck
from quorumshift.usecases.vote_locks import VoteLocks

_LONGEST_PAUSE = 30.0
"""The longest pause before the second observation. The policy's time may be longer than ``Keep``
may run."""


@dataclass(frozen=True, slots=True)
class PeriodicResult:
    """The result of one run of the periodic reconciler."""

    actions: tuple[str, ...] = field(metadata=stored_as("deeds"))
    """What was done."""
    failed: tuple[str, ...] = ()
    """What was not done, and why, a sentence each."""
    messages: tuple[str, ...] = field(default=(), metadata=stored_as("news"))
    """What to notify the operator of, a sentence each; nothing that was already sent today."""
    gaps: tuple[Gap, ...] = ()
    """Why the quorum is not guarded, or the traffic is misrouted."""


@dataclass(frozen=True, slots=True)
class PeriodicReconciler:
    """Repairs what executions have left behind. ``bootstrapper``: runs first, if there is one."""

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

    def run(self) -> PeriodicResult:
        """Observe, act, and notify the operator of the gaps that are left.

        A gap counts if a second observation still shows it, and a failed action if a second try
        fails too. Raises if the first observation fails; even then locks that are about to expire
        are renewed.
        """
        missing = self.bootstrapper.ensure() if self.bootstrapper else ""
        try:
            facts = self.observe()
        except Exception:
            self._renew()
            raise
        actions = decide(facts, self.policy)
        if missing:  # it would report a lost quorum
            actions = tuple(one for one in actions if one is not PeriodicAction.RECONCILE)
        result = self._act(actions, facts)
        if result.gaps:
            result, facts = self._confirm(result, facts)
        why = self.bootstrapper and (missing or self.bootstrapper.report_loss(facts.cluster))
        # The bootstrap reports a cluster without members, and a handover a lost quorum.
        reported = (QUORUM_LOST, MEMBERSHIP_UNKNOWN) if why else (QUORUM_LOST,)
        gaps = (gap for gap in result.gaps if gap.code not in (*reported, MISROUTED))
        self.alerter.report_gaps(gaps, self.clock.now())
        handed_on = why or facts.moving or PeriodicAction.RECONCILE in result.actions
        if not handed_on and any(gap.code == QUORUM_LOST for gap in result.gaps):
            self.alerter.report_unreconciled(facts.cluster, "")
        for gap in result.gaps:
            if gap.code == MISROUTED:
                self.alerter.report_misrouting(gap, facts.cluster)
        if why:
            return replace(result, failed=(*result.failed, f"bootstrap: {why}"))
        return self._maintain(result, facts)

    def _maintain(self, result: PeriodicResult, facts: PeriodicObservation) -> PeriodicResult:
        if not self.maintain or facts.under_way:  # a deployment replaces every task anyway
            return result
        try:
            started = self.maintain(facts.cluster, facts.moving)
        except Transient as error:  # the next run tries again
            return replace(result, failed=(*result.failed, f"node maintenance: {error}"))
        return (
            replace(result, actions=(*result.actions, f"started {started}")) if started else result
        )

    def observe(self) -> PeriodicObservation:
        """Observe everything that the periodic reconciler decides from. Raises ``Transient``."""
        since = datetime.fromtimestamp(
            self.clock.now() - LONGEST_EXECUTION_SECONDS, UTC
        ).isoformat()
        ours = self.history.newest_of_ours(since)
        moving = bool(self.handovers.running())
        suspended = self.scaling.suspended_for()
        if ours is None:
            other = self.deployments.active() or ""
            seen = self.observer.observe(None)
            return self._with_foreign(
                PeriodicObservation(
                    seen, None, False, other, False, moving, suspended_for=suspended
                )
            )
        described = self.deployments.describe(ours.id)
        running = described.progress is Progress.RUNNING
        active = None if running else self.deployments.active()
        other = ""
        if active is not None:
            other = other_deployment(self.deployments, ours.id, described.undone_by)
        undoing = active is not None and not other
        over = self.followers.seconds_since_end(ours.execution)
        by = self.clock.now() - GRACE_SECONDS
        facts = PeriodicObservation(
            cluster=self.observer.observe(ours.id if running or undoing else None),
            ours=described,
            undoing=undoing,
            other=other,
            followed=over is None or over < GRACE_SECONDS,
            moving=moving,
            reverse_handovers=self.handovers.state(ours.id).ended,
            unanswered_hook=self.handovers.unanswered(ours.id, by) if running else "",
            suspended_for=suspended,
        )
        return self._with_foreign(facts)

    def _with_foreign(self, facts: PeriodicObservation) -> PeriodicObservation:
        """Add the other deployment, unless it has our mark, and only was not listed yet."""
        if not facts.other:
            return facts
        described = self.deployments.brief(facts.other)
        if described.undoes:
            described = self.deployments.brief(described.undoes)
        if described.revision is not None or described.founds:
            return facts
        seen = self.observer.observe(described.id)
        unguarded = needs_hooks(described, seen) and not self.evidence().read(described.id)
        return replace(
            facts,
            cluster=seen,
            reverse_handovers=self.handovers.state(described.id).ended,
            foreign=described,
            unguarded=described.id if unguarded else "",
        )

    def _act(self, actions: Iterable[PeriodicAction], facts: PeriodicObservation) -> PeriodicResult:
        done, failed, messages = [], [], []
        gaps = list(gaps_of(facts, self.policy))
        for action in actions:
            try:
                text = self._do(action, facts)
            except Exception as error:  # noqa: BLE001 # it becomes a gap, and the next action runs
                failed.append(f"{action.value}: {error}")
                gaps.append(action_failed(action, str(error), facts.cluster))
                continue
            done.append(action.value)
            if text and self._is_new(f"{self._about(facts)}-{action.value}"):
                messages.append(text)
        try:
            if not facts.under_way and (problem := self.routing.find_problem(facts.cluster)):
                gaps.append(problem)
        except Exception as error:  # noqa: BLE001 # the other gaps must still be reported
            failed.append(f"traffic was not checked: {error}")
        return PeriodicResult(tuple(done), tuple(failed), tuple(messages), tuple(gaps))

    def _confirm(
        self, first: PeriodicResult, facts: PeriodicObservation
    ) -> tuple[PeriodicResult, PeriodicObservation]:
        """Observe again, repeat what has failed, and keep the gaps that last."""
        codes = {gap.code for gap in first.gaps}
        pause = min(self.policy.stabilisation_seconds, _LONGEST_PAUSE)
        if MISROUTED in codes:  # a rollback may have started that isn't listed yet
            pause = max(pause, APPEARS)
        self.clock.sleep(pause)
        try:
            facts = self.observe()
        except Transient:
            return first, facts
        again = [one for one in decide(facts, self.policy) if failure_code(one) in codes]
        second = self._act(again, facts)
        lasting = tuple(gap for gap in second.gaps if gap.code in codes)
        done, messages = first.actions + second.actions, first.messages + second.messages
        return PeriodicResult(done, first.failed + second.failed, messages, lasting), facts

    def _is_new(self, cause: str) -> bool:
        try:
            return self.sent.claim(cause)
        except Transient:  # the action is done, so no later run would report it
            return True

    def _renew(self) -> None:
        seen = self.observer.observe(None)
        if needs_renewal(seen, self.policy):
            with contextlib.suppress(ChangeRefused):
                self.locks.renew(seen)

    def _do(self, action: PeriodicAction, facts: PeriodicObservation) -> str:
        """Do one action. Returns a message for the operator; empty: there is none."""
        deployment = facts.deployment
        if action is PeriodicAction.LOCK_QUORUM:
            self.locks.step_towards_quorum(facts.cluster)
        elif action is PeriodicAction.RENEW:
            self.locks.renew(facts.cluster)
        elif action is PeriodicAction.ANSWER:
            reason = "the handover ended without reporting a result"
            check = HookResult(HANDOVER_STAGE, False, reason)
            once = RetryBudget(self.clock, self.clock.now())
            hook = HookInvocation(deployment, facts.unanswered_hook)
            answer(hook, check, self.answers, self.evidence, once)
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
            found = self.reconciler.reconcile()
            if found.blocked:
                raise ChangeRefused(found.reason)
        elif action is PeriodicAction.RELEASE:
            self._release(facts)
        elif action is PeriodicAction.FINISH_REPLACEMENT:
            return self._finish_replacement(facts.cluster)
        elif action is PeriodicAction.CLEAN_UP:
            return self._clean_up(facts.suspended_for or deployment)
        return ""

    def _release(self, facts: PeriodicObservation) -> None:
        """Release locks that protect no vote, unless votes are being moved or a deployment has
        begun since the observation."""
        if self.handovers.running() or (not facts.under_way and self.deployments.active()):
            return
        self.locks.release(locks_to_release(facts, self.policy))

    def _finish_replacement(self, seen: ClusterObservation) -> str:
        """Finish a replacement whose command has died. Returns a message if the node stays."""
        late = self.replacer.finish_if_over(seen, self.policy) is ReplacementProgress.LATE
        return replacement_given_up(seen) if late else ""

    def _clean_up(self, deployment: str) -> str:
        kept = self.finalizer.clean_up(deployment)
        text = f"Auto scaling was still suspended after deployment {deployment} ended"
        return f"{text}, and has now been resumed." + (f" {kept}." if kept else "")

    def _about(self, facts: PeriodicObservation) -> str:
        """What a message is about, and the day, so that the operator is notified once a day while
        it lasts."""
        about = facts.deployment or "votes"
        return f"{about}-{datetime.fromtimestamp(self.clock.now(), UTC):%Y-%m-%d}"


@dataclass(frozen=True, slots=True)
class Alerter:
    """Notifies the operator of what quorumshift cannot repair."""

    service: Sender
    notifier: Notifier
    sent: SentMessages

    def report_unreconciled(self, seen: ClusterObservation | None, reason: str) -> None:
        """Notify the operator that the votes cannot be moved; of the same lost quorum once a day.

        ``seen``: the last observation, if there was one. ``reason``: why nothing more can be done.
        """
        lost = find_lost_quorum(seen) if seen else None
        if seen is None or lost is None:
            notice = unreconciled(self.service, reason)
            self.notifier.notify(notice)
            return
        cause = f"lost-quorum-{fingerprint(seen, SAME_PROBLEM_SECONDS)}"
        self.notify_once(cause, quorum_lost(self.service, lost))

    def report_misrouting(self, problem: Gap, cluster: ClusterObservation) -> None:
        """Notify the operator once a day, and again if the nodes change, because the fix may."""
        cause = f"{problem.code}-{fingerprint(cluster, SAME_PROBLEM_SECONDS)}"
        self.notify_once(cause, misrouted(self.service, problem.cause, problem.fix))

    def notify_once(self, cause: str, notice: Notification) -> None:
        """Send a message, unless one with this cause was sent."""
        if not self.sent.was_sent(cause):
            self.notifier.notify(notice)
            self.sent.claim(cause)  # only now, so that a message that failed is sent again

    def report_gaps(self, gaps: Iterable[Gap], now: float) -> None:
        """Notify the operator of each gap once a day. If the record of sent messages is
        unavailable, as it may be for the same reason, every call notifies."""
        causes = {f"{gap.code}-{now // SAME_PROBLEM_SECONDS:.0f}": gap for gap in gaps}
        with contextlib.suppress(Exception):
            causes = {cause: gap for cause, gap in causes.items() if not self.sent.was_sent(cause)}
        if not causes:
            return
        notice = not_guarded(self.service, (gap.sentence for gap in causes.values()))
        self.notifier.notify(notice)
        with contextlib.suppress(Exception):
            for cause in causes:
                self.sent.claim(cause)
