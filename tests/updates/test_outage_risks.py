"""Tests that a stack update refuses an edit that would turn the next failure into data loss.

The running tasks pass any new health check, so only these rules can refuse it.
"""

import json
import re

import pytest

from quorumshift.updates.model import Edit
from quorumshift.updates.rules import list_refusals
from tests.updates.services import ENGINES, FakeService, make_edit

PATH, COMMAND = "service.health_path", "service.health_command"
WITHOUT_QUORUM = "/health?serializable=true"
ALWAYS = "/health?serializable=true&exclude=NOSPACE"
PLAIN_ETCD = {"service.port": 2379, PATH: "/livez"}
LAUNCHER = {
    PATH: "/livez",
    COMMAND: ["quorumshift-launcher", "health"],
    "raft.launcher": True,
    "raft.bootstrap_port": 2381,
    "raft.recovery_port": 2381,
    "discovery.cloud_map": "orders.internal",
}
ROLLING_LAUNCHER = ENGINES["rolling"] | LAUNCHER | {"service.port": 2379, PATH: "/health"}
OPEN_METRICS_PORT = LAUNCHER | {"service.extra_health_port": 2382, "service.trial_path": "/health"}
PRODUCTION = {"environment.name": "prod"}
SPOT = {"service.capacity_providers": {"FARGATE_SPOT": 1}}
SPARE_TASKS_ON_SPOT = PRODUCTION | SPOT | {"service.on_demand_base": 2}
THREE_OF_FIVE_VOTE = {"service.desired_count": 5, "raft.voters": 3}


def explain_refusal(before, changes):
    service = FakeService(statuses=(200,) * 3, by_codedeploy=False)  # so an edit can scale it
    return " ".join(list_refusals(make_edit(before, changes), service))


def read_advice(refusal):
    """Return the edits that a refusal recommends, as in ``set service.port to 80``."""
    settings = re.findall(r'(service\.\w+) to ("[^"]*"|\[.*?\]|\d+)', refusal)
    return {key: json.loads(value) for key, value in settings}


@pytest.mark.parametrize(
    ("before", "changes", "expected"),
    [
        pytest.param(LAUNCHER, {PATH: "/health"}, "without a quorum", id="launcher's port"),
        pytest.param(
            LAUNCHER | ENGINES["ecs"], {PATH: "/readyz"}, "without a quorum", id="ecs engine"
        ),
        pytest.param(LAUNCHER, {PATH: ALWAYS}, "no member is running", id="forwarded path"),
        pytest.param(
            OPEN_METRICS_PORT,
            {PATH: WITHOUT_QUORUM, "service.health_port": 2382},
            "database is full",
            id="past the launcher",
        ),
        pytest.param(PLAIN_ETCD, {PATH: "/health"}, "without a quorum", id="etcd's port"),
        pytest.param(PLAIN_ETCD, {PATH: WITHOUT_QUORUM}, "database is full", id="full database"),
        pytest.param(
            PLAIN_ETCD | {PATH: WITHOUT_QUORUM},
            {PATH: "/health?exclude=NOSPACE"},
            "without a quorum",
            id="one risk for another",
        ),
        pytest.param(
            PLAIN_ETCD | ENGINES["rolling"],
            {PATH: "/health"},
            "quorum",
            id="container's path",
            marks=pytest.mark.guard,
        ),
        pytest.param(
            LAUNCHER, {COMMAND: ["etcdctl", "endpoint", "health"]}, "quorum", id="launcher command"
        ),
        pytest.param(
            PLAIN_ETCD, {COMMAND: ["etcdctl", "endpoint", "health"]}, "quorum", id="etcd command"
        ),
        pytest.param(
            ROLLING_LAUNCHER, {COMMAND: []}, "quorum", id="command removed", marks=pytest.mark.guard
        ),
        pytest.param(PRODUCTION, SPOT, "0 of the 3 voters", id="all on Spot"),
        pytest.param(
            SPARE_TASKS_ON_SPOT, {"service.on_demand_base": 1}, "1 of the 3", id="lower base"
        ),
        pytest.param(
            SPARE_TASKS_ON_SPOT, {"service.desired_count": 5}, "2 of the 5", id="more tasks"
        ),
        pytest.param(
            SPARE_TASKS_ON_SPOT | THREE_OF_FIVE_VOTE, {"raft.voters": 5}, "Spot", id="more voters"
        ),
        pytest.param(
            PRODUCTION | ENGINES["rolling"],
            SPOT,
            "Spot",
            id="Spot with a guard",
            marks=pytest.mark.guard,
        ),
    ],
)
def test_a_new_risk_is_refused_with_advice_that_is_accepted(before, changes, expected):
    refusal = explain_refusal(before, changes)
    assert expected in refusal
    advice = read_advice(refusal)
    assert advice
    assert explain_refusal(before, changes | advice) == ""


