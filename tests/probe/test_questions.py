"""Tests the questions that ``quorumshift probe`` asks about ECS's behaviour in an account.

Each question corresponds to a field of ``Uncertain``, the simulator's settings for that behaviour.
"""

from itertools import permutations
from typing import get_args, get_type_hints

import pytest

from awsstage.ecs.uncertain import Uncertain
from quorumshift.probe.questions import PROTECTED, QUESTIONS


def test_each_question_explains_every_value_of_its_simulator_setting() -> None:
    kinds = get_type_hints(Uncertain)
    for name, question in QUESTIONS.items():
        values = get_args(kinds[name]) or ("true", "false")
        meanings = {answer.value: answer.means for answer in question.answers}
        assert {value: question.explain_answer(value) for value in values} == meanings


def test_an_empty_answer_has_no_explanation() -> None:
    assert PROTECTED.explain_answer("") == ""


@pytest.mark.parametrize(
    "halves",
    [
        # ECS stops protected tasks, and a rollback stops the new tasks before it calls the hook.
        {"protected": "end", "rollback": "move-end-ask"},
        # In a rollback, neither task protection nor a pending hook keeps the new tasks running.
        {"protects_in_rollback": "false", "guards_rollback": "false"},
    ],
)
def test_answers_that_are_unsafe_together_each_recommend_the_other_probe(
    halves: dict[str, str],
) -> None:
    """``halves`` maps each of the two probes to its answer."""
    for name, other in permutations(halves):
        advice = f"`quorumshift probe {other}` next. If the result is {halves[other]}, don't use"
        assert advice in QUESTIONS[name].explain_answer(halves[name])
