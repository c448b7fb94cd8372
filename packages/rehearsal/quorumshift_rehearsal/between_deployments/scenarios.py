"""The table of scenarios: events that happen between deployments, and their expected results.

``triggers.py`` causes the events, ``rehearse --help`` lists them, and ``make bench ARGS='--only
between'`` compares the actual results with the expected ones.
"""

import difflib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from quorumshift_rehearsal.between_deployments.service_state import ExpectedState
from quorumshift_rehearsal.samples import ON_SPOT, SHORT_LOCKS

if TYPE_CHECKING:  # the command shows its help without reading any configuration
    from quorumshift.config import Configuration

SPOT_SPEED = 5.0
"""A clock speed at which Fargate Spot's two-minute warning lasts 24 real seconds. Reacting to the
warning takes real time: etcd waits five seconds before it admits a member."""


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
    """An event between deployments, and its expected result.

    ``about``: the description that the user sees.
    ``trigger``: the event to cause.
    ``tasks``: the number of tasks at the start.
    ``end``: the state that the service must reach.
    ``wanted``: the desired counts that the operator sets, in order.
    ``minutes``: the time limit for reaching ``end``, in simulated minutes.
    ``speed``: the default number of simulated seconds per real second.
    ``changes``: configuration overrides, by dotted key.
    ``loses_quorum``: whether the scenario loses the quorum on purpose.
    ``sample``: the only sample that supports the scenario, or empty if all do. This doesn't
    restrict the user's own command.
    """

    name: str
    about: str
    trigger: Trigger
    tasks: int
    end: ExpectedState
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

    def overrides(self, configuration: Configuration) -> dict[str, Any]:
        """Return the scenario's configuration overrides. They widen the auto scaling limits to
        cover every desired count, because auto scaling would otherwise undo the operator's change.
        """
        overrides = dict(self.changes)
        if configuration.scaling.enabled:
            counts = (self.tasks, *self.wanted)
            if min(counts) < configuration.scaling.minimum:
                overrides["scaling.minimum"] = min(counts)
            if max(counts) > configuration.scaling.maximum:
                overrides["scaling.maximum"] = max(counts)
        return overrides


def _build_spot_scenario(name: str, description: str, trigger: Trigger) -> Scenario:
    return Scenario(
        name,
        description,
        trigger,
        3,
        ExpectedState(3),
        minutes=10,
        speed=SPOT_SPEED,
        changes=ON_SPOT,
    )


SCENARIOS = {
    scenario.name: scenario
    for scenario in (
        Scenario(
            "scale-in",
            "an operator scales in from 7 tasks to 3",
            Trigger.SCALE,
            7,
            ExpectedState(3),
            (3,),
        ),
        Scenario(
            "scale-out",
            "an operator scales out from 3 tasks to 7",
            Trigger.SCALE,
            3,
            ExpectedState(7),
            (7,),
        ),
        Scenario(
            "saw-tooth",
            "an operator scales from 3 to 7 and back, twice",
            Trigger.SCALE,
            3,
            ExpectedState(3),
            (7, 3, 7, 3),
        ),
        _build_spot_scenario(
            "spot-follower", "Spot interruption of a follower", Trigger.INTERRUPT_FOLLOWER
        ),
        _build_spot_scenario(
            "spot-leader", "Spot interruption of the leader", Trigger.INTERRUPT_LEADER
        ),
        _build_spot_scenario(
            "spot-two-at-once", "Spot interruption of two of three tasks", Trigger.INTERRUPT_BOTH
        ),
        Scenario(
            "retirement", "AWS retires the leader's task", Trigger.RETIRE, 3, ExpectedState(3)
        ),
        Scenario(
            "retirement-of-all",
            "AWS schedules every task for retirement",
            Trigger.RETIRE_ALL,
            3,
            ExpectedState(3),
            minutes=480,
        ),
        Scenario(
            "draining",
            "all EC2 instances are drained (rolling only)",
            Trigger.DRAIN,
            3,
            ExpectedState(3),
            minutes=480,
        ),
        Scenario(
            "replace", "an operator replaces the leader", Trigger.REPLACE, 3, ExpectedState(3)
        ),
        Scenario(
            "zone-lost",
            "the leader's Availability Zone fails",
            Trigger.LOSE_ZONE,
            5,
            ExpectedState(5),
        ),
        Scenario(
            "rebalance",
            "a failed Availability Zone recovers",
            Trigger.REBALANCE,
            5,
            ExpectedState(5, voters=3, spread=True),
            changes={"raft.voters": "3"},
        ),
        Scenario(
            "locks-expire-functions-down",
            "scale-in from 7 tasks to 3 while Lambda is down",
            Trigger.SCALE_UNGUARDED,
            7,
            ExpectedState(3),
            (3,),
            changes=SHORT_LOCKS,
        ),
        Scenario(
            "lost-quorum-recover",
            "two of three voters are lost at once",
            Trigger.LOSE_QUORUM,
            3,
            ExpectedState(3),
            speed=SPOT_SPEED,
            loses_quorum=True,
        ),
        Scenario(
            "all-lost-restore",
            "every task is lost at once",
            Trigger.LOSE_ALL,
            3,
            ExpectedState(3),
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
            ExpectedState(3),
            (3,),
        ),
    )
}


def parse_scenario(text: str) -> Scenario:
    """Look up a scenario by name, or raise a ``ValueError`` that lists the valid names."""
    if text in SCENARIOS:
        return SCENARIOS[text]
    matches = difflib.get_close_matches(text, SCENARIOS, 1)
    suggestion = f"did you mean {matches[0]}? " if matches else ""
    raise ValueError(f"unknown scenario {text!r}; {suggestion}choose one of {', '.join(SCENARIOS)}")


def format_scenario_table() -> str:
    """List the scenarios for ``--help``, one per line, within 80 columns."""
    lines = ["scenarios for --between:"]
    lines += [f"  {name:<29}{scenario.about}" for name, scenario in SCENARIOS.items()]
    return "\n".join(lines)
