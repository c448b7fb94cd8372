"""What can happen to a service between two deployments, and how each must end: as data.

``triggers.py`` does it, ``rehearse --help`` lists it, and
``make bench ARGS='--only between'`` compares it with what comes of each.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from quorumshift_rehearsal.between_deployments.picture import End
from quorumshift_rehearsal.samples import ON_SPOT, SHORT_LOCKS

if TYPE_CHECKING:  # the command shows its help without reading any configuration
    from quorumshift.config import Configuration

SPOT_SPEED = 5.0
"""The two minutes that a task on Fargate Spot has are then 24 real seconds. What is done in them
takes real time: etcd waits five seconds before it admits a member."""


class Trigger(StrEnum):
    """What happens to the service."""

    SCALE = "an operator changes the desired count"
    SCALE_UNHEARD = "an operator changes the desired count while EventBridge drops every event"
    SCALE_UNGUARDED = "an operator changes the desired count during a long Lambda outage"
    INTERRUPT_FOLLOWER = "a follower gets a Spot interruption"
    INTERRUPT_LEADER = "the leader gets a Spot interruption"
    INTERRUPT_BOTH = "the leader and a follower get Spot interruptions"
    RETIRE = "AWS retires the leader's task"
    RETIRE_ALL = "AWS schedules every task for retirement"
    DRAIN = "every EC2 instance is drained and replaced"
    LOSE_ZONE = "the leader's Availability Zone fails"
    REBALANCE = "a failed Availability Zone recovers"
    REPLACE = "an operator replaces the leader"
    LOSE_QUORUM = "the leader's zone and another voter fail, and an operator runs recover"
    LOSE_ALL = "every task is lost, and an operator restores the latest snapshot"


@dataclass(frozen=True, slots=True)
class Scenario:
    """One row of the table.

    ``about``: what happens, for the operator.
    ``trigger``: the same, for a program.
    ``tasks``: how many run and vote when it begins.
    ``end``: what must be seen in the end.
    ``wanted``: desired counts that the operator sets, one after another.
    ``minutes``: AWS's minutes in which the end must come.
    ``speed``: AWS's seconds in a real one, unless the command says otherwise.
    ``changes``: in the service's configuration, as dotted keys.
    ``loses_quorum``: the quorum is lost, as it never is otherwise.
    ``sample``: the only one that can play it; empty: each can.
    """

    name: str
    about: str
    trigger: Trigger
    tasks: int
    end: End
    wanted: tuple[int, ...] = ()
    minutes: int = 60
    speed: float = 60.0
    changes: Mapping[str, Any] = field(default_factory=dict)
    loses_quorum: bool = False
    sample: str = ""

    @property
    def is_maintenance(self) -> bool:
        """Whether AWS is going to stop all tasks, and the guard must deploy before that."""
        return self.trigger in (Trigger.RETIRE_ALL, Trigger.DRAIN)

    def overrides(self, plain: Configuration) -> dict[str, Any]:
        """What to change in the service's configuration. Automatic scaling must allow every count
        that the operator sets: it would bring the service back between its limits."""
        changed = dict(self.changes)
        if plain.scaling.enabled:
            counts = (self.tasks, *self.wanted)
            if min(counts) < plain.scaling.minimum:
                changed["scaling.minimum"] = min(counts)
            if max(counts) > plain.scaling.maximum:
                changed["scaling.maximum"] = max(counts)
        return changed


def _spot(name: str, about: str, trigger: Trigger) -> Scenario:
    return Scenario(name, about, trigger, 3, End(3), minutes=10, speed=SPOT_SPEED, changes=ON_SPOT)


SCENARIOS = {
    scenario.name: scenario
    for scenario in (
        Scenario(
            "scale-in", "an operator scales in from 7 tasks to 3", Trigger.SCALE, 7, End(3), (3,)
        ),
        Scenario(
            "scale-out", "an operator scales out from 3 tasks to 7", Trigger.SCALE, 3, End(7), (7,)
        ),
        Scenario(
            "saw-tooth",
            "an operator scales from 3 to 7 and back, twice",
            Trigger.SCALE,
            3,
            End(3),
            (7, 3, 7, 3),
        ),
        _spot("spot-follower", "Spot interruption of a follower", Trigger.INTERRUPT_FOLLOWER),
        _spot("spot-leader", "Spot interruption of the leader", Trigger.INTERRUPT_LEADER),
        _spot(
            "spot-two-at-once", "Spot interruption of two of three tasks", Trigger.INTERRUPT_BOTH
        ),
        Scenario("retirement", "AWS retires the leader's task", Trigger.RETIRE, 3, End(3)),
        Scenario(
            "retirement-of-all",
            "AWS schedules every task for retirement",
            Trigger.RETIRE_ALL,
            3,
            End(3),
            minutes=480,
        ),
        Scenario(
            "draining",
            "all EC2 instances are drained (rolling only)",
            Trigger.DRAIN,
            3,
            End(3),
            minutes=480,
        ),
        Scenario("replace", "an operator replaces the leader", Trigger.REPLACE, 3, End(3)),
        Scenario("zone-lost", "the leader's Availability Zone fails", Trigger.LOSE_ZONE, 5, End(5)),
        Scenario(
            "rebalance",
            "a failed Availability Zone recovers",
            Trigger.REBALANCE,
            5,
            End(5, voters=3, spread=True),
            changes={"raft.voters": "3"},
        ),
        Scenario(
            "locks-expire-functions-down",
            "scale-in from 7 tasks to 3 while Lambda is down",
            Trigger.SCALE_UNGUARDED,
            7,
            End(3),
            (3,),
            changes=SHORT_LOCKS,
        ),
        Scenario(
            "lost-quorum-recover",
            "two of three voters are lost at once",
            Trigger.LOSE_QUORUM,
            3,
            End(3),
            speed=SPOT_SPEED,
            loses_quorum=True,
        ),
        Scenario(
            "all-lost-restore",
            "every task is lost at once",
            Trigger.LOSE_ALL,
            3,
            End(3),
            speed=SPOT_SPEED,
            changes={"raft.snapshot_days": 1},
            loses_quorum=True,
            sample="etcd",
        ),
        Scenario(
            "events-dropped",
            "scale-in from 7 to 3 with no EventBridge events",
            Trigger.SCALE_UNHEARD,
            7,
            End(3),
            (3,),
        ),
    )
}


def parse_scenario(text: str) -> Scenario:
    """Raises ``ValueError`` with one line that says what can be typed instead."""
    if text in SCENARIOS:
        return SCENARIOS[text]
    close = difflib.get_close_matches(text, SCENARIOS, 1)
    meant = f"did you mean {close[0]}? " if close else ""
    raise ValueError(f"unknown scenario {text!r}; {meant}choose one of {', '.join(SCENARIOS)}")


def table() -> str:
    """All scenarios, a line each, for a command's help on 80 columns."""
    lines = ["scenarios for --between:"]
    lines += [f"  {name:<29}{scenario.about}" for name, scenario in SCENARIOS.items()]
    return "\n".join(lines)
