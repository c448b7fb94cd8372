"""Tests that ``doctor`` reports a task definition's missing log group, whoever created it."""

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.deletions import read_log_groups
from quorumshift.doctor.risks import is_risk
from quorumshift.domain.ecs.task_definitions import parse_definition
from tests.adapters.aws.api import Api, make_client_error
from tests.doctor.accounts import EXPECTED, fit
from tests.doctor.golden_files import run_check_group
from tests.doctor.test_queries import build_query_runner, make_scripted_clients

SIMILAR_NAME = {"logGroups": [{"logGroupName": "/ecs/sidecar-old"}]}


def check_log_groups(response, **options):
    logging = {"logDriver": "awslogs", "options": {"awslogs-group": "/ecs/sidecar", **options}}
    containers = [{"name": "app"}, {"name": "sidecar", "logConfiguration": logging}]
    definition = QueryResult(parse_definition({"containerDefinitions": containers}))
    clients = make_scripted_clients(logs=Api("logs", describe_log_groups=response))
    groups = build_query_runner(clients, definition=definition)[read_log_groups]
    checks = run_check_group("service", EXPECTED, fit(log_groups=groups)).checks
    return [check for check in checks if check.name == "log group"]


def test_a_missing_log_group_fails_but_does_not_block_a_guards_installation():
    (check,) = check_log_groups(SIMILAR_NAME)
    assert check.state is CheckState.FAIL
    assert check.fix == (
        "run `aws logs create-log-group --log-group-name /ecs/sidecar --region us-east-1`"
    )
    assert is_risk("service", check.name)


@pytest.mark.parametrize(
    ("response", "options", "states"),
    [
        ({"logGroups": [{"logGroupName": "/ecs/sidecar"}]}, {}, [CheckState.OK]),
        (make_client_error("AccessDeniedException"), {}, [CheckState.SKIP]),
        (SIMILAR_NAME, {"awslogs-create-group": "true"}, []),
        (SIMILAR_NAME, {"awslogs-region": "eu-west-1"}, []),
    ],
    ids=["exists", "unreadable", "created by the task", "in another region"],
)
def test_a_log_group_is_not_reported_unless_it_is_known_to_be_missing(response, options, states):
    assert [check.state for check in check_log_groups(response, **options)] == states
