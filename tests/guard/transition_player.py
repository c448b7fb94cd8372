"""TODO"""

from dataclasses import replace

from quorumshift.domain.request.request import Request
from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import (
    Completed,
    FailureDetected,
    Observed,
    Orphaned,
    Stopped,
    Straggling,
    Stuck,
)
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.versions import MINOR, IrreversibleUpgrades
from tests.guard.situations import follow, situation

SHOWN = {
    "old": "good0 good0",
    "begun": "good0 good0 > new1",
    "mixed": "good0 new1 > new1",
    "new": "new1 new1",
    "back": "good0 new1 > good0",
    "fix": "good0 new1 > fix2",
    "fixing": "fix2 new1 > fix2",
    "re": "new1 good2 > good2",
    "moved": "good0 moved1 > moved1",
    "one-done": "new1 | good0 > new2",
}
EVENTS = {
    "observe": Observed,
    "complete": Completed,
    "condemn": lambda id: FailureDetected(id, "it crashed"),
    "urge": lambda id: FailureDetected(id, "the locks run out", urgent=True),
    "stick": lambda id: Stuck(id, "no node was replaced"),
    "stop": Stopped,
    "straggle": Straggling,
    "orphan": Orphaned,
    "deploy": lambda _: replace(follow("ours", "fix", automatic=False), request=Request("rolling")),
    "resume": lambda _: follow("resumed", automatic=False),
    "again": lambda _: follow("second", "fix"),
    "revert": lambda _: follow("second", "good"),
}
KEYS = {
    "": {},
    "holds": {"roll_back_others": False},
    "gone": {"image_gone": "the image is gone"},
    "converts": {
        "static": True,
        "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=True),
    },
    "one-way": {
        "static": True,
        "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False),
    },
}


def play(steps="", keys="", first="begun"):
    """Follow the deployment ``first``, which has come after ``good0``, through the steps."""
    shown, keys = SHOWN[first], {"roll_back_others": True, **KEYS[keys]}
    state = GuardState().with_good_versions(
        situation("|".join(["good0"] * len(shown.split("|")))).services
    )
    found = apply_event(state, follow("first", shown.split()[-1][:-1]), situation(shown, **keys))
    for name, shown in map(str.split, filter(None, steps.split(","))):
        event, at = EVENTS[name](found.state.record.id), situation(SHOWN[shown], **keys)
        found = apply_event(found.state, event, at)
        if name != "orphan":  # the next one is of its rollback
            assert (
                apply_event(found.state, event, at).state.record.status is found.state.record.status
            )
    return found
