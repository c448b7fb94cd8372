"""An approval in the evidence, which the functions and the command both read."""

from __future__ import annotations

from quorumshift.domain.rollout.approval import ASKED_AT, Approval, answered, approval_of, asking
from quorumshift.domain.rollout.rollout import HookResult


def test_the_question_and_the_answer_are_logged_as_every_release_reads_them() -> None:
    asked = asking(HookResult(ASKED_AT, True, "Fine.", {"requests": 9}), "hook-1")
    assert asked == HookResult(
        "AfterAllowTestTraffic",
        True,
        "Fine. After that, a person must approve it: `quorumshift approve`.",
        {"requests": 9, "asksForApproval": "hook-1"},
    )
    yes = answered(approved=True, who="ada")
    assert yes == HookResult("Approval", True, "approved by ada", {"by": "ada"})
    assert approval_of((asked, yes)) == Approval("hook-1", yes)
