"""Small cases as text, in ``tests/testdata/lessons/``: a file for a subject, a paragraph for a
rule.

A paragraph states the rule, and then asks: ``plan: silent b3``. The word is one of ``QUESTIONS``,
the rest a ``Sketch``. The indented lines are the answer. ``turn`` begins a handover, and ``then``
is its next turn, with what has changed.

``QUORUMSHIFT_REGENERATE=1`` writes the answers again (without ``-n``). Check that each still
follows its rule.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for, last_resort_goal
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.locks import plan_locking_all_voters, plan_quorum_lock
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_handover
from quorumshift.domain.handover.steps import Goal, LockCover, Plan
from quorumshift.report.forecast import (
    Objective,
    predict_outcome,
    predict_task_losses,
    preview_handover,
)
from tests.domain.cases import TESTDATA
from tests.domain.handover.sketch import Sketch, words
from tests.domain.strategies import NOW


def rules(module: str) -> list[str]:
    """The first line of each paragraph."""
    text = (TESTDATA / "lessons" / f"{module}.txt").read_text()
    return [paragraph.splitlines()[0] for paragraph in text.split("\n\n")]


@pytest.mark.parametrize(
    ("module", "rule"),
    [
        (file.stem, rule)
        for file in sorted(TESTDATA.glob("lessons/*.txt"))
        for rule in rules(file.stem)
    ],
)
def test_lesson(module: str, rule: str) -> None:
    """The answers are those in the rule's paragraph."""
    file = TESTDATA / "lessons" / f"{module}.txt"
    text = file.read_text()
    (expected,) = (one for one in text.strip().split("\n\n") if one.startswith(f"{rule}\n"))
    questions = [line for line in expected.splitlines()[1:] if not line.startswith(" ")]
    got = "\n".join([rule, *_answered(questions)])
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        file.write_text(text.replace(expected, got))
    else:
        assert got == expected, f"The answers are now:\n{got}"


def _answered(questions: list[str]) -> Iterator[str]:
    last, story = None, ""
    for line in questions:
        word, _, told = line.partition(":")
        if word in ("turn", "then"):
            last, story = (last, f"{story};{told}") if word == "then" else (None, told)
            last = _iterate(Sketch(story), last)
            answer = _turn(last)
        else:
            answer = QUESTIONS[word](Sketch(told))
        yield line
        yield from (f"    {each}" for each in answer)


def _notes(**notes: object) -> str:
    """Those that say something, in brackets."""
    said = [name if value is True else f"{name} {value}" for name, value in notes.items() if value]
    return f" [{', '.join(said)}]" if said else ""


def _goal(given: Sketch) -> Goal:
    return goal_for(given.seen, given.to, without=given.addresses("without"))


def _names(goal: Goal) -> list[str]:
    return [" ".join(sorted(goal.voters)) or "nobody"]


def _planned(given: Sketch) -> Plan:
    return plan_handover(given.seen, _goal(given), given.dialect, given.policy, given.refused)


def _plan(given: Sketch) -> list[str]:
    found = _planned(given)
    cover = found.cover is not LockCover.QUORUM and found.cover
    notes = _notes(needs_green=found.needs_green, baking=found.baking, cover=cover)
    return [f"{words(found.step) if found.step else found.decision}{notes}: {found.sentence}"]


def _steps(found: Plan) -> list[str]:
    return [", ".join(words(row.step) for row in found.path[1:]) or f"none ({found.decision})"]


def _last_resort(given: Sketch) -> list[str]:
    silent, behind, without = map(given.addresses, ("silent", "behind", "without"))
    goal = last_resort_goal(
        given.seen,
        given.to,
        given.policy,
        unreachable=silent,
        unhealthy=silent | behind,
        without=without,
    )
    return _names(goal)


def _objective(given: Sketch) -> Objective:
    return Objective(given.to, given.dialect, given.policy)


def _losses(given: Sketch) -> list[str]:
    rows = predict_task_losses(given.seen, _planned(given).path[:1], _objective(given))
    return [", ".join(f"{loss.address} {loss.outlook}" for loss in row) for row in rows]


def _prospect(given: Sketch) -> list[str]:
    found = preview_handover(given.seen, given.to, given.dialect, given.policy)
    path = found.plan.path
    notes = _notes(
        imagined=len(found.imagined),
        locked=path and " ".join(path[0].locked),
        steps=len(path[1:]),
        ending=found.ending and found.ending.decision,
    )
    return [f"{found.plan.decision}, {'safe' if found.safe else 'not safe'}{notes}"]


def _iterate(given: Sketch, last: Iteration | None) -> Iteration:
    said = given.words
    look = ClusterState(
        given.seen, "stopped" in said, said.get("busy", ""), said.get("overtaken", "")
    )
    answer = said.get("answer")
    result = StepResult("" if answer == "done" else answer) if answer else None
    modes = {word: True for word in ("between_deployments", "rolling_back") if word in said}
    return next_iteration(look, given.to, last, result, given.dialect, given.policy, **modes)


def _turn(turn: Iteration) -> list[str]:
    notes = _notes(
        to=turn.goal,
        pause=turn.settle_seconds,
        stuck=turn.stuck_since and f"since {turn.stuck_since - NOW:g}",
        troubled=turn.problem_since and f"since {turn.problem_since - NOW:g}",
        drained=turn.drained_seconds,
        asked_before=turn.asked_before,
        rested=turn.baked,
        last_resort=turn.last_resort,
        tell=turn.notify,
        told=turn.notified,
    )
    what = words(turn.plan.step) if turn.decision is IterationDecision.STEP else turn.decision
    return [
        f"{what}{notes}: {turn.reason}",
        *([f"turned: {turn.rollback_reason}"] if turn.rollback_reason else []),
    ]


QUESTIONS = {
    "goal": lambda given: _names(_goal(given)),
    "fallback": lambda given: _names(
        choose_fallback_goal(analyse_cluster(given.seen, given.dialect, given.policy), _goal(given))
    ),
    "last resort": _last_resort,
    "plan": _plan,
    "path": lambda given: _steps(_planned(given)),
    "path after locks": lambda given: _steps(_objective(given).plan(given.seen)),
    "lock a quorum": lambda given: [words(plan_quorum_lock(given.seen, given.policy))],
    "lock all": lambda given: [words(plan_locking_all_voters(given.seen, given.policy))],
    "outlook": lambda given: [predict_outcome(given.seen, _objective(given))],
    "losses": _losses,
    "prospect": _prospect,
}
