"""Has a deployment wait for a person, and gives it that person's answer."""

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
"""How long we wait for an answer to show in the evidence. It usually takes a few seconds."""
_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class ApprovalGate:
    """The hooks' side. The ports are described in ``ports``. ``service``: its name. ``test_url``:
    where green answers. ``dashboard``: a link to the service's.

    People are told before the wait is noted, so a try that fails in between tells them again.
    """

    service: str
    test_url: str
    dashboard: str
    evidence: Evidence
    notifier: Notifier
    clock: Clock

    def before_traffic(
        self, rollout: Deployment, question: str, check: Callable[[str], HookResult]
    ) -> HookResult | None:
        """What the hook answers: the result of ``check``, or after it what a person says. ``None``:
        nobody has said anything yet. ``question``: the id of the hook's call."""
        if TRAFFIC.name not in rollout.approve:
            return check(rollout.id)
        known = approval_of(self.evidence.read(rollout.id), TRAFFIC)
        if known.question is None:
            found = check(rollout.id)
            if not found.passed:
                return found
            notice = approval_wanted(
                self.service, rollout.id, found.reason, self.test_url, self.dashboard
            )
            self.notifier.publish(notice.subject, notice.message)
            self.evidence.write(rollout.id, asking(found, question, self.test_url))
        return known.answer

    def before_handover(self, rollout: Deployment, question: str = "") -> bool | None:
        """Whether the votes may move. ``None``: a person must say that, and nobody has yet.
        ``question``: the id of CodeDeploy's call."""
        if HANDOVER.name not in rollout.approve:
            return True
        known = approval_of(self.evidence.read(rollout.id), HANDOVER)
        if known.question is None:
            notice = handover_approval_wanted(
                self.service, rollout.id, self.dashboard, final=rollout.irreversible
            )
            self.notifier.publish(notice.subject, notice.message)
            self.evidence.write(rollout.id, asking_for_handover(question, self.clock.now()))
        return known.answer.passed if known.answer else None


@dataclass(frozen=True, slots=True)
class Approver:
    """The person's side. The ports are described in ``ports``."""

    evidence: Evidence
    answers: HookAnswers
    handovers: Handovers
    clock: Clock

    def waits(self, deployment: str) -> str:
        """The pause at which a deployment that runs waits for a person; empty: none."""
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
        """Give a person's answer, by default at the latest pause. If somebody has answered before,
        that answer is given again, in case it did not arrive.

        Raises ``InvalidRequest`` if the deployment does not wait, or has the opposite answer, or if
        a yes comes too late. Raises ``Transient`` if it is not known whether the answer counts.
        """
        known = approval_of(self.evidence.read(deployment), pause)
        if known.question is None:
            which = f" before {pause.then}" if pause else ""
            raise InvalidRequest(
                f"deployment {deployment} does not wait for an approval{which}; "
                "`quorumshift watch` shows when it does"
            )
        said = known.answer
        if said is not None:
            _refuse_opposite(deployment, said, approved=approved)
        if approved and known.is_late(self.clock.now()):
            raise InvalidRequest(
                f"deployment {deployment} asked more than {HANDOVER_MINUTES} minutes ago, so it is "
                "too late to start its handover; `quorumshift watch` shows how it ends"
            )
        if said is None:
            ours = answered(known.pause, approved=approved, who=who, comment=comment)
            self.evidence.write(deployment, ours)
            said = self._first_answer(deployment, known.pause)
            _refuse_opposite(deployment, said, approved=approved)
        if not (approved and known.pause is HANDOVER):
            self.answers.answer(deployment, known.question, approved)
        elif known.question:  # a yes to CodeDeploy ends blue, so only the handover says it
            self.handovers.start(deployment, known.question, Colour.GREEN)
        return known.pause, said

    def _first_answer(self, deployment: str, pause: Pause) -> HookResult:
        """The answer that counts. The evidence lags, so somebody else's may have been there before
        ours, unseen."""
        deadline = self.clock.now() + _READABLE_SECONDS
        while (said := approval_of(self.evidence.read(deployment), pause).answer) is None:
            if self.clock.now() >= deadline:
                raise Transient(
                    f"the evidence of deployment {deployment} does not show your answer yet, so it "
                    "is not known whether it counts; give it again"
                )
            self.clock.sleep(_PAUSE_SECONDS)
        return said


def _refuse_opposite(deployment: str, said: HookResult, *, approved: bool) -> None:
    if said.passed is not approved:
        then = "to end it: `quorumshift stop`" if said.passed else "it is rolled back"
        raise InvalidRequest(f"deployment {deployment} has its answer ({said.reason}); {then}")
