"""The questions for an account are settings of the embedded AWS."""

from __future__ import annotations

from itertools import permutations
from typing import get_args, get_type_hints

import pytest

from awsstage.ecs.uncertain import Uncertain
from quorumshift.probe.questions import PROTECTED, QUESTIONS


def test_a_probe_knows_each_value_of_its_setting_and_what_it_means() -> None:
    kinds = get_type_hints(Uncertain)
    for name, question in QUESTIONS.items():
        values = get_args(kinds[name]) or ("true", "false")
        meanings = {answer.value: answer.means for answer in question.answers}
        assert {value: question.explain_answer(value) for value in values} == meanings


def test_no_answer_means_nothing() -> None:
    assert PROTECTED.explain_answer("") == ""


@pytest.mark.parametrize(
    "halves",
    [
        {"protected": "end", "rollback": "move-end-ask"},
        {"protects_in_rollback": "false", "guards_rollback": "false"},
    ],
)
def test_each_half_of_the_unsafe_case_names_the_other_and_what_to_do(
    halves: dict[str, str],
) -> None:
    for name, other in permutations(halves):
        advice = f"`quorumshift probe {other}` next. If the result is {halves[other]}, don't use"
        assert advice in QUESTIONS[name].explain_answer(halves[name])
