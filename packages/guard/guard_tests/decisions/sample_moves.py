"""Runs ``next_move``, which chooses the next lock or membership step, on a sketch.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.observations import FAR_FUTURE, build_observation, reporting
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions.nodes import next_move

STEADY, THREE_OUTDATED = "good0 good0 good0", "good0 good0 good0 > new1"
THREE_OLD_ONE_NEW, THREE_OLD_TWO_NEW = (
    "good0 good0 good0 new1 > new1",
    "good0 good0 good0 new1 new1 > new1",
)
BAKING, HELD = Gate(Rule.BAKING, "It bakes."), Gate(Rule.HELD, "It is held.")
LAGS, PROTECTED_EXTERNALLY = reporting(unhealthy_reason="lags"), {"foreign_until": FAR_FUTURE}
DECLARED = {"managed": False, "cluster": {"membership": MemberListSource.DECLARED}}


def choose_move(
    text, gate=None, *, managed=True, divergent_ids=(), proving=(), service=None, **keys
):
    """Return the next move for the sketch ``text``.

    ``service`` overrides ``ServiceTasks`` fields for all services, or maps a service's name to its
    overrides. ``divergent_ids`` lists the members whose data differs, and ``proving`` the tasks
    that haven't passed a bake. Tasks are written as their addresses.
    """
    desired = 1 if "|" in text else 3
    observed = build_observation(text, **{"desired": desired} | keys)
    tasks = {
        task.address: task.arn
        for service_state in observed.services
        for task in service_state.tasks
    }

    def apply_overrides(original):
        overrides = (service or {}).get(original.name, service or {})
        fields = {key: value for key, value in overrides.items() if not key[-1].isdigit()}
        for key in fields.keys() & {"unproven", "unlocked"}:
            fields[key] = frozenset(tasks[address] for address in fields[key].split())
        if "due" in fields:
            fields["due"] = {tasks[address]: why for address, why in fields["due"].items()}
        return replace(original, **fields)

    service_tasks, proving = (
        list(map(apply_overrides, observed.tasks)),
        [tasks[address] for address in proving],
    )
    return next_move(
        observed.analysis,
        service_tasks,
        gate,
        managed=managed,
        divergent_ids=divergent_ids,
        proving=proving,
    )


def find_blocking_rule(*arguments, **keys):
    """Return the rule that blocks the next node's replacement, if any."""
    return choose_move(*arguments, **keys).due[0].rule


def list_move_flags(*arguments, **keys):
    """Return the names of the move's true flags, separated by spaces."""
    move = choose_move(*arguments, **keys)
    return " ".join(
        name
        for name in ("shared", "at_rest", "is_fully_healthy", "pending", "compare")
        if getattr(move, name)
    )
