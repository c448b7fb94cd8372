"""Weights and healthy targets say which revision serves."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.serving import ForwardedGroup, Serving, who_serves

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/app:"
REVISIONS = {"b1": f"{ARN}7", "b2": f"{ARN}7", "g1": f"{ARN}9", "g2": f"{ARN}9"}
EMPTY = "nobody serves: the production listener forwards to green, which has no healthy target"


@pytest.mark.parametrize(
    ("led", "found"),
    [
        (
            (ForwardedGroup("blue", 100, ("b1", "b2")), ForwardedGroup("green", 0, ("g1",))),
            Serving("app:7 serves all traffic: 2 healthy targets", "app:7"),
        ),
        ((ForwardedGroup("green", 100, ()), ForwardedGroup("blue", 0, ("b1",))), Serving(EMPTY)),
        (
            (ForwardedGroup("blue", 90, ("b1",)), ForwardedGroup("green", 10, ())),
            Serving(
                "nobody serves 10 % of the traffic: the production listener forwards to green, "
                "which has no healthy target"
            ),
        ),
        (
            (ForwardedGroup("blue", 90, ("b1",)), ForwardedGroup("green", 10, ("g1", "g2"))),
            Serving("app:7 (1 healthy target) and app:9 (2 healthy targets) share the traffic"),
        ),
        (
            (ForwardedGroup("blue", 100, ("x1",)),),
            Serving("a target that is no task of the service serves all traffic: 1 healthy target"),
        ),
        (
            (ForwardedGroup("green", 10, ("g1",)), ForwardedGroup("blue", 90, ("b1",))),
            Serving("app:7 (1 healthy target) and app:9 (1 healthy target) share the traffic"),
        ),
        (
            (ForwardedGroup("blue", 1, ("b1",)), ForwardedGroup("green", 999, ())),
            Serving(
                "nobody serves 99 % of the traffic: the production listener forwards to green, "
                "which has no healthy target"
            ),
        ),
        ((), Serving("nobody serves: the production listener forwards to no target group")),
    ],
)
def test_who_serves(led: tuple[ForwardedGroup, ...], found: Serving) -> None:
    assert who_serves(led, REVISIONS) == found
