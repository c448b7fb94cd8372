"""Tests the ``rehearse --between`` scenarios: their names, configuration overrides and end states.

``ExpectedState(3)`` is an expected end state with three tasks. Its ``explain_mismatch`` method
describes how a cluster differs from that state, or returns "" if they match. ``Task`` takes an
address, a zone and whether the task is locked.
"""

import re

import pytest

from quorumshift.config import load
from quorumshift_rehearsal.between_deployments.scenario_run import build_scenario_mode
from quorumshift_rehearsal.between_deployments.scenarios import (
    SCENARIOS,
    format_scenario_table,
    parse_scenario,
)
from quorumshift_rehearsal.between_deployments.service_state import (
    ExpectedState,
    ServiceState,
    Task,
)
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.samples import ETCD, SNAKETRON, Sample

pytestmark = pytest.mark.extended

ZONES = "abc"


def make_cluster_picture(
    *addresses: str, leader: str | None = "", **changed: object
) -> ServiceState:
    """Return a cluster of locked voters, spread over three zones. The first is the leader by
    default."""
    tasks = [Task(address, ZONES[n % 3], locked=True) for n, address in enumerate(addresses)]
    leader = addresses[0] if leader == "" else leader
    values = {"tasks": tuple(tasks), "voters": frozenset(addresses), "leader": leader}
    return ServiceState(**(values | changed))


def test_healthy_cluster_matches_the_expected_end_state() -> None:
    assert ExpectedState(3, spread=True).explain_mismatch(make_cluster_picture("1", "2", "3")) == ""


@pytest.mark.parametrize(
    ("seen", "lacks"),
    [
        (make_cluster_picture("1", "2"), "2 tasks are running instead of 3"),
        (
            make_cluster_picture("1", "2", "3", voters=frozenset("1234")),
            "4 is a voter but has no task",
        ),
        (
            make_cluster_picture("1", "2", "3", voters=frozenset("12")),
            "3 is running but is not a voter",
        ),
        (make_cluster_picture("1", "2", "3", silent=frozenset("2")), "2 is not responding"),
        (
            make_cluster_picture("1", "2", "3", ending=frozenset("1")),
            "1 should have stopped but is still running",
        ),
        (make_cluster_picture("1", "2", "3", leader=None), "there is no leader"),
        (
            make_cluster_picture(
                "1", "2", "3", tasks=tuple(Task(each, each, each != "2") for each in "123")
            ),
            "2 is a voter but is not locked",
        ),
    ],
)
def test_each_difference_from_the_end_state_is_described(seen: ServiceState, lacks: str) -> None:
    assert ExpectedState(3).explain_mismatch(seen) == lacks


def test_end_state_can_require_an_unlocked_non_voting_task() -> None:
    some = ExpectedState(4, voters=3)
    tasks = tuple(Task(address, "a", address != "4") for address in "1234")
    assert (
        some.explain_mismatch(make_cluster_picture(*"1234", tasks=tasks, voters=frozenset("123")))
        == ""
    )
    assert some.explain_mismatch(make_cluster_picture(*"1234", tasks=tasks)) == (
        "4 tasks are voters instead of 3; 4 is a voter but is not locked"
    )
    idle = make_cluster_picture(*"1234", voters=frozenset("123"))
    assert some.explain_mismatch(idle) == "4 is locked but is not a voter"


def test_majority_in_one_zone_fails_the_end_state_only_if_spread_is_required() -> None:
    crowded = tuple(Task(address, zone, True) for address, zone in ("1a", "2b", "3b"))
    seen = make_cluster_picture("1", "2", "3", tasks=crowded)
    assert (
        ExpectedState(3, spread=True).explain_mismatch(seen)
        == "the cluster would lose quorum if b failed"
    )
    assert ExpectedState(3).explain_mismatch(seen) == ""


def test_seven_voters_are_spread_over_three_zones() -> None:
    assert ExpectedState(7, spread=True).explain_mismatch(make_cluster_picture(*"1234567")) == ""


def test_unknown_scenario_is_rejected_with_a_suggestion() -> None:
    with pytest.raises(ValueError, match=r"did you mean scale-in\? choose one of scale-in, "):
        parse_scenario("scalein")


def test_help_lists_every_scenario() -> None:
    text = format_scenario_table()
    assert all(f"\n  {name} " in text for name in SCENARIOS)
    assert max(map(len, text.splitlines())) < 80
    assert "%" not in text  # argparse would read it as a format


@pytest.mark.parametrize(
    ("name", "sample"),
    [
        (name, sample)
        for name, scenario in SCENARIOS.items()
        for sample in (ETCD, SNAKETRON)
        if scenario.sample in ("", sample.name)
    ],
)
def test_scenario_overrides_are_valid_for_each_sample_service(name: str, sample: Sample) -> None:
    """The auto scaling limits must also allow every desired count that the scenario sets."""
    scenario = SCENARIOS[name]
    options = Options(
        scenario.tasks, 1, 50, 60, None, sample.configuration, build_scenario_mode(scenario)
    )
    described = load(sample.configuration, overrides=options.overrides)
    assert described.service.desired_count == scenario.tasks
    if described.scaling.enabled:
        assert described.scaling.minimum <= min(scenario.tasks, *scenario.wanted, 9)
        assert described.scaling.maximum >= max(scenario.tasks, *scenario.wanted, 0)


def test_scenario_raises_the_scaling_maximum_to_fit_its_task_count() -> None:
    narrow = load(SNAKETRON.configuration, overrides={"scaling.minimum": 3, "scaling.maximum": 5})
    # This scenario starts with seven tasks.
    assert SCENARIOS["scale-in"].overrides(narrow) == {"scaling.maximum": 7}


def test_spot_scenarios_run_on_spot() -> None:
    spot = [name for name in SCENARIOS if re.match("spot-", name)]
    assert spot
    for name in spot:
        changed = SCENARIOS[name].overrides(load(ETCD.configuration))
        assert changed["service.capacity_providers"] == {"FARGATE_SPOT": 1}
