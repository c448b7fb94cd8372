"""Model-checks the handover planner in every state (*world*) that an adversary can bring about.

``run`` raises ``InvariantViolation`` for an unsafe step or an endless loop (see ``check.py``).
``Rules((3, 5), 5, STRICT, faults=1)`` means three blue and five green tasks, a desired count of
five, and at most one fault (see ``worlds.py``).

``QUORUMSHIFT_MODEL_CHECK=full`` with ``--timeout 0`` also runs the largest scenarios: a million
worlds, which take most of an hour.

The other rules let locks expire (``clock``), keep ECS from starting tasks (``late``), let a stuck
reverse handover relax its policy (``last``), or sample one in ``one_in`` worlds after a fault.
"""

import os
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.policy import Policy
from tests.domain.handover.model.check import LACKS_A_SLOT, HandoverCheck, print_coverage
from tests.domain.handover.model.planted_bugs import BUGS, LIMITED, WORLDS
from tests.domain.handover.model.starts import (
    add_alarm,
    build_normal_start,
    limit_capabilities,
    list_all_starts,
    sample_starts,
)
from tests.domain.handover.model.worlds import BLUE, GREEN, VOTER, InvariantViolation, Nodes, Rules
from tests.domain.strategies import ETCD, LACKING, NEITHER, NO_LEARNERS, NO_TRANSFER

STRICT = Policy()
OWN_SNAPSHOTS = replace(ETCD, name="http", has_own_snapshots=True)
INFERRED = Policy(allow_inferred=True)
OLD_BLUE, OLD_GREEN, ALL_OLD = frozenset({BLUE}), frozenset({GREEN}), frozenset({BLUE, GREEN})
"""The colours whose nodes have limited capabilities."""
SMALL = Policy(tolerance=0, minimum_voters=1)
HEALTHY, THREE, FOUR, FIVE = (
    list_all_starts(n, n, unhealthy) for n, unhealthy in ((3, 0), (3, 1), (4, 1), (5, 1))
)
"""Every start with three healthy nodes a side, and with three, four and five of which one is
unhealthy."""

SETS: dict[str, tuple[Rules, list[Nodes]]] = {
    "one, every start": (Rules((1, 1), 1, SMALL, faults=1), list_all_starts(1, 1, unhealthy=1)),
    "one, unlocked": (
        Rules((1, 1), 1, replace(SMALL, allow_unlocked=True), faults=1),
        list_all_starts(1, 1, unhealthy=1),
    ),
    "two, every start": (Rules((2, 2), 2, SMALL, faults=1), list_all_starts(2, 2, unhealthy=1)),
    "three, every start, a fault": (Rules((3, 3), 3, STRICT, faults=1), THREE),
    "three, locks come to their end": (
        Rules((3, 3), 3, STRICT, clock=True),
        build_normal_start(3, 3),
    ),
    "three to five": (Rules((3, 5), 5, STRICT), build_normal_start(3, 5)),
    "five to three": (Rules((5, 3), 3, STRICT, faults=1), build_normal_start(5, 3)),
    "four, some starts": (
        Rules((4, 4), 4, STRICT, adversary=False),
        sample_starts(FOUR, 200),
    ),
    "four, some faults": (Rules((4, 4), 4, STRICT, faults=1, one_in=3), build_normal_start(4, 4)),
    "five, some starts": (
        Rules((5, 5), 5, STRICT, adversary=False),
        sample_starts(FIVE, 150),
    ),
    "five, some faults": (Rules((5, 5), 5, STRICT, faults=1, one_in=6), build_normal_start(5, 5)),
    "three, blue is limited, a fault": (
        Rules((3, 3), 3, INFERRED, faults=1, limited=OLD_BLUE),
        limit_capabilities(build_normal_start(3, 3), BLUE),
    ),
    "three, blue is limited, every start": (
        Rules((3, 3), 3, INFERRED, adversary=False, limited=OLD_BLUE),
        limit_capabilities(THREE, BLUE),
    ),
    "three, green is limited, every healthy start": (
        Rules((3, 3), 3, INFERRED, adversary=False, limited=OLD_GREEN),
        limit_capabilities(HEALTHY, GREEN),
    ),
    "three, all are limited, every healthy start": (
        Rules((3, 3), 3, INFERRED, adversary=False, limited=ALL_OLD),
        limit_capabilities(HEALTHY, BLUE, GREEN),
    ),
}

