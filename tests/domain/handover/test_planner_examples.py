"""Tests the planner against the examples in ``tests/testdata/lessons/``.

Each file covers a subject. Each paragraph states a rule, followed by queries such as ``plan: silent
b3`` ("what is the plan if b3 doesn't respond?"). The text before the colon is a key of
``QUESTIONS``, and the rest describes a cluster (see ``sketch.py``). The indented lines are the
expected output. ``turn:`` runs a handover's first iteration, and ``then:`` runs the next one with
the listed changes.

``QUORUMSHIFT_REGENERATE=1`` rewrites the expected output (don't use ``-n``). Check that each
example still follows its rule.
"""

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
from quorumshift.report.read.handover_simulation import (
    Objective,
    predict_outcome,
    predict_task_losses,
    preview_handover,
)
from tests.domain.cases import TESTDATA
from tests.domain.handover.sketch import Sketch, format_step
from tests.domain.strategies import NOW


def list_rules(module: str) -> list[str]:
    """The first line of each paragraph."""
    text = (TESTDATA / "lessons" / f"{module}.txt").read_text()
    return [paragraph.splitlines()[0] for paragraph in text.split("\n\n")]


@pytest.mark.parametrize(
    ("module", "rule"),
    [
        (file.stem, rule)
        for file in sorted(TESTDATA.glob("lessons/*.txt"))
        for rule in list_rules(file.stem)
    ],
)
def test_planner_output_matches_the_examples_for_each_rule(module: str, rule: str) -> None:
    file = TESTDATA / "lessons" / f"{module}.txt"
    text = file.read_text()
    (expected,) = (one for one in text.strip().split("\n\n") if one.startswith(f"{rule}\n"))
    questions = [line for line in expected.splitlines()[1:] if not line.startswith(" ")]
    got = "\n".join([rule, *_run_queries(questions)])
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        file.write_text(text.replace(expected, got))
    else:
        assert got == expected, f"The answers are now:\n{got}"


def _run_queries(questions: list[str]) -> Iterator[str]:
    """Yield each query, followed by its indented output."""
    iteration, all_clauses = None, ""
    for line in questions:
        word, _, clauses = line.partition(":")
        if word in ("turn", "then"):
            iteration, all_clauses = (
                (iteration, f"{all_clauses};{clauses}") if word == "then" else (None, clauses)
            )
            iteration = _run_iteration(Sketch(all_clauses), iteration)
            answer = _format_iteration(iteration)
        else:
            answer = QUESTIONS[word](Sketch(clauses))
        yield line
        yield from (f"    {output_line}" for output_line in answer)


def _format_notes(**notes: object) -> str:
    """Format the truthy values as ``[name, name value]``."""
    labels = [
        name if value is True else f"{name} {value}" for name, value in notes.items() if value
    ]
    return f" [{', '.join(labels)}]" if labels else ""


def _choose_goal(sketch: Sketch) -> Goal:
    return goal_for(sketch.seen, sketch.to, without=sketch.addresses("without"))


def _format_goal(goal: Goal) -> list[str]:
    return [" ".join(sorted(goal.voters)) or "nobody"]


def _build_plan(sketch: Sketch) -> Plan:
    return plan_handover(
        sketch.seen, _choose_goal(sketch), sketch.dialect, sketch.policy, sketch.refused
    )


def _describe_plan(sketch: Sketch) -> list[str]:
    plan = _build_plan(sketch)
    cover = plan.cover is not LockCover.QUORUM and plan.cover
    notes = _format_notes(needs_green=plan.needs_green, baking=plan.baking, cover=cover)
    return [f"{format_step(plan.step) if plan.step else plan.decision}{notes}: {plan.sentence}"]


def _format_steps(plan: Plan) -> list[str]:
    return [", ".join(format_step(row.step) for row in plan.path[1:]) or f"none ({plan.decision})"]


def _describe_last_resort_goal(sketch: Sketch) -> list[str]:
    silent, behind, without = map(sketch.addresses, ("silent", "behind", "without"))
    goal = last_resort_goal(
        sketch.seen,
        sketch.to,
        sketch.policy,
        unreachable=silent,
        unhealthy=silent | behind,
        without=without,
    )
    return _format_goal(goal)


def _build_objective(sketch: Sketch) -> Objective:
    return Objective(sketch.to, sketch.dialect, sketch.policy)


def _describe_task_losses(sketch: Sketch) -> list[str]:
    rows = predict_task_losses(sketch.seen, _build_plan(sketch).path[:1], _build_objective(sketch))
    return [", ".join(f"{loss.address} {loss.outlook}" for loss in row) for row in rows]


def _describe_preview(sketch: Sketch) -> list[str]:
    preview = preview_handover(sketch.seen, sketch.to, sketch.dialect, sketch.policy)
    path = preview.plan.path
    notes = _format_notes(
        imagined=len(preview.imagined),
        locked=path and " ".join(path[0].locked),
        steps=len(path[1:]),
        ending=preview.ending and preview.ending.decision,
    )
    return [f"{preview.plan.decision}, {'safe' if preview.safe else 'not safe'}{notes}"]


def _run_iteration(sketch: Sketch, last: Iteration | None) -> Iteration:
    clauses = sketch.words
    state = ClusterState(
        sketch.seen, "stopped" in clauses, clauses.get("busy", ""), clauses.get("overtaken", "")
    )
    answer = clauses.get("answer")
    result = StepResult("" if answer == "done" else answer) if answer else None
    modes = {word: True for word in ("between_deployments", "rolling_back") if word in clauses}
    return next_iteration(state, sketch.to, last, result, sketch.dialect, sketch.policy, **modes)


def _format_iteration(iteration: Iteration) -> list[str]:
    notes = _format_notes(
        to=iteration.goal,
        pause=iteration.settle_seconds,
        stuck=iteration.stuck_since and f"since {iteration.stuck_since - NOW:g}",
        troubled=iteration.problem_since and f"since {iteration.problem_since - NOW:g}",
        drained=iteration.drained_seconds,
        asked_before=iteration.asked_before,
        rested=iteration.baked,
        last_resort=iteration.last_resort,
        tell=iteration.notify,
        told=iteration.notified,
    )
    action = (
        format_step(iteration.plan.step)
        if iteration.decision is IterationDecision.STEP
        else iteration.decision
    )
    return [
        f"{action}{notes}: {iteration.reason}",
        *([f"turned: {iteration.rollback_reason}"] if iteration.rollback_reason else []),
    ]


QUESTIONS = {
    "goal": lambda sketch: _format_goal(_choose_goal(sketch)),
    "fallback": lambda sketch: _format_goal(
        choose_fallback_goal(
            analyse_cluster(sketch.seen, sketch.dialect, sketch.policy), _choose_goal(sketch)
        )
    ),
    "last resort": _describe_last_resort_goal,
    "plan": _describe_plan,
    "path": lambda sketch: _format_steps(_build_plan(sketch)),
    "path after locks": lambda sketch: _format_steps(_build_objective(sketch).plan(sketch.seen)),
    "lock a quorum": lambda sketch: [format_step(plan_quorum_lock(sketch.seen, sketch.policy))],
    "lock all": lambda sketch: [format_step(plan_locking_all_voters(sketch.seen, sketch.policy))],
    "outlook": lambda sketch: [predict_outcome(sketch.seen, _build_objective(sketch))],
    "losses": _describe_task_losses,
    "prospect": _describe_preview,
}
