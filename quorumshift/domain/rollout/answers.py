"""Which answer counts if a hook has given several.

CodeDeploy asks each hook once and takes the first answer. Before users reach green, that is so with
ECS too. But ECS asks the same hook again before each further step of the traffic.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from quorumshift.domain.rollout.rollout import HookResult

_PERCENT = "greenPercent"
"""The key of the evidence that says at which step of the traffic an answer was given."""
UNSENT = "unsent"
"""The key of the evidence of a yes that ECS only hears if the handover then ends well."""


def at_step(green: float) -> dict[str, Any]:
    """The evidence of an answer that is given while green has this share of the users, in
    percent."""
    return {_PERCENT: green} if green else {}


def given_at(answer: HookResult, green: float) -> bool:
    """Whether it was given at this share."""
    return answer.evidence.get(_PERCENT) == green


def answers_that_count(answers: Iterable[HookResult]) -> tuple[HookResult, ...]:
    """One answer for each hook. ``answers``: all, oldest first.

    It is the first one, or the one of the latest step; but a no stays, and replaces an unsent yes.
    """
    found: dict[str, HookResult] = {}
    for answer in answers:
        known = found.get(answer.name)
        withdrawn = known is not None and UNSENT in known.evidence and not answer.passed
        if known is None or withdrawn or (known.passed and _PERCENT in answer.evidence):
            found[answer.name] = answer
    return tuple(found.values())
