"""The questions for an account are settings of the embedded AWS."""

from __future__ import annotations

from typing import get_args, get_type_hints

from awsstage.ecs.deployments.uncertain import Uncertain
from quorumshift.domain.account.questions import PROTECTED, QUESTIONS


def test_a_probe_knows_each_value_of_its_setting_and_what_it_means() -> None:
    kinds = get_type_hints(Uncertain)
    for name, question in QUESTIONS.items():
        values = get_args(kinds[name]) or ("true", "false")
        meanings = {answer.value: answer.means for answer in question.answers}
        assert {value: question.means(value) for value in values} == meanings


def test_no_answer_means_nothing() -> None:
    assert PROTECTED.means("") == ""
