"""Grades the probes of a blue/green engine. This module does no I/O."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorumshift.probe.questions import (
    CODEDEPLOY_PROTECTS,
    GUARDS,
    PROTECTED,
    PROTECTS,
    QUESTIONS,
    ROLLBACK,
)
from quorumshift.selftest.assertions import RUN_AGAIN
from quorumshift.selftest.result import Grade, StepResult

_UNRECOGNIZED = "The deployment behaved in a way that this probe doesn't recognize."


class Safeguard(NamedTuple):
    """The answer that shows a safeguard to be missing, and a description of each outcome."""

    unsafe_answer: str
    works: str
    fails: str


SAFEGUARDS = {
    CODEDEPLOY_PROTECTS.name: Safeguard(
        "false",
        "CodeDeploy's rollback kept a green task running until it was unlocked.",
        "CodeDeploy's rollback stopped a locked green task.",
    ),
    GUARDS.name: Safeguard(
        "false",
        "ECS's rollback kept the green task running while the hook was pending.",
        "ECS's rollback didn't wait for the TEST_TRAFFIC_SHIFT hook.",
    ),
    PROTECTS.name: Safeguard(
        "false",
        "ECS's rollback kept a locked green task running.",
        "ECS's rollback stopped a locked green task.",
    ),
    PROTECTED.name: Safeguard(
        "end",
        "ECS kept a locked blue task running after the traffic shift.",
        "ECS stopped a locked blue task after the traffic shift.",
    ),
    ROLLBACK.name: Safeguard(
        "move-end-ask",
        "ECS's rollback called the hook before it stopped the green task.",
        "ECS's rollback stopped the green task before it called the hook.",
    ),
}


def grade_probe(
    probe: str, answers: Mapping[str, str], groups: Sequence[Sequence[str]]
) -> StepResult:
    """Grade a probe, given all answers so far. The engine needs one working safeguard in each of
    ``groups``, so a missing one is only a warning until its whole group is missing."""
    if not answers[probe]:
        return StepResult(probe, Grade.UNKNOWN, _UNRECOGNIZED, RUN_AGAIN)
    safeguard = SAFEGUARDS[probe]
    missing = {name for name, answer in answers.items() if answer == SAFEGUARDS[name].unsafe_answer}
    if probe not in missing:
        return StepResult(probe, Grade.OK, safeguard.works)
    if any(missing.issuperset(group) for group in groups):
        follows = (
            "A rollback or an interrupted handover could lose the quorum. Don't use this engine in "
            "production, and please send us the report."
        )
        return StepResult(probe, Grade.FAIL, safeguard.fails, follows)
    follows = (
        "Voters are normally protected by both lifecycle hooks and locks, but only one of these "
        "safeguards works in this account and region."
    )
    return StepResult(probe, Grade.WARN, safeguard.fails, follows)


def grade_outage_probe(probe: str, answer: str) -> StepResult:
    """Grade whether the engine deploys while no task runs. If it doesn't, that's only a warning,
    because it limits the ways out of an outage but can't cause one."""
    if not answer:
        return StepResult(probe, Grade.UNKNOWN, _UNRECOGNIZED, RUN_AGAIN)
    if answer == "true":
        return StepResult(probe, Grade.OK, "A deployment finished while no old task was running.")
    observed = "A deployment didn't finish while no old task was running."
    return StepResult(probe, Grade.WARN, observed, QUESTIONS[probe].explain_answer(answer))
