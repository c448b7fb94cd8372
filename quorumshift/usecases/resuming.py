"""Resumes a handover that somebody stopped, or finds that CodeDeploy needs an answer instead."""

from __future__ import annotations

import sys
from dataclasses import dataclass, replace

from quorumshift.domain.handover.turns import LONGEST_SECONDS
from quorumshift.domain.recovery.resume import EndedHandover, Recovery, recovery_of
from quorumshift.domain.shown import one_line
from quorumshift.ports import Handovers
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.usecases.checks.questions import Question


@dataclass(frozen=True, slots=True)
class Resuming:
    """The ports are described in ``ports``."""

    deployments: DeploymentReader
    handovers: Handovers

    def after(self, ended: EndedHandover, question: Question) -> Recovery:
        """Resume the handover if that makes sense, and return what was decided.

        If CodeDeploy waits for an answer it must get one, so every error here ends in ``ANSWER``.
        Raises only if nobody waits.
        """
        try:
            return self._after(ended, question)
        except Exception as error:
            if not question.execution:
                raise
            print(one_line(f"not resumed: {type(error).__name__}: {error}"), file=sys.stderr)
            return Recovery.ANSWER

    def _after(self, ended: EndedHandover, question: Question) -> Recovery:
        rollout = self.deployments.describe(question.deployment) if question.execution else None
        found = recovery_of(ended, rollout, LONGEST_SECONDS)
        if found is not Recovery.RESUME:
            return found
        if self.handovers.resume(question.deployment, ended.execution):
            return found
        return recovery_of(replace(ended, stopped=False), rollout, LONGEST_SECONDS)
