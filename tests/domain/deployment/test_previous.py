"""The previous revision is the one that served before, however often the live one was deployed."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.serving import Deployed, overstepped, previous

FIFTY = [Deployed(9, 9)] * 50


@pytest.mark.parametrize(
    ("serving", "deployed", "found"),
    [
        (9, [Deployed(9, 7), Deployed(7, 1)], 7),  # 8 was rolled back, so it is not among them
        (9, [*FIFTY, Deployed(9, 7), Deployed(7, 1)], 7),
        (9, [*[Deployed(9)] * 50, Deployed(9), Deployed(7)], 7),  # marks that tell less
        (2, [Deployed(2, 1)], 1),  # the first that was ever deployed, over what was there
        (7, [Deployed(7, 9), Deployed(9, 7)], 9),  # a way back can be undone
        (7, [Deployed(9, 7), Deployed(7, 1)], 9),  # somebody else brought 7 back
        (9, [*FIFTY], None),
        (9, [], None),
    ],
)
def test_what_served_before(serving: int, deployed: list[Deployed], found: int | None) -> None:
    assert previous(serving, deployed) == found


@pytest.mark.parametrize(
    ("target", "deployed", "found"),
    [
        (7, [Deployed(9, 7, irreversible=True), Deployed(7, 1)], 9),
        (1, [Deployed(9, 7, irreversible=True), Deployed(7, 1)], 9),
        (7, [Deployed(10, 9), Deployed(9, 7, irreversible=True)], 9),
        (9, [Deployed(10, 9), Deployed(9, 7, irreversible=True)], None),  # it wrote the data
        (12, [Deployed(9, 7, irreversible=True)], None),  # registered since
        (9, [Deployed(3, 9, irreversible=True)], 3),  # whatever the numbers say
        (7, [Deployed(9, 7), Deployed(7, 1)], None),
        (
            7,
            [Deployed(7, 9), Deployed(9, 7, irreversible=True)],
            None,
        ),  # somebody converted it back
        (7, [], None),
    ],
)
def test_no_way_leads_back_past_an_irreversible_deployment(
    target: int, deployed: list[Deployed], found: int | None
) -> None:
    assert overstepped(target, deployed) == found
