"""Has a deployment wait for a person before users get the new version."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.notice import approval_wanted
from quorumshift.domain.rollout.approval import answered, approval_of, asking
from quorumshift.domain.rollout.rollout import HookResult
from quorumshift.ports import DeploymentReader, Evidence, HookAnswers, Notifier


@dataclass(frozen=True, slots=True)
class Approving:
    """The ports are described in ``ports``. ``service``: its name. ``test_url``: where green
    answers."""

    service: str
    test_url: str
    deployments: DeploymentReader
    evidence: Evidence
    answers: HookAnswers
    notifier: Notifier

    def ask(
        self, deployment: str, question: str, check: Callable[[str], HookResult]
    ) -> HookResult | None:
        """What the hook answers: the result of ``check``, or after it what a person says. ``None``:
        nobody has said anything yet. ``question``: the id of the hook's call.

        People are told before the wait is noted, so a try that fails in between tells them again.
        """
        if not self.deployments.describe(deployment).needs_approval:
            return check(deployment)
        known = approval_of(self.evidence.read(deployment))
        if known.question is None:
            found = check(deployment)
            if not found.passed:
                return found
            notice = approval_wanted(self.service, deployment, found.reason, self.test_url)
            self.notifier.publish(notice.subject, notice.message)
            self.evidence.write(deployment, asking(found, question))
        return known.answer

    def decide(self, deployment: str, *, approved: bool, who: str, comment: str = "") -> HookResult:
        """Give a person's answer. If somebody has answered before, that answer is given again, in
        case it did not arrive.

        Raises ``InvalidRequest`` if the deployment does not wait, or has the opposite answer.
        """
        known = approval_of(self.evidence.read(deployment))
        if known.question is None:
            raise InvalidRequest(
                f"deployment {deployment} does not wait for an approval; `quorumshift watch` shows "
                "when it does"
            )
        said = known.answer
        if said is None:
            said = answered(approved=approved, who=who, comment=comment)
            self.evidence.write(deployment, said)
        elif said.passed is not approved:
            then = "to end it: `quorumshift stop`" if said.passed else "it is rolled back"
            raise InvalidRequest(f"deployment {deployment} has its answer ({said.reason}); {then}")
        self.answers.answer(deployment, known.question, approved)
        return said
