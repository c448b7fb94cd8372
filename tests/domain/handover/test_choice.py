"""Which tasks vote, if there are too many."""

from __future__ import annotations

import pytest

from tests.domain.handover import lessons


@pytest.mark.parametrize("rule", lessons.rules("choice"))
def test_lesson(rule: str) -> None:
    lessons.check("choice", rule)
