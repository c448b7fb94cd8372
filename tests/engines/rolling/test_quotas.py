"""An account's limits: the calls that all its clusters share, and a service's deployments."""

from collections import Counter

import pytest

from tests.crash.faults import read
from tests.crash.rolling.world import KINDS, RollingWorld

CLUSTERS = 30
QUOTAS = {
    ("describe_services",): 20,
    ("list_tasks", "describe_tasks"): 20,
    ("get_task_protection", "update_task_protection"): 80,
    ("describe_alarms",): 9,
}
"""Calls that share a quota → how many a second (CloudWatch's "Quotas"; ECS API Reference, "Request
throttling")."""


def ends(world):
    ran = world.run()
    assert (ran.wrong, ran.forced) == ((), "")
    return [end for name, end in ran.ends.items() if name.startswith("deploy/")]


@pytest.mark.parametrize("shape", ["double", "static"])
def test_thirty_deployments_stay_within_each_quota(shape):
    world = RollingWorld(engine=f"rolling:{shape},outside")
    assert ends(world) == ["Deployed"]
    began, ended = world.first.started, world.first.stopped
    made = Counter(one.operation for one in world.calls.made if began <= one.at <= ended)
    rates = {calls: CLUSTERS * sum(made[n] for n in calls) / (ended - began) for calls in QUOTAS}
    assert {calls: rate for calls, rate in rates.items() if not 0 < rate < QUOTAS[calls]} == {}


@pytest.mark.parametrize(("faults", "end"), [("", "Deployed"), ("bad:voter@0+60", "RolledBack")])
def test_no_decision_reads_the_log(faults, end):
    world = RollingWorld(read(faults, KINDS), engine="rolling:static,outside")
    assert ends(world) == [end]
    read_by = {one.by for one in world.calls.made if one.operation == "get_log_events"}
    assert read_by <= {"VerifyOutcome", "VerifyRollback"}  # an older command's approval, to quote


@pytest.mark.parametrize("shape", ["double", "stop-first"])
def test_a_bad_version_is_rolled_back_when_ecs_takes_no_further_deployment(shape):
    world = RollingWorld(read("bad:voter@0+60", KINDS), engine=f"rolling:{shape},outside")
    world.service.most_deployments = 2
    assert ends(world) == ["RolledBack"]
    assert world.service.broken  # by ECS's own rollback
