"""The state machine ``handover``: moves the votes from the old tasks to the new ones.

Observe, plan, act, and observe again: one change per iteration, planned from a fresh observation,
until the votes are in place. Then complete the hook: it passes if stopping every blue task now
keeps the quorum, and fails if the handover cannot be done and the votes are back with blue.

What each state does is described in ``quorumshift/states.py``.
"""

from typing import Any

from workflows import sdk

TIMEOUT_SECONDS = 3000
"""The execution's timeout. CodeDeploy waits 3,600 s, and the plan gives up after 2,400; if this
timeout ends the execution instead, the watchdog answers CodeDeploy."""

_COMMENT = (
    "Moves the Raft votes from the old (blue) tasks to the new (green) ones, one at a time, and "
    "checks that the old tasks can safely stop. Do not start this state machine manually. It "
    "starts automatically from the AfterAllowTraffic hook, during a rollback to move the votes "
    "back to blue, and between deployments when a task needs to become a voter. To cancel a "
    "handover, stop its deployment with `quorumshift stop`, which moves the votes back to blue. If "
    "you stop this execution directly, it is resumed once."
)

OBSERVE_SECONDS = 60
ACT_SECONDS = 300
"""The timeout of a step: a membership change waits until the other members are connected."""


def handover() -> dict[str, Any]:
    """Build the state machine that moves the votes in an observe, plan and act loop.

    The result is in Amazon States Language, with a ``${State}`` placeholder for each function's
    ARN.
    """
    machine = sdk.Machine(*_build_states())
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


def _build_states() -> tuple[Any, ...]:
    """Build the handover's states, without their transitions."""
    retry_policy = sdk.OFTEN_FOR_AN_HOUR
    return (
        sdk.task("Observe", "$.observation", seconds=OBSERVE_SECONDS, policy=retry_policy),
        sdk.task("Plan", "$.plan", policy=retry_policy),
        sdk.choice("WhatNext"),
        sdk.poll("Act", "$.act", seconds=ACT_SECONDS),
        sdk.wait("Settle", "$.plan.settleSeconds"),
        sdk.choice("WhichGoal"),
        sdk.task("AnswerSucceeded", "$.answer", seconds=OBSERVE_SECONDS, policy=retry_policy),
        sdk.choice("MayBlueEnd"),
        sdk.task("Conclude", "$.answer", seconds=OBSERVE_SECONDS, policy=retry_policy),
        sdk.choice("WasItAskedFor"),
        sdk.succeed("HandedOver"),
        sdk.succeed("VotesInPlace"),
        sdk.succeed("Overtaken"),
        sdk.Fail("NotHandedOver", "$.answer.error", "$.answer.cause"),
        sdk.Fail("Unanswered", "$.failure.Error", "$.failure.Cause"),
    )
