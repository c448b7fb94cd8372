"""Tests how AWS Health task retirement notices are parsed and matched to tasks."""

import pytest

from quorumshift.domain.maintenance.notices import (
    ClusterLocation,
    Retirement,
    find_task_retirements,
    parse_retirement,
)

HOME = ClusterLocation("eu-west-1", "123456789012", "main", ("db-1", "db-2"))
ECS, TASK = "arn:aws:ecs:eu-west-1:123456789012", "0a" * 16
DEADLINE = 1_692_227_931.0  # the default startTime below


def parse_notice(resources=(), entities=(), **detail):
    """Parse a notice that arrives at time 5 for the services db-1 and db-2 in the ECS cluster
    ``main``."""
    defaults = {
        "eventTypeCode": "AWS_ECS_TASK_PATCHING_RETIREMENT",
        "startTime": "Wed, 16 Aug 2023 23:18:51 GMT",
        "affectedEntities": [{"entityValue": entity} for entity in entities],
    }
    event = {"source": "aws.health", "resources": list(resources), "detail": defaults | detail}
    return parse_retirement(event, HOME, 5.0)


@pytest.mark.parametrize(
    ("name", "services", "tasks"),
    [
        ("main|db-1", ("db-1",), ()),
        ("main/db-1", ("db-1",), ()),
        (f"{ECS}:cluster/main|db-1", ("db-1",), ()),
        (f"{ECS}:cluster/main|{ECS}:service/main/db-1", ("db-1",), ()),
        (f"{ECS}:service/main/db-1", ("db-1",), ()),
        (f"{ECS}:service/db-1", ("db-1",), ()),
        (f"{ECS}:task/main/{TASK}", (), (TASK,)),
        (f"{ECS}:task/{TASK}", (), (TASK,)),
        (TASK, (), (TASK,)),
    ],
)
def test_every_service_and_task_format_is_parsed_from_resources_and_entities(name, services, tasks):
    assert (
        parse_notice([name])
        == parse_notice([], [name])
        == Retirement(5.0, DEADLINE, services, tasks)
    )


@pytest.mark.parametrize(
    "name", ["main|web", "other|db-1", f"{ECS}:task/other/{TASK}", f"{ECS}:cluster/db-1", "", None]
)
def test_notices_for_other_services_and_clusters_are_ignored(name):
    assert parse_notice([name], [name]) is None


@pytest.mark.parametrize(
    "detail",
    [
        {"eventRegion": "us-east-1"},
        {"affectedAccount": "210987654321"},
        {"statusCode": "closed"},
        {"eventTypeCode": "AWS_ECS_OPERATIONAL_ISSUE"},
    ],
)
def test_notices_for_other_regions_accounts_and_event_types_are_ignored(detail):
    assert parse_notice(["main|db-1"], **detail) is None


@pytest.mark.parametrize(
    ("text", "deadline"), [("2023-08-16T23:18:51Z", DEADLINE), ("soon", None), (None, None)]
)
def test_a_notice_counts_even_if_its_date_cannot_be_read(text, deadline):
    assert parse_notice(["main|db-1"], startTime=text).deadline == deadline


NOTICE = Retirement(at=10, deadline=DEADLINE, services=("db-1",))
REMINDER = Retirement(at=30, deadline=DEADLINE, services=("db-1",))
NEW_NOTICE = Retirement(at=40, deadline=DEADLINE + 9, services=("db-1",))
TASK_NOTICE = Retirement(at=50, deadline=DEADLINE, tasks=(TASK,))


def test_a_notice_retires_only_its_services_tasks_and_counts_once():
    notices = [REMINDER, NOTICE]
    assert find_task_retirements(notices, "old", service="db-1", created=5) == [NOTICE]
    assert find_task_retirements(notices, "old", service="db-2", created=5) == []


def test_a_replacement_task_is_retired_by_a_new_notice_but_not_by_a_reminder():
    notices = [NEW_NOTICE, REMINDER, NOTICE, TASK_NOTICE]
    assert find_task_retirements(notices, "new", service="db-1", created=20) == [NEW_NOTICE]


def test_a_replacement_task_is_retired_by_a_reminder_that_lists_its_id():
    notices = [REMINDER, NOTICE, TASK_NOTICE]
    assert find_task_retirements(notices, TASK, service="db-1", created=20) == [TASK_NOTICE]
