"""The state machine ``handover``: moves the votes from the old tasks to the new ones.

Observe, plan, act, and observe again: one change per iteration, planned from a fresh observation,
until the votes are in place. Then complete the hook: it passes if stopping every blue task now
keeps the quorum, and fails if the handover cannot be done and the votes are back with blue.

What each state does is described in ``quorumshift/states.py``.
"""

from __future__ import annotations

from typing import Any

from workflows import sdk

TIMEOUT_SECONDS = 3000
"""The execution's timeout. CodeDeploy waits 3,600 s, and the plan gives up after 2,400; if this
timeout ends the execution instead, the watchdog answers CodeDeploy."""

_COMMENT = (
    "Hands the votes of the Raft cluster over from the old tasks (blue) to the new ones (green), "
    "one at a time, and finds out whether the old tasks may end. It starts by itself: from "
    "the hook AfterAllowTraffic, in a rollback, to bring the votes back to blue, and between "
    "deployments, when a task holds no vote that should. Never start it by hand. To end it, stop "
    "its deployment with `quorumshift stop`: the votes then go back to blue. If you stop this "
    "execution itself, it is resumed once."
)

LOOK_SECONDS = 60
ACT_SECONDS = 300
"""The timeout of a step: a membership change waits until the other members are connected."""


def handover() -> dict[str, Any]:
    """The definition in Amazon States Language, with ``${State}`` for each function's ARN."""
    machine = sdk.Machine(*_states())
    machine.chain("Observe", "Plan", "WhatNext")
    machine.when("WhatNext", "$.plan.decision", "step", "Act")
    machine.when("WhatNext", "$.plan.decision", "wait", "Settle")
    machine.when("WhatNext", "$.plan.decision", "done", "WhichGoal")
    machine.when("WhatNext", "$.plan.decision", "overtaken", "Overtaken")
    machine.otherwise("WhatNext", "Conclude")
    machine.chain("Act", "Settle", "Observe")
    machine.when("WhichGoal", "$.plan.goal", "green", "AnswerSucceeded")
    machine.otherwise("WhichGoal", "Conclude")
    machine.chain("AnswerSucceeded", "MayBlueEnd")
    machine.when("MayBlueEnd", "$.answer.answered", True, "HandedOver")
    machine.otherwise("MayBlueEnd", "Settle")
    machine.chain("Conclude", "WasItAskedFor")
    machine.when("WasItAskedFor", "$.answer.handedBack", True, "VotesInPlace")
    machine.otherwise("WasItAskedFor", "NotHandedOver")
    # No member refused the step, so the next poll shows whether it was done.
    machine.catch_transient("Act", "Settle", "$.act")
    machine.catch(("Observe", "Plan", "Act", "AnswerSucceeded"), "Conclude")
    machine.catch(("Conclude",), "Unanswered")
    return machine.definition(_COMMENT, "Observe", TIMEOUT_SECONDS)


def _states() -> tuple[Any, ...]:
    often = sdk.OFTEN_FOR_AN_HOUR
    return (
        sdk.task("Observe", "$.observation", seconds=LOOK_SECONDS, policy=often),
        sdk.task("Plan", "$.plan", policy=often),
        sdk.choice("WhatNext"),
        sdk.poll("Act", "$.act", seconds=ACT_SECONDS),
        sdk.wait("Settle", "$.plan.settleSeconds"),
        sdk.choice("WhichGoal"),
        sdk.task("AnswerSucceeded", "$.answer", seconds=LOOK_SECONDS, policy=often),
        sdk.choice("MayBlueEnd"),
        sdk.task("Conclude", "$.answer", seconds=LOOK_SECONDS, policy=often),
        sdk.choice("WasItAskedFor"),
        sdk.succeed("HandedOver"),
        sdk.succeed("VotesInPlace"),
        sdk.succeed("Overtaken"),
        sdk.Fail("NotHandedOver", "$.answer.error", "$.answer.cause"),
        sdk.Fail("Unanswered", "$.failure.Error", "$.failure.Cause"),
    )