SETS |= {
    "three, ECS starts no task of one that is missing": (
        Rules((3, 3), 3, STRICT, faults=1, late=True, last=True),
        list_all_starts(2, 3, unhealthy=0),
    ),
    "three, a voter is cut off": (
        Rules((3, 3), 3, STRICT, faults=1, cuts=True, last=True, late=True),
        sample_starts(HEALTHY, 12),
    ),
    "three, an alarm": (Rules((3, 3), 3, STRICT, faults=1), add_alarm(build_normal_start(3, 3))),
    "three, an alarm on the way": (
        Rules((3, 3), 3, STRICT, faults=1, alarms=True),
        build_normal_start(3, 3),
    ),
    "three, a step is refused for good": (
        Rules((3, 3), 3, STRICT, faults=1, refusing=True, last=True),
        build_normal_start(3, 3),
    ),
    "three, an address is used again": (
        Rules((3, 3), 3, STRICT, faults=1, reuse=True, last=True),
        build_normal_start(3, 3),
    ),
}
SETS |= {
    "three, no learners, a fault": (
        Rules((3, 3), 3, Policy(tolerance=0), NO_LEARNERS, faults=1),
        build_normal_start(3, 3),
    ),
    "three, no transfer, a fault": (
        Rules((3, 3), 3, Policy(tolerance=0), NO_TRANSFER, faults=1),
        build_normal_start(3, 3),
    ),
    "three, the team's own snapshots, a fault": (
        Rules((3, 3), 3, STRICT, OWN_SNAPSHOTS, faults=1),
        build_normal_start(3, 3),
    ),
    "three, the team's own snapshots, a step is refused for good": (
        Rules((3, 3), 3, STRICT, OWN_SNAPSHOTS, faults=1, refusing=True, last=True),
        build_normal_start(3, 3),
    ),
    "five, the team's own snapshots, some faults": (
        Rules((5, 5), 5, STRICT, OWN_SNAPSHOTS, faults=1, one_in=6),
        build_normal_start(5, 5),
    ),
    "four, neither, some faults": (
        Rules((4, 4), 4, STRICT, NEITHER, faults=1, one_in=8),
        build_normal_start(4, 4),
    ),
}
LARGE: dict[str, tuple[Rules, list[Nodes]]] = {
    "four, every start": (Rules((4, 4), 4, STRICT, adversary=False), FOUR),
    "five, every start": (Rules((5, 5), 5, STRICT, adversary=False), FIVE),
    "three, two faults": (Rules((3, 3), 3, STRICT, faults=2), HEALTHY),
    "four, a fault": (Rules((4, 4), 4, STRICT, faults=1), build_normal_start(4, 4)),
    "five, a fault": (Rules((5, 5), 5, STRICT, faults=1), build_normal_start(5, 5)),
    "three to five, a fault": (Rules((3, 5), 5, STRICT, faults=1), build_normal_start(3, 5)),
    "four, every start, a fault": (Rules((4, 4), 4, STRICT, faults=1), FOUR),
    "five, every start, a fault": (Rules((5, 5), 5, STRICT, faults=1), FIVE),
    "three, blue is limited, every start, a fault": (
        Rules((3, 3), 3, INFERRED, faults=1, limited=OLD_BLUE),
        limit_capabilities(THREE, BLUE),
    ),
    "three, green is limited, every start, a fault": (
        Rules((3, 3), 3, INFERRED, faults=1, limited=OLD_GREEN),
        limit_capabilities(THREE, GREEN),
    ),
    "three, all are limited, every start, a fault": (
        Rules((3, 3), 3, INFERRED, faults=1, limited=ALL_OLD),
        limit_capabilities(THREE, BLUE, GREEN),
    ),
    "five, blue is limited, a fault": (
        Rules((5, 5), 5, INFERRED, faults=1, limited=OLD_BLUE),
        limit_capabilities(build_normal_start(5, 5), BLUE),
    ),
}
LARGE |= {
    f"{word}, {lacks}, a fault": (
        Rules((size, size), size, STRICT, dialect, faults=1, last=True),
        build_normal_start(size, size),
    )
    for word, size in (("four", 4), ("five", 5))
    for lacks, dialect in LACKING.items()
}
if os.environ.get("QUORUMSHIFT_MODEL_CHECK") == "full":
    SETS |= LARGE


@pytest.mark.slow
@pytest.mark.parametrize("name", SETS)
def test_handover_is_safe_in_every_reachable_state_and_always_terminates(name: str) -> None:
    """Also, unless green voted from the start, no reverse handover runs out of lock slots."""
    rules, starts = SETS[name]
    check = HandoverCheck(rules)
    worlds = check.run(starts)
    print_coverage(name, worlds, check)
    assert worlds > len(starts)
    assert any(end.startswith("done") for end in check.ends)
    if not any(node.colour == GREEN and node.role == VOTER for one in starts for node in one):
        assert LACKS_A_SLOT not in check.ends


def test_at_least_50_planted_bugs_are_registered() -> None:
    assert len(BUGS) >= 50


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_the_check_finds_a_planted_bug(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each bug runs in a three-node service, in which the real planner passes (see the first
    test)."""
    make, flaw = BUGS[name]  # flaw is a pattern for the expected violation
    planner = make(monkeypatch)
    rules = Rules((3, 3), 3, STRICT, faults=1, clock=name == "does_not_look_when_locks_end")
    starts = build_normal_start(3, 3)
    if name in LIMITED:
        rules, starts = (
            replace(rules, policy=INFERRED, limited=OLD_BLUE),
            limit_capabilities(starts, BLUE),
        )
    if name in WORLDS:  # the bug needs one of the scenarios above
        rules, starts = SETS[WORLDS[name]]
    with pytest.raises(InvariantViolation, match=flaw):
        HandoverCheck(rules, planner=planner).run(starts)
