"""What was measured beside the peers, as tables."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from statistics import mean

from benchmarks.page import Section, measured_by, table
from benchmarks.peers.tools import OURS, PUBLIC_ACTION

MOST_RATIO = 0.8
"""Goal: the rollback after a stop with ECS, divided by that with CodeDeploy."""
_HEAD = (
    *("engine", "tool", "copies", "delay after a success, s: mean / p95", "mean ÷ ours"),
    *("calls", "÷ ours", "exit code: deployed / rolled back", "job cancelled: the deployment"),
)


@dataclass(frozen=True, slots=True)
class Reaction:
    """Of one copy of a tool. ``delay``: seconds from the deployment's end to the tool's. It and the
    exit ``code`` are ``None`` if the tool did not end."""

    tool: str
    delay: float | None
    code: int | None
    calls: int


@dataclass(frozen=True, slots=True)
class Measured:
    """Of one engine; times are in seconds. ``cancelled``: tool → what became of the deployment."""

    engine: str
    succeeded: list[Reaction] = field(default_factory=list)
    rolled_back: list[Reaction] = field(default_factory=list)
    cancelled: dict[str, str] = field(default_factory=dict)
    lasted: list[float] = field(default_factory=list)
    function_calls: list[float] = field(default_factory=list)
    stop_to_home: list[float] = field(default_factory=list)
    alarm_to_blue: list[float] = field(default_factory=list)


def report(codedeploy: Measured, ecs: Measured, no_action: str, command: str) -> Section:
    """``no_action``: why the public action did not run, if it did not."""
    engines = [
        (
            what,
            *(f"{mean(each):,.{digits}f}" for each in (one, other)),
            f"{mean(other) / mean(one):.2f}",
        )
        for what, digits, one, other in (
            ("the deployment that succeeds, s", 0, codedeploy.lasted, ecs.lasted),
            ("calls of our functions in it", 0, codedeploy.function_calls, ecs.function_calls),
            (
                "from an alarm to all traffic on blue, s",
                2,
                codedeploy.alarm_to_blue,
                ecs.alarm_to_blue,
            ),
            (
                "from a stop to all traffic back and all votes home, s",
                1,
                codedeploy.stop_to_home,
                ecs.stop_to_home,
            ),
        )
    ]
    parts = [
        f"{measured_by(command)}\n",
        table(_HEAD, [*_rows(codedeploy), *_rows(ecs)]),
        *([f"Not measured: {PUBLIC_ACTION}, because {no_action}.\n"] if no_action else []),
        table((f"mean of {len(ecs.lasted)}", "CodeDeploy", "ECS", "ECS ÷ CodeDeploy"), engines),
    ]
    ratio = mean(ecs.stop_to_home) / mean(codedeploy.stop_to_home)
    slow = f"after a stop ECS takes {ratio:.2f} of CodeDeploy's time (goal {MOST_RATIO})"
    return Section("\n".join(parts), (slow,) if ratio > MOST_RATIO else ())


def _rows(found: Measured) -> Iterator[tuple[str, ...]]:
    ours = [one for one in found.succeeded if one.tool == OURS]
    for tool in dict.fromkeys((OURS, *(one.tool for one in found.succeeded))):
        its = [one for one in found.succeeded if one.tool == tool]
        back = [one for one in found.rolled_back if one.tool == tool]
        calls = mean(one.calls for one in its)
        counted = f"{calls:.0f}", f"{calls / mean(one.calls for one in ours):.2f}"
        yield (
            *(found.engine, tool, str(len(its)), *_delay(its, ours)),
            *(("–", "–") if any(one.code is None for one in its) else counted),
            f"{_codes(its)} / {_codes(back)}",
            found.cancelled.get(tool, "(the tool was not waiting)"),
        )


def _delay(its: Sequence[Reaction], ours: Sequence[Reaction]) -> tuple[str, str]:
    """A tool that ends too early, or never, has not reacted: it gets no figure."""
    delays = sorted(one.delay for one in its if one.delay is not None)
    if len(delays) < len(its):
        return f"{len(its) - len(delays)} did not end", "–"
    if early := sum(delay < 0 for delay in delays):
        return f"{early} ended before the deployment, by up to {-delays[0]:.0f} s", "–"
    p95 = delays[math.ceil(0.95 * len(delays)) - 1]
    ratio = mean(delays) / mean(one.delay or math.nan for one in ours)
    return f"{mean(delays):.1f} / {p95:.1f}", f"{ratio:.2f}"


def _codes(its: Sequence[Reaction]) -> str:
    return ", ".join(sorted({"none" if one.code is None else str(one.code) for one in its}))
