"""Tests which of ``doctor``'s checks fail before an update that changes a guard's resources."""

from dataclasses import replace

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose
from quorumshift.domain.releases import VERSION, StackRelease
from tests.doctor.accounts import EXPECTED, build_expected, fit

BASE = EXPECTED.configuration
ACTIVE_GUARD = build_expected(
    deployment=replace(BASE.deployment, engine="rolling"),
    raft=replace(BASE.raft, snapshot_days=7),
)
OBSERVE_ONLY_GUARD = build_expected(
    deployment=replace(BASE.deployment, engine="rolling", observe_only=True),
    raft=replace(BASE.raft, snapshot_days=0),
    schedule=replace(BASE.schedule, enabled=False),
    build=replace(BASE.build, repository=""),
    notifications=replace(BASE.notifications, topic="arn:aws:sns:us-east-1:123456789012:team"),
)
ADDED_RESOURCE_CHECKS = {
    "functions of the states",
    "bucket for snapshots",
    "canary",
    "project",
    "topic",
}
"""The checks for resources that the active guard has and the observe-only guard lacks."""


def find_failed_checks(expected, deleted="", release=VERSION, **overrides):
    """Return the failed checks in an account that has only the observe-only guard's resources.

    ``expected``: the wanted configuration. Its ``installed`` is the stack's current one.
    ``deleted``: a Lambda function to remove from the account.
    ``release``: the installed version of quorumshift.
    """
    function = fit().functions["app-observe"]
    existing = {*OBSERVE_ONLY_GUARD.functions} - {deleted}
    functions = {
        name: function if name in existing else QueryResult() for name in ACTIVE_GUARD.functions
    }
    facts = fit(
        functions=functions,
        schedule=QueryResult(),
        project=QueryResult(),
        topic=QueryResult(),
        **overrides,
    )
    facts.service = QueryResult(
        replace(facts.service.value, described={"serviceName": "app", "desiredCount": 3})
    )
    facts.observation = QueryResult(
        replace(facts.observation.value, release=StackRelease(release, ()))
    )
    checks = (check for group in diagnose(expected, facts) for check in group.checks)
    return {check.name: check for check in checks if check.state is CheckState.FAIL}


def test_resources_that_the_update_creates_are_not_failures():
    assert (
        not ADDED_RESOURCE_CHECKS
        & find_failed_checks(
            replace(ACTIVE_GUARD, installed=OBSERVE_ONLY_GUARD.configuration)
        ).keys()
    )


@pytest.mark.parametrize(
    ("installed", "wanted", "fails"),
    [
        (OBSERVE_ONLY_GUARD, OBSERVE_ONLY_GUARD, False),
        (OBSERVE_ONLY_GUARD, ACTIVE_GUARD, False),
        (ACTIVE_GUARD, ACTIVE_GUARD, True),
    ],
)
def test_an_installed_observe_only_guard_does_not_need_iam_pass_role(installed, wanted, fails):
    denied = {"register": QueryResult(("iam:PassRole on role/execution is denied",))}
    failed = find_failed_checks(replace(wanted, installed=installed.configuration), denied=denied)
    assert ("roles may be passed" in failed) is fails


def test_install_tolerates_missing_functions_only_when_upgrading_an_older_release():
    expected = replace(ACTIVE_GUARD, installed=ACTIVE_GUARD.configuration, installing=True)
    assert "functions of the states" in find_failed_checks(expected)
    assert "functions of the states" not in find_failed_checks(expected, release="0.4.0")


def test_a_deleted_function_still_fails_when_switching_from_observe_only_to_active():
    failed = find_failed_checks(
        replace(ACTIVE_GUARD, installed=OBSERVE_ONLY_GUARD.configuration), deleted="app-keep"
    )
    assert failed["functions of the states"].seen.endswith(": app-keep")


@pytest.mark.parametrize("in_own_app", [False, True])
def test_the_advice_matches_how_the_guard_is_installed(in_own_app):
    failed = find_failed_checks(
        replace(ACTIVE_GUARD, installed=ACTIVE_GUARD.configuration, in_own_app=in_own_app)
    )
    for name in ADDED_RESOURCE_CHECKS:
        assert ("cdk deploy" in failed[name].fix) is in_own_app
        assert ("`quorumshift install`" in failed[name].fix) is not in_own_app


@pytest.mark.parametrize("group", ["", "sg-functions"])
def test_a_new_port_fails_only_if_the_stack_will_not_open_it(group):
    """The stack doesn't open the port if the Lambda functions' security group is adopted."""
    before = replace(
        ACTIVE_GUARD.configuration, adopt=replace(BASE.adopt, functions_security_group=group)
    )
    after = replace(before, raft=replace(before.raft, port=4444))
    failed = find_failed_checks(replace(ACTIVE_GUARD, configuration=after, installed=before))
    assert ("functions → tasks" in failed) is bool(group)
