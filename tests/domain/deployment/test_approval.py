"""An approval in the evidence, which the functions and the command both read."""

from __future__ import annotations

from quorumshift.domain.deployment.approval import (
    HANDOVER,
    TRAFFIC,
    Approval,
    answered,
    approval_of,
    asking,
    asking_for_handover,
)
from quorumshift.domain.deployment.progress import HookResult


def test_the_question_and_the_answer_are_logged_as_every_release_reads_them() -> None:
    asked = asking(HookResult(TRAFFIC.stage, True, "Fine.", {"requests": 9}), "hook-1")
    assert asked == HookResult(
        "AfterAllowTestTraffic",
        True,
        "Fine. After that, it needs an approval: `quorumshift approve`.",
        {"requests": 9, "asksForApproval": "hook-1"},
    )
    yes = answered(TRAFFIC, approved=True, who="ada")
    assert yes == HookResult("Approval", True, "approved by ada", {"by": "ada"})
    assert approval_of((asked, yes)) == Approval(TRAFFIC, "hook-1", yes)


def test_so_are_those_before_the_handover() -> None:
    asked, yes = asking_for_handover("hook-2", 100), answered(HANDOVER, approved=True, who="ada")
    assert (asked.name, asked.passed, yes.name) == ("BeforeHandover", True, "HandoverApproval")
    assert asked.evidence == {"asksForHandover": "hook-2", "until": 1000}
    assert approval_of((asked, yes)) == Approval(HANDOVER, "hook-2", yes, 1000)
    assert approval_of((asked, yes), TRAFFIC) == approval_of(()) == Approval(TRAFFIC)
