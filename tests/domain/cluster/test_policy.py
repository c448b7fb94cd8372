"""How many of the tasks vote."""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.policy import Policy


@pytest.mark.parametrize(
    ("voters", "wanted"),
    [("all", [None] * 7), ("odd", [0, 1, 1, 3, 3, 5, 5]), ("3", [0, 1, 2, 3, 3, 3, 3])],
)
def test_how_many_of_none_to_six_tasks_vote(voters: str, wanted: list[int | None]) -> None:
    assert [Policy(voters=voters).wanted_voters(tasks) for tasks in range(7)] == wanted
