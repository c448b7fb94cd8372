"""Which revision serves is measured until it is the right one, but not for ever."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import pytest

from quorumshift.domain.deployment.serving import ForwardedGroup
from quorumshift.domain.errors import TrafficAstray
from quorumshift.usecases.ending import PATIENCE_SECONDS, TrafficMeter

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/app:"


@dataclass
class Balanced:
    """A service whose green targets become healthy after some seconds."""

    healthy_at: float
    time: float = 0.0

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds

    def leads_to(self) -> tuple[ForwardedGroup, ...]:
        return (ForwardedGroup("app-green", 100, ("g1",) if self.time >= self.healthy_at else ()),)

    def revisions(self) -> Mapping[str, str]:
        return {"g1": f"{ARN}9"}


def test_targets_that_become_healthy_are_waited_for() -> None:
    world = Balanced(healthy_at=12)
    found = TrafficMeter(world, world, world).require(f"{ARN}9")
    assert found == "app:9 serves all traffic: 1 healthy target"
    assert world.time == 15


@pytest.mark.parametrize(("revision", "healthy_at"), [("9", 1e9), ("7", 0)])
def test_what_does_not_come_is_told_with_what_was_seen(revision: str, healthy_at: float) -> None:
    world = Balanced(healthy_at, time=1000)
    with pytest.raises(TrafficAstray) as caught:
        TrafficMeter(world, world, world).require(f"{ARN}{revision}")
    assert world.time == 1000 + PATIENCE_SECONDS
    assert f"app:{revision} should serve all traffic, but" in str(caught.value)
    seen = "app:9 serves all traffic" if healthy_at == 0 else "forwards to app-green, which has no"
    assert seen in str(caught.value)


def test_an_end_is_reached_whatever_cannot_be_measured() -> None:
    class Broken(Balanced):
        def leads_to(self) -> tuple[ForwardedGroup, ...]:
            raise OSError("no answer")

    world = Broken(0)
    said = TrafficMeter(world, world, world).describe()
    assert said == "Which revision serves could not be measured: OSError: no answer"


@pytest.mark.parametrize(
    ("leads", "said"),
    [
        ((), "Nobody"),
        ((ForwardedGroup("app-green", 100, ("g1",)),), "app:9 serves all traffic"),
    ],
)
def test_it_is_said_in_a_sentence(leads: tuple[ForwardedGroup, ...], said: str) -> None:
    class Leads(Balanced):
        def leads_to(self) -> tuple[ForwardedGroup, ...]:
            return leads

    world = Leads(0)
    assert TrafficMeter(world, world, world).describe().startswith(said)
