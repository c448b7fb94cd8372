"""What the rolling scheduler starts and stops, without processes.

A task is its deployment's letter (``n`` is the primary), its state, and ``!`` if it is protected.
"""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from awsstage.ecs.rolling.decision import (
    Decision,
    Deployment,
    State,
    Task,
    compute_task_limits,
    decide,
)

STATES = dict(zip("~+r-x", State, strict=True))
"""Starting, healthy, retiring, unhealthy, stopping."""


def decided(desired: int, percents: str, tasks: str, *, launches: bool = True) -> Decision:
    seen = [
        Task(f"{word} {n}", word[0], STATES[word[1]], word.endswith("!"))
        for n, word in enumerate(tasks.split())
    ]
    old = [Deployment(name, desired) for name in sorted({t.deployment for t in seen} - {"n"})]
    least, most = map(int, percents.split("/"))
    return decide(
        Deployment("n", desired, launches), old, seen, *compute_task_limits(desired, least, most)
    )


def words(tasks: tuple[Task, ...]) -> str:
    return " ".join(task.id.split()[0] for task in tasks)


@pytest.mark.parametrize(
    ("desired", "percents", "tasks", "start", "stop"),
    [
        (1, "0/100", "o+", "", "o+"),
        (1, "0/100", "ox", "", ""),
        (1, "0/100", "", "n", ""),
        (1, "100/200", "o+", "n", ""),
        (1, "100/200", "n~ o+", "", ""),
        (1, "100/200", "n+ o+", "", "o+"),
        (4, "50/100", "o+ o+ o+ o+", "", "o+ o+"),
        (3, "50/200", "o+ o+ o+", "nnn", "o+"),
        (3, "100/134", "o+ o+ o+", "n", ""),
        (3, "100/134", "n+ ox o+ o+", "", ""),
        # Protection holds against deployments and scale-in, and not against health checks.
        (1, "0/100", "o+!", "", ""),
        (3, "100/200", "n+ n+ n+ o+! o+ o+!", "", "o+"),
        (1, "100/200", "n+! n+ n~", "", "n~ n+"),
        (1, "100/200", "n+ o-!", "", "o-!"),
        (1, "100/200", "n+ o~!", "", ""),
        # An unhealthy task: its successor first, if there is room.
        (1, "100/200", "n-", "n", ""),
        (1, "100/200", "n- n~", "", ""),
        (1, "100/200", "n- n+", "", "n-"),
        (1, "100/200", "n- n-", "", "n-"),
        (3, "50/100", "n- n- n+", "", "n-"),
        (3, "50/100", "nx n- n+", "", ""),
        (1, "100/200", "n- o+", "", "n-"),
        # An old task is replaced from its own revision, while the minimum needs it.
        (3, "100/134", "n~ o+ o+", "o", ""),
        (3, "100/134", "n+ o+ o+", "n", ""),
        (1, "100/200", "nr", "n", ""),
        (1, "100/200", "nr n+", "", "nr"),
        (2, "50/100", "nr nr", "", "nr"),
        (2, "50/100", "nr n~", "", ""),
        # A second deployment.
        (1, "100/200", "p~ o+", "", "p~"),
        (1, "100/200", "p+! o+", "", "o+"),
    ],
)
def test_a_pass(desired: int, percents: str, tasks: str, start: str, stop: str) -> None:
    decision = decided(desired, percents, tasks)
    assert ("".join(decision.start), words(decision.stop)) == (start, stop)
    assert not decision.blocked


def test_a_failed_deployment_starts_nothing_and_stops_only_its_unhealthy_tasks() -> None:
    decision = decided(2, "0/200", "n- o+ o+", launches=False)
    assert (decision.start, words(decision.stop)) == ((), "n-")


def test_what_keeps_a_deployment_waiting() -> None:
    assert decided(3, "100/133", "o+ o+ o+").blocked
    assert decided(2, "75/100", "o+ o+").blocked
    assert words(decided(2, "100/200", "n+ n~ o+! o+!").held) == "o+! o+!"
    assert not decided(2, "100/200", "n~ n~ o+! o+!").held


@pytest.mark.parametrize("desired", range(1, 8))
def test_every_deployment_ends_and_stays_within_both_limits(desired: int) -> None:
    for percents in itertools.product((0, 34, 50, 67, 100), (100, 134, 150, 200)):
        least, most = compute_task_limits(desired, *percents)
        tasks = [Task(f"o{n}", "o", State.HEALTHY) for n in range(desired)]
        old, names = Deployment("o", desired), map(str, itertools.count())
        for _ in range(4 * desired):
            decision = decide(Deployment("n", desired), [old], tasks, least, most)
            old = replace(old, count=decision.old_count)
            kept = [t for t in tasks if t.state is not State.STOPPING and t not in decision.stop]
            assert sum(task.state is State.HEALTHY for task in kept) >= least
            assert len(tasks) + len(decision.start) <= most
            tasks = [replace(task, state=State.HEALTHY) for task in kept]
            tasks += [replace(task, state=State.STOPPING) for task in decision.stop]
            tasks += [Task(next(names), one, State.STARTING) for one in decision.start]
        assert decision.blocked == (least == most)
        assert [task.deployment for task in tasks] == ["o" if least == most else "n"] * desired
