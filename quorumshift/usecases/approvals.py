"""Pauses a deployment for an approval, and delivers the operator's decision."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_MINUTES,
    TRAFFIC,
    Pause,
    answered,
    approval_of,
    asking,
    asking_for_handover,
)
from quorumshift.domain.deployment.progress import Deployment, HookResult
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.messages.notice import approval_wanted, handover_approval_wanted
from quorumshift.ports.deployments import Evidence, Handovers, HookAnswers
from quorumshift.ports.system import Clock, Notifier

_READABLE_SECONDS = 60.0
"""How long to wait until a decision is readable in the evidence; usually a few seconds."""
_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class ApprovalGate:
    """Holds a hook until the operator has decided. ``test_url``: green's address. ``dashboard``: a
    link to the service's dashboard.

    The notification is sent before the request is recorded, so a retry in between sends it again.
    """

    service: str
    test_url: str
    dashboard: str
    evidence: Evidence
    notifier: Notifier
    clock: Clock

    def before_traffic(
        self, deployment: Deployment, question: str, check: Callable[[str], HookResult]
    ) -> HookResult | None:
        """Run ``check``, then wait for the approval. Returns the hook's result, or ``None`` while
        nobody has decided. ``question``: the id of the hook invocation."""
        if TRAFFIC.name not in deployment.approve:
            return check(deployment.id)
        known = approval_of(self.evidence.read(deployment.id), TRAFFIC)
        if known.question is None:
            found = check(deployment.id)
            if not found.passed:
                return found
            notification = approval_wanted(
                self.service, deployment.id, found.reason, self.test_url, self.dashboard
            )
            self.notifier.notify(notification)
            self.evidence.write(deployment.id, asking(found, question, self.test_url))
        return known.answer

    def before_handover(self, deployment: Deployment, question: str = "") -> bool | None:
        """Return whether the votes may move, or ``None`` while the approval is pending.
        ``question``: the id of the hook invocation."""
        if HANDOVER.name not in deployment.approve:
            return True
        known = approval_of(self.evidence.read(deployment.id), HANDOVER)
        if known.question is None:
            notification = handover_approval_wanted(
                self.service, deployment.id, self.dashboard, final=deployment.irreversible
            )
            self.notifier.notify(notification)
            self.evidence.write(deployment.id, asking_for_handover(question, self.clock.now()))
        return known.answer.passed if known.answer else None


@dataclass(frozen=True, slots=True)
class Approver:
    """Records the operator's decision, and passes it to the waiting hook."""

    evidence: Evidence
    answers: HookAnswers
    handovers: Handovers
    clock: Clock
    after_approval: Callable[[Pause], str]

    def waits(self, deployment: str) -> str:
        """Return the pause at which a running deployment waits for an approval, or empty."""
        known = approval_of(self.evidence.read(deployment))
        return known.pause.name if known.is_open else ""

    def decide(
        self,
        deployment: str,
        pause: Pause | None = None,
        *,
        approved: bool,
        who: str,
        comment: str = "",
    ) -> tuple[Pause, HookResult]:
        """Approve or reject a deployment, by default at its latest pause. An earlier decision is
        delivered again, in case it was lost.

        Raises ``InvalidRequest`` if the deployment is not waiting, has the opposite decision, or
        the approval is too late. Raises ``Transient`` if it is unknown whether the decision counts.
        """
        known = approval_of(self.evidence.read(deployment), pause)
        if known.question is None:
            which = f" before {self.after_approval(pause)}" if pause else ""
            raise InvalidRequest(
                f"deployment {deployment} is not waiting for approval{which}. Run `quorumshift "
                "watch` to see when approval is needed"
            )
        said = known.answer
        if said is not None:
            _refuse_opposite(deployment, said, approved=approved)
        if approved and known.is_late(self.clock.now()):
            raise InvalidRequest(
                f"the approval request for deployment {deployment} expired after "
                f"{HANDOVER_MINUTES} minutes, so the handover can no longer start. Run "
                "`quorumshift watch` to see the outcome"
            )
        if said is None:
            ours = answered(known.pause, approved=approved, who=who, comment=comment)
            self.evidence.write(deployment, ours)
            said = self._first_answer(deployment, known.pause)
            _refuse_opposite(deployment, said, approved=approved)
        if not (approved and known.pause is HANDOVER):
            self.answers.answer(deployment, known.question, approved)
        elif known.question:  # a pass stops blue, so only the handover sends it
            self.handovers.start(deployment, known.question, Colour.GREEN)
        return known.pause, said

    def _first_answer(self, deployment: str, pause: Pause) -> HookResult:
        """Wait for the decision that counts. The evidence lags, so another operator's decision may
        precede ours."""
        deadline = self.clock.now() + _READABLE_SECONDS
        while (said := approval_of(self.evidence.read(deployment), pause).answer) is None:
            if self.clock.now() >= deadline:
                raise Transient(
                    f"could not confirm your decision on deployment {deployment}, because it has "
                    "not appeared in the evidence log yet; run the command again"
                )
            self.clock.sleep(_PAUSE_SECONDS)
        return said


def _refuse_opposite(deployment: str, said: HookResult, *, approved: bool) -> None:
    if said.passed is not approved:
        then = (
            "to stop the deployment, run `quorumshift stop`"
            if said.passed
            else "rejected deployments are rolled back"
        )
        raise InvalidRequest(f"deployment {deployment} was already {said.reason}; {then}")
