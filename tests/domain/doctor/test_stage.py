"""Which stacks exist already."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.doctor.stage import NOT_YET, Stage, stage_of
from tests.domain.doctor.fit_account import bare, fit


def test_a_load_balancer_shows_that_the_first_stack_exists_unless_it_is_adopted() -> None:
    facts = replace(bare(), balancer=fit().balancer)
    assert stage_of(facts) == Stage("", NOT_YET)
    assert stage_of(facts, adopted_balancer=True) == Stage(NOT_YET, NOT_YET)


def test_an_adopted_group_does_not_show_that_our_stack_exists() -> None:
    facts = replace(bare(), group=fit().group)
    assert stage_of(facts) == Stage("", "")
    assert stage_of(facts, adopted_group=True) == Stage(NOT_YET, NOT_YET)