@pytest.mark.parametrize(
    ("before", "changes"),
    [
        pytest.param({PATH: "/ping"}, {PATH: "/health"}, id="the application's own endpoint"),
        pytest.param(PLAIN_ETCD, {PATH: ALWAYS}, id="recommended path"),
        pytest.param(
            ROLLING_LAUNCHER | {PATH: "/livez"},
            {PATH: "/health"},
            id="unused path",
            marks=pytest.mark.guard,
        ),
        pytest.param(
            LAUNCHER | {PATH: "/health", "raft.launcher": False},
            {"raft.launcher": True},
            id="declaring the launcher",
        ),
        pytest.param({}, SPOT, id="Spot in staging"),
        pytest.param(PRODUCTION, SPARE_TASKS_ON_SPOT, id="a quorum on demand"),
        pytest.param(SPARE_TASKS_ON_SPOT, THREE_OF_FIVE_VOTE, id="more tasks that don't vote"),
    ],
)
def test_an_edit_that_adds_no_risk_is_accepted(before, changes):
    assert explain_refusal(before, changes) == ""


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"load_balancer.health_timeout_seconds": 6},
        {"service.desired_count": 5},
        {"service.on_demand_base": 1},
        {PATH: WITHOUT_QUORUM},
        {PATH: "/livez"},
    ],
    ids=str,
)
def test_a_service_that_has_both_risks_can_still_be_updated(changes):
    assert explain_refusal(LAUNCHER | {PATH: "/health"} | PRODUCTION | SPOT, changes) == ""


@pytest.mark.guard
def test_a_nats_health_check_that_needs_a_quorum_is_refused_with_a_path_that_is_accepted():
    nats = ENGINES["rolling"] | {"raft.dialect": "nats", "raft.secret": "orders/nats"}
    refusal = explain_refusal(nats, {COMMAND: ["wget", "http://localhost:8222/healthz"]})
    assert "without a quorum" in refusal
    path = refusal.rstrip(".").rpartition(" ")[2]
    assert explain_refusal(nats, {COMMAND: ["wget", f"http://localhost:8222{path}"]}) == ""


def test_a_service_on_spot_can_be_renamed_to_production():
    force = {"environment.force_changes": ["environment.name"]}
    assert explain_refusal(SPOT, PRODUCTION | force) == ""


@pytest.mark.parametrize("changes", [SPOT, {PATH: "/health"}], ids=["Spot", "health check"])
def test_a_risk_can_be_forced_only_by_listing_the_edited_key(changes):
    before = LAUNCHER | PRODUCTION
    edit = make_edit(before, changes | {"environment.force_changes": [*changes]})
    for direction in (edit, Edit(edit.new, edit.old)):
        assert list_refusals(direction, FakeService(statuses=(200,) * 3)) == []
    other_keys = ["service.on_demand_base", COMMAND]
    assert explain_refusal(before, changes | {"environment.force_changes": other_keys})
