"""Tests how services, task definitions and tasks are read from ECS."""

import pytest
from botocore.exceptions import ClientError

from quorumshift.adapters.aws.ecs.reader import describe_services, describe_tasks, find_service
from quorumshift.domain.ecs.services import parse_service
from quorumshift.domain.ecs.task_definitions import parse_container, parse_definition
from tests.adapters.aws.api import Api


def test_services_are_described_ten_at_a_time_and_tasks_a_hundred_at_a_time():
    ecs = Api(
        "ecs",
        describe_services=lambda services, **_: {
            "services": [{"serviceName": name} for name in services]
        },
        describe_tasks={"tasks": []},
    )
    names = [str(number) for number in range(101)]
    assert [service.name for service in describe_services(ecs, "main", names[:11])] == names[:11]
    assert [len(call["services"]) for call in ecs.asked("describe_services")] == [10, 1]
    list(describe_tasks(ecs, "main", names))
    assert [len(call["tasks"]) for call in ecs.asked("describe_tasks")] == [100, 1]


def test_a_deleted_service_is_missing_but_an_unreadable_one_raises_the_error():
    ecs = Api("ecs", describe_services={"services": [{"status": "INACTIVE"}]})
    assert find_service(ecs, "main", "app") is None
    denied = {"Error": {"Code": "AccessDeniedException"}}
    ecs.answers["describe_services"] = ClientError(denied, "DescribeServices")
    with pytest.raises(ClientError):
        find_service(ecs, "main", "app")


@pytest.mark.parametrize(("key", "serving"), [("taskSets", "app:2"), ("deployments", "app:1")])
def test_only_a_primary_task_set_overrides_the_services_settings(key, serving):
    primary = {"status": "PRIMARY", "taskDefinition": "app:2"}
    assert parse_service({"taskDefinition": "app:1", key: [primary]}).serving.definition == serving


def test_port_ranges_are_expanded_unless_they_are_malformed():
    ranges = [{"containerPortRange": text} for text in ("80-82", "http", "1-99999999999")]
    container = parse_container({"portMappings": [{"containerPort": 443}, *ranges]})
    assert container.ports == (80, 81, 82, 443)


def test_a_task_definitions_representation_has_no_variable_or_command():
    container = {
        "environment": [{"name": "PASSWORD", "value": "hunter2"}],
        "command": ["--password", "hunter2"],
        "healthCheck": {"command": ["CMD", "login", "hunter2"]},
        "logConfiguration": {"logDriver": "splunk", "options": {"splunk-token": "hunter2"}},
    }
    assert "hunter2" not in repr(parse_definition({"containerDefinitions": [container]}))


def test_a_container_is_found_by_port_first_and_then_in_the_order_of_the_names():
    containers = [
        {"name": "a"},
        {"name": "b"},
        {"name": "c", "portMappings": [{"containerPort": 1}]},
    ]
    definition = parse_definition({"containerDefinitions": containers})
    assert definition.find_container("b", "a", ports=[1]).name == "c"
    assert definition.find_container("b", "a", ports=[2]).name == "b"
    assert definition.find_container("d", ports=[2]) is None
