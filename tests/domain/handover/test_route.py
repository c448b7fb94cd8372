"""When a handover rests, turns back, and takes the last resort."""

from __future__ import annotations

import pytest

from tests.domain.handover import lessons


@pytest.mark.parametrize("rule", lessons.rules("route"))
def test_lesson(rule: str) -> None:
    lessons.check("route", rule)
