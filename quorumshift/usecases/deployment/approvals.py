"""Pauses a deployment for an approval, and delivers the operator's decision."""

from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_APPROVAL_MINUTES,
    TRAFFIC,
    ApprovalPoint,
    add_approval_request,
    build_approval_decision,
    build_handover_approval_request,
    find_approval,
)
from quorumshift.domain.deployment.progress import Deployment, HookResult
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.messages.notice import build_approval_notice, build_handover_approval_notice
from quorumshift.ports.deployments import Evidence, Handovers, HookAnswers
from quorumshift.ports.system import Clock, Notifier

_LOG_DELAY_SECONDS = 60.0
"""How long to wait until a decision is readable in the evidence; usually a few seconds."""
_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class ApprovalGate:
    """Keeps a hook waiting until the operator has approved or rejected the deployment.

    ``test_url`` is green's address, and ``dashboard`` is a link to the service's dashboard. The
    notification is sent before the request is recorded, so a retry in between sends it again.
    """

    service: str
    test_url: str
    dashboard: str
    evidence: Evidence
    notifier: Notifier
    clock: Clock

    def before_traffic(
        self, deployment: Deployment, invocation_id: str, check: Callable[[str], HookResult]
    ) -> HookResult | None:
        """Run ``check`` and, if the deployment needs an approval before traffic shifts, request
        one.

        Returns the hook's result, or ``None`` while the approval is pending.

        ``approval.invocation_id`` is ``None`` until the approval has been requested.
        """
        if TRAFFIC.name not in deployment.approve:
            return check(deployment.id)
        approval = find_approval(self.evidence.read(deployment.id), TRAFFIC)
        if approval.invocation_id is None:
            result = check(deployment.id)
            if not result.passed:
                return result
            notification = build_approval_notice(
                self.service, deployment.id, result.reason, self.test_url, self.dashboard
            )
            self.notifier.notify(notification)
            self.evidence.write(
                deployment.id, add_approval_request(result, invocation_id, self.test_url)
            )
        return approval.answer

    def before_handover(self, deployment: Deployment, invocation_id: str = "") -> bool | None:
        """Return whether the handover is approved, or ``None`` while the approval is pending.

        If the deployment needs this approval, the first call asks the operator for it.
        """
        if HANDOVER.name not in deployment.approve:
            return True
        approval = find_approval(self.evidence.read(deployment.id), HANDOVER)
        if approval.invocation_id is None:
            notification = build_handover_approval_notice(
                self.service, deployment.id, self.dashboard, final=deployment.irreversible
            )
            self.notifier.notify(notification)
            self.evidence.write(
                deployment.id, build_handover_approval_request(invocation_id, self.clock.now())
            )
        return approval.answer.passed if approval.answer else None


@dataclass(frozen=True, slots=True)
class Approver:
    """Records the operator's decision, and passes it to the waiting hook."""

    evidence: Evidence
    answers: HookAnswers
    handovers: Handovers
    clock: Clock
    after_approval: Callable[[ApprovalPoint], str]
    """Describes what happens once an approval is granted, as a clause for messages."""

    def find_pending_pause(self, deployment: str) -> str:
        """Return the name of the pause at which a deployment awaits approval, or an empty
        string."""
        approval = find_approval(self.evidence.read(deployment))
        return approval.pause.name if approval.is_open else ""

    def decide(
        self,
        deployment: str,
        pause: ApprovalPoint | None = None,
        *,
        approved: bool,
        who: str,
        comment: str = "",
    ) -> tuple[ApprovalPoint, HookResult]:
        """Approve or reject a deployment, by default at its latest pause. An earlier decision is
        delivered again, in case it was lost.

        Raises ``InvalidRequest`` if the deployment is not waiting, has the opposite decision, or
        the approval is too late. Raises ``Transient`` if it is unknown whether the decision counts.

        ``approval.invocation_id`` identifies the waiting hook invocation, and is empty with ECS.
        """
        approval = find_approval(self.evidence.read(deployment), pause)
        if approval.invocation_id is None:
            pause_text = f" before {self.after_approval(pause)}" if pause else ""
            raise InvalidRequest(
                f"deployment {deployment} is not waiting for approval{pause_text}. Run "
                "`quorumshift watch` to see when approval is needed"
            )
        decision = approval.answer
        if decision is not None:
            _require_same_decision(deployment, decision, approved=approved)
        if approved and approval.is_late(self.clock.now()):
            raise InvalidRequest(
                f"the approval request for deployment {deployment} expired after "
                f"{HANDOVER_APPROVAL_MINUTES} minutes, so the handover can no longer start. Run "
                "`quorumshift watch` to see the outcome"
            )
        if decision is None:
            our_decision = build_approval_decision(
                approval.pause, approved=approved, who=who, comment=comment
            )
            self.evidence.write(deployment, our_decision)
            decision = self._wait_for_first_decision(deployment, approval.pause)
            _require_same_decision(deployment, decision, approved=approved)
        approves_handover = approved and approval.pause is HANDOVER
        if not approves_handover:
            self.answers.answer(deployment, approval.invocation_id, approved)
        elif approval.invocation_id:  # passing the hook stops blue, so the handover does that
            self.handovers.start(deployment, approval.invocation_id, Colour.GREEN)
        return approval.pause, decision

    def _wait_for_first_decision(self, deployment: str, pause: ApprovalPoint) -> HookResult:
        """Wait until the evidence log shows a decision for this pause, and return the first one.

        The log is eventually consistent, so another operator's decision may precede ours.
        """
        deadline = self.clock.now() + _LOG_DELAY_SECONDS
        while (decision := find_approval(self.evidence.read(deployment), pause).answer) is None:
            if self.clock.now() >= deadline:
                raise Transient(
                    f"could not confirm your decision on deployment {deployment}, because it has "
                    "not appeared in the evidence log yet; run the command again"
                )
            self.clock.sleep(_PAUSE_SECONDS)
        return decision


def _require_same_decision(deployment: str, decision: HookResult, *, approved: bool) -> None:
    """Raise ``InvalidRequest`` if the recorded decision contradicts the requested one."""
    if decision.passed is not approved:
        advice = (
            "to stop the deployment, run `quorumshift stop`"
            if decision.passed
            else "rejected deployments are rolled back"
        )
        raise InvalidRequest(f"deployment {deployment} was already {decision.reason}; {advice}")
