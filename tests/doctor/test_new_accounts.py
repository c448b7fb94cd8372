"""Tests that ``doctor`` finds obstacles to a first deployment before any stack is created.

``fit(…)`` builds a healthy account, with optional overrides. ``bare()`` builds the same account
before its stacks are installed.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.config import load
from quorumshift.doctor.checks import WARNING, CheckState, QueryResult
from quorumshift.doctor.notifications import Topic
from quorumshift.doctor.queries import look_up
from tests.adapters.aws.api import Api, make_client_error
from tests.doctor.accounts import bare, fit
from tests.doctor.golden_files import build_case, run_check_group

IDENTITY = fit().identity.required
PLACEHOLDER = load(Path(__file__).parents[2] / "quorumshift.toml").load_balancer.certificate


def find_failed_checks(group, facts, **tables):
    checks = run_check_group(group, *build_case(facts, **tables)).checks
    return [check for check in checks if check.state is CheckState.FAIL]


@pytest.mark.parametrize(
    ("account", "advice"), [(bare, 'set deployment.engine = "ecs"'), (fit, "a new service")]
)
def test_an_account_without_codedeploy_fails(account, advice):
    api = Api("codedeploy", get_application=make_client_error("SubscriptionRequiredException"))
    refused = look_up(lambda: Client(lambda: api).get_application(applicationName="app"))
    (failure,) = find_failed_checks("deployment", replace(account(), application=refused))
    assert "SubscriptionRequiredException" in failure.seen
    assert advice in failure.fix


@pytest.mark.parametrize(
    ("certificate", "problem"),
    [
        (PLACEHOLDER, "placeholder"),
        (replace(IDENTITY, account="9" * 12).arn_of("acm", "certificate/1"), "another account"),
        (replace(IDENTITY, region="sa-east-1").arn_of("acm", "certificate/1"), "or region"),
    ],
)
def test_a_certificate_that_the_listeners_cannot_use_fails(certificate, problem):
    (failure,) = find_failed_checks("traffic", bare(), load_balancer={"certificate": certificate})
    assert problem in failure.seen


@pytest.mark.parametrize("certificate", ["", IDENTITY.arn_of("acm", "certificate/1")])
def test_a_certificate_in_the_same_account_and_region_or_no_certificate_passes(certificate):
    balancer = {"certificate": certificate, "plain_http": not certificate}
    failed = find_failed_checks("traffic", bare(), load_balancer=balancer)
    assert failed == []


@pytest.mark.parametrize(
    ("facts", "environment", "keys", "warns"),
    [
        (bare(), "prod", {}, True),
        (bare(), "staging", {}, False),
        (bare(), "prod", {"email": "on-call@example.com"}, False),
        (bare(), "prod", {"slack_secret": "webhook"}, False),
        (fit(), "prod", {}, False),  # its topic has a confirmed subscription
        (fit(topic=QueryResult(Topic(0, 0))), "prod", {}, True),
        (fit(topic=QueryResult(Topic(0, 0))), "prod", {"slack_secret": "webhook"}, True),
        (fit(topic=QueryResult(Topic(0, 0))), "staging", {}, False),
    ],
)
def test_production_without_a_recipient_gets_a_warning(facts, environment, keys, warns):
    """``Topic(0, 0)`` is an SNS topic with no confirmed or pending subscriptions."""
    tables = {"environment": {"name": environment}, "notifications": {"email": "", **keys}}
    checks = run_check_group("notifications", *build_case(facts, **tables)).checks
    assert any(one.seen.startswith(WARNING) for one in checks) is warns


@pytest.mark.parametrize(
    ("count", "certificate", "warns"),
    [(50, "", False), (51, "", True), (25, PLACEHOLDER, False), (26, PLACEHOLDER, True)],
)
def test_more_clients_than_a_security_group_holds_get_a_warning(count, certificate, warns):
    """With a certificate, each client also needs a rule for the port that redirects to HTTPS."""
    case = build_case(
        bare(),
        service={"clients": tuple(f"10.9.{number}.0/24" for number in range(count))},
        load_balancer={"internal": True, "certificate": certificate, "plain_http": not certificate},
    )
    checks = run_check_group("network", *case).checks
    assert any("quota of 60 rules" in check.seen for check in checks) is warns
