"""Tests that ``doctor`` finds the etcd health checks that would stop every member in an outage."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from quorumshift.doctor.risks import classify_failures, list_blue_green_blockers
from quorumshift.domain.ecs.services import parse_service
from quorumshift.servers.etcd.doctor import TargetCheck, read_own_target_checks
from tests.doctor.accounts import EXPECTED, build_expected, fit
from tests.doctor.broken_accounts import override_container, override_target_group

FAILS_WHEN_FULL = "/health?serializable=true"
SAFE = "/health?serializable=true&exclude=NOSPACE"
GUARD = {"deployment": {"engine": "rolling"}, "adopt": {"service": True}}
LAUNCHER = {"raft": {"launcher": True}}


def configure(**tables):
    default = EXPECTED.configuration
    return build_expected(
        **{name: replace(getattr(default, name), **keys) for name, keys in tables.items()}
    )


def diagnose_voters(tables, facts):
    expected, account = configure(**tables), fit(**facts)
    return diagnose_group("voters", expected, account, find_pending_stacks(expected, account))


def curl(path):
    return override_container(health_command=f"CMD-SHELL curl -f 'http://localhost:2379{path}'")


PLACES = {
    "configured path": lambda path: ({"service": {"health_port": 2379, "health_path": path}}, {}),
    "configured command": lambda path: (
        {"service": {"health_command": ("wget", f"http://localhost:2379{path}")}},
        {},
    ),
    "our container": lambda path: ({}, curl(path)),
    "adopted container": lambda path: ({"adopt": {"service": True}}, curl(path)),
    "guarded container": lambda path: (GUARD, curl(path)),
    "our target group": lambda path: (
        {},
        override_target_group(1, health_port=2379, health_path=path),
    ),
    "adopted target group": lambda path: (
        {"adopt": {"blue_target_group": "arn:blue"}},
        override_target_group(0, health_port=2379, health_path=path, health_protocol="HTTPS"),
    ),
    "guarded target group": lambda path: (
        GUARD,
        {"own_target_checks": QueryResult((TargetCheck("etcd", 2379, path),))},
    ),
}
"""For each place that can have a health check, the configuration and account that use a path."""


@pytest.mark.parametrize(
    "place",
    [pytest.param(name, marks=[pytest.mark.guard] * ("guarded" in name)) for name in PLACES],
)
def test_a_check_that_fails_when_the_database_is_full_is_a_risk_that_blocks_nothing(place):
    group = diagnose_voters(*PLACES[place](FAILS_WHEN_FULL))
    (failure,) = (check for check in group.checks if check.state is CheckState.FAIL)
    assert "when the database is full" in failure.seen + failure.fix
    assert classify_failures([group], skipped=()) == ([], [failure.name])
    assert list_blue_green_blockers([group], skipped=()) == []
    assert diagnose_voters(*PLACES[place](SAFE)).state is CheckState.OK


@pytest.mark.parametrize("path", ["/health", FAILS_WHEN_FULL, SAFE])
def test_only_livez_passes_on_the_launchers_port(path):
    def check_path(path):
        tables = LAUNCHER | {"service": {"health_port": 0, "health_path": path}}
        return next(one for one in diagnose_voters(tables, {}).checks if one.name == "health check")

    assert 'set service.health_path to "/livez"' in check_path(path).fix
    assert check_path("/livez").state is CheckState.OK


@pytest.mark.guard
def test_a_container_that_is_not_essential_may_have_any_check():
    facts = override_container(health_command="CMD etcdctl endpoint health", optional=True)
    assert diagnose_voters(GUARD, facts).state is CheckState.OK


@pytest.mark.guard
def test_unreadable_target_groups_are_reported_as_skipped():
    group = diagnose_voters(GUARD, {"own_target_checks": QueryResult(unknown="access denied")})
    assert "access denied" in [one.seen for one in group.checks if one.state is CheckState.SKIP]


@pytest.mark.guard
def test_a_guarded_services_target_groups_are_read_with_their_containers_port():
    balancers = [{"targetGroupArn": name, "containerPort": 2379} for name in ("http", "tcp")]
    service = parse_service({"loadBalancers": balancers})

    def describe_target_groups(TargetGroupArns):
        groups = [
            {"TargetGroupArn": arn, "TargetGroupName": arn, "HealthCheckPort": "traffic-port"}
            for arn in TargetGroupArns
        ]
        groups[0]["HealthCheckPath"] = FAILS_WHEN_FULL
        return {"TargetGroups": groups}

    class Aws:
        expected = configure(**GUARD)

        def __getitem__(self, _):
            return QueryResult(service)

        def __call__(self, _):
            return SimpleNamespace(describe_target_groups=describe_target_groups)

    assert read_own_target_checks.read(Aws()).value == (TargetCheck("http", 2379, FAILS_WHEN_FULL),)
