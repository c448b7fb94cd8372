"""Tests which tasks the rolling scheduler decides to start and stop, without running processes.

A task is written like ``o+!``, which is old, healthy and protected:

- The letter is its deployment: ``n`` is the new (primary) one, and ``o`` and ``p`` are older.
- The state is ``~`` starting, ``+`` healthy, ``r`` retiring, ``-`` unhealthy or ``x`` stopping.
- A final ``!`` means that the task is protected.
"""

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


def decide_from_sketch(
    desired: int, percents: str, tasks: str, *, launches: bool = True
) -> Decision:
    """Parse ``tasks`` and return the scheduler's decision. ``launches`` is false if the primary
    deployment has failed."""
    parsed_tasks = [
        Task(f"{word} {n}", word[0], STATES[word[1]], word.endswith("!"))
        for n, word in enumerate(tasks.split())
    ]
    old = [
        Deployment(name, desired)
        for name in sorted({task.deployment for task in parsed_tasks} - {"n"})
    ]
    minimum, maximum = map(int, percents.split("/"))
    return decide(
        Deployment("n", desired, launches),
        old,
        parsed_tasks,
        *compute_task_limits(desired, minimum, maximum),
    )


def format_tasks(tasks: tuple[Task, ...]) -> str:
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
        # Protection applies to deployments and scale-in, but not to failed health checks.
        (1, "0/100", "o+!", "", ""),
        (3, "100/200", "n+ n+ n+ o+! o+ o+!", "", "o+"),
        (1, "100/200", "n+! n+ n~", "", "n~ n+"),
        (1, "100/200", "n+ o-!", "", "o-!"),
        (1, "100/200", "n+ o~!", "", ""),
        # An unhealthy task's replacement starts first, if there is room.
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
def test_a_scheduler_pass_starts_and_stops_the_expected_tasks(
    desired: int, percents: str, tasks: str, start: str, stop: str
) -> None:
    """``start`` has the deployment's letter for each task to start."""
    decision = decide_from_sketch(desired, percents, tasks)
    assert ("".join(decision.start), format_tasks(decision.stop)) == (start, stop)
    assert not decision.blocked


def test_a_failed_deployment_starts_nothing_and_stops_only_its_unhealthy_tasks() -> None:
    decision = decide_from_sketch(2, "0/200", "n- o+ o+", launches=False)
    assert (decision.start, format_tasks(decision.stop)) == ((), "n-")


def test_a_decision_reports_when_percent_limits_or_protection_block_the_deployment() -> None:
    # Rounding makes the minimum and maximum task counts equal in these two cases.
    assert decide_from_sketch(3, "100/133", "o+ o+ o+").blocked
    assert decide_from_sketch(2, "75/100", "o+ o+").blocked
    # ``held`` lists the protected tasks that are in the way. None is until a new task is healthy.
    assert format_tasks(decide_from_sketch(2, "100/200", "n+ n~ o+! o+!").held) == "o+! o+!"
    assert not decide_from_sketch(2, "100/200", "n~ n~ o+! o+!").held


@pytest.mark.parametrize("desired", range(1, 8))
def test_a_deployment_stays_within_both_task_limits_and_finishes_unless_they_are_equal(
    desired: int,
) -> None:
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
