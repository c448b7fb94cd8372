"""TODO"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.rules import Gate, Rule
from quorumshift.guard.decisions.nodes import next_move
from tests.guard.observations import LATER, observation, says

STEADY, OLD = "good0 good0 good0", "good0 good0 good0 > new1"
SWAP, SPARES = "good0 good0 good0 new1 > new1", "good0 good0 good0 new1 new1 > new1"
BAKING, HELD = Gate(Rule.BAKING, "It bakes."), Gate(Rule.HELD, "It is held.")
LAGS, PINNED = says(unhealthy_reason="lags"), {"foreign_until": LATER}
DECLARED = {"managed": False, "cluster": {"membership": MemberListSource.DECLARED}}


def moved(text, gate=None, *, managed=True, odd=(), proving=(), service=None, **keys):
    """``service``: fields of each service, or by its name. Tasks are named by their addresses."""
    desired = 1 if "|" in text else 3
    seen = observation(text, **{"desired": desired} | keys)
    tasks = {task.address: task.arn for one in seen.services for task in one.tasks}

    def changed(one):
        given = (service or {}).get(one.name, service or {})
        fields = {key: value for key, value in given.items() if not key[-1].isdigit()}
        for key in fields.keys() & {"unproven", "unlocked"}:
            fields[key] = frozenset(tasks[at] for at in fields[key].split())
        if "due" in fields:
            fields["due"] = {tasks[at]: why for at, why in fields["due"].items()}
        return replace(one, **fields)

    each, proving = list(map(changed, seen.tasks)), [tasks[one] for one in proving]
    return next_move(seen.analysis, each, gate, managed=managed, odd=odd, proving=proving)


def rule(*arguments, **keys):
    return moved(*arguments, **keys).due[0].rule


def flags(*arguments, **keys):
    move = moved(*arguments, **keys)
    return " ".join(
        n for n in ("shared", "at_rest", "whole", "pending", "compare") if getattr(move, n)
    )
