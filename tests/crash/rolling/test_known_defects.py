"""Schedules in which the guard keeps the quorum, but breaks another promise.

Each is a strict expected failure. When one is mended, move it to the bad days of test_rolling.py.
They are written out, because a seed gives another schedule once the guard makes other calls.
"""

import pytest

from tests.crash.campaign import run
from tests.crash.faults import read
from tests.crash.rolling.world import KINDS

SEEDS = {
    # The record has wrong revisions from before, so a node is released during the bake.
    701057: (
        "each-joining,outside,deaf",
        5,
        "bad:hangs@0+60 breaker@0 update@1009.7 outage:raft@1062.4+40#5 reused@1070.4#3",
        "unbaked",
    ),
    710353: (
        "static,outside,deaf",
        5,
        "bad:hangs@0+25 breaker@0 update@1137 stop:deploy@1071.8 task@1072.8#3",
        "unbaked",
    ),
    711411: (
        "each-joining,outside,deaf",
        4,
        "bad:hangs@0+60 update@951.1 checks@0 task@984.8#3 scaleOut@987.8#1",
        "unbaked",
    ),
    # A crash counts only if a poll has seen the vote.
    702162: ("each,outside", 4, "bad:voter@0+8 refused@311 outage:sns@105.9+86.3", "bad"),
    # ECS returns to a bad revision, and its hung node stays.
    700435: (
        "each-stop-first,outside,deaf",
        3,
        "bad:hangs@0+280 update@769.1 misled@989.3+400#1 stop:deployment@997.3",
        "astray",
    ),
    705077: (
        "each-stop-first,outside",
        3,
        "bad:hangs@0+280 misled@391.4+400#1 stop:deploy@394.4#5 stop:deployment@395.4#2",
        "astray",
    ),
    # The last message is not true.
    700217: ("each,outside,deaf", 5, "update@947.5 retire@363.7+10800 reused@948.8#4", "true"),
    701154: (
        "static,outside,older,stingy",
        4,
        "bad:voter@0+8 update@428.9 outage:application-autoscaling@361.3+211.3"
        " scaleIn@295#2 stop:deployment@443.4#1",
        "true",
    ),
}
"""Seed → engine, size, faults, and the judge that objects."""


class KnownDefect(Exception):
    """Only this is expected. Whatever else goes wrong fails the test."""


@pytest.mark.xfail(strict=True, raises=KnownDefect, reason="the guard guesses what was good")
@pytest.mark.parametrize("seed", SEEDS)
def test_every_judge_is_satisfied(seed):
    engine, size, faults, judge = SEEDS[seed]
    ran = run(read(faults, KINDS), size, engine=f"rolling:{engine}")
    assert ran.forced == ""
    assert {kind.split()[0] for kind in ran.kinds} <= {judge}, ran.wrong
    if ran.wrong:
        raise KnownDefect(ran.wrong)
