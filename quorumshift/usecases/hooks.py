"""Answers CodeDeploy's hook calls, whatever happens, and logs the evidence for each answer."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.progress import ASKED, HookResult, at_step
from quorumshift.domain.errors import Transient
from quorumshift.domain.text import as_json, one_line
from quorumshift.ports.deployments import Evidence, HookAnswers
from quorumshift.usecases.retries import RetryBudget

_EVIDENCE_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class HookInvocation:
    """One hook call: the ids of the deployment and of CodeDeploy's call, which is empty if there is
    none. ``green``: percent of the users that green has, if ECS asks between two steps.
    ``asked``: what ECS says that the deployment is for, which it may not show again."""

    deployment: str
    execution: str
    green: float = 0.0
    asked: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def read(cls, event: Any) -> HookInvocation:
        """Read the event of a hook. Raises ``ValueError`` if it is another event."""
        try:
            return cls(str(event["DeploymentId"]), str(event["LifecycleEventHookExecutionId"]))
        except (KeyError, TypeError):
            raise ValueError(
                "this is not the event of a hook: DeploymentId or LifecycleEventHookExecutionId is "
                "missing; CodeDeploy sends both"
            ) from None


def ask(
    name: str,
    question: HookInvocation,
    answers: HookAnswers,
    evidence: Callable[[], Evidence],
    check: Callable[[str], HookResult | None],
    patience: RetryBudget,
) -> dict[str, Any]:
    """Run ``check``, log the evidence, and answer CodeDeploy.

    Without an answer the deployment would wait for an hour. So any error becomes a no, with one
    exception: if AWS does not answer, that says nothing about green. Then the check is retried for
    as long as ``patience`` allows, and after that this raises ``Transient``. Lambda calls the hook
    again, and in the end the watchdog answers.

    ``check`` returns ``None`` if something else answers later. The evidence is logged first, so
    that the reason can be read as soon as CodeDeploy acts on the answer.
    """
    try:
        found = patience.call(lambda: check(question.deployment))
    except Transient:
        raise
    except Exception as error:  # noqa: BLE001 # every failure has to become an answer
        found = HookResult(name, False, f"{type(error).__name__}: {error}")
    if found is None:
        return {"deployment": question.deployment, "answered": False}
    kept = {ASKED: dict(question.asked)} if question.asked else {}
    found = replace(found, evidence={**found.evidence, **kept, **at_step(question.green)})
    answer(question, found, answers, evidence, patience)
    return {"deployment": question.deployment, "answered": True, **to_json(found)}


def answer(
    question: HookInvocation,
    found: HookResult,
    answers: HookAnswers,
    evidence: Callable[[], Evidence],
    patience: RetryBudget,
) -> None:
    """Log the evidence, then answer CodeDeploy. Raises ``Transient``, also if a yes would lose what
    the deployment is for: then no later hook would ask for an approval."""
    logged = log(question.deployment, found, evidence, patience)
    if not logged and found.passed and question.asked:
        raise Transient(f"what {question.deployment} is for could not be logged; ask again")
    if question.execution:
        asked, of = question.execution, question.deployment
        patience.call(lambda: answers.answer(of, asked, found.passed))


def log(
    deployment: str, found: HookResult, evidence: Callable[[], Evidence], patience: RetryBudget
) -> bool:
    """Log the evidence, and return whether that worked. Never raises: the answer matters more, so
    this is only tried for half a minute."""
    line = {"deployment": deployment, **to_json(found)}
    print(as_json(line, indent=None))  # so that it is also in the log of the function
    try:
        soon = min(patience.until, patience.clock.now() + _EVIDENCE_SECONDS)
        kept = replace(patience, until=soon)
        kept.call(lambda: evidence().write(deployment, found))
    except Exception as error:  # noqa: BLE001 # the answer must still be given
        print(
            one_line(f"the evidence was not logged: {type(error).__name__}: {error}"),
            file=sys.stderr,
        )
        return False
    return True
