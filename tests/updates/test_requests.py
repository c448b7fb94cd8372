"""Tests how the update check responds to CloudFormation, and how it inspects the running tasks.

The running service has three tasks on port 8080, which respond to any new health check with a 404.
"""

import json
from types import SimpleNamespace

import pytest

from quorumshift.adapters.aws import custom_resource
from quorumshift.config import load
from quorumshift.config.effects import read_checked_keys, read_previous_keys, select_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.names import BLUE_GREEN_CONFIG_KEY
from quorumshift.updates import requests
from quorumshift.updates.aws import parse_revision
from quorumshift.updates.inspection import try_health_check
from quorumshift.updates.model import HealthCheck, Revision
from quorumshift.usecases.retries import RetryBudget
from tasks import check_update
from tests.synthesized import SMALLEST
from tests.updates.services import FakeService

NEW_PORT = {"service.port": 8081}
NEW_SECRET = {"raft.secret": "orders/new"}


class Stack:
    """Fakes CloudFormation and the clock."""

    def __init__(self):
        self.status = "UPDATE_IN_PROGRESS"
        self.service = FakeService()
        self.metadata = {BLUE_GREEN_CONFIG_KEY: as_stored(load(SMALLEST))}
        self.unstored_service_keys = ()
        self.responses = []
        self.seconds = 0

    def now(self):
        return self.seconds

    def sleep(self, seconds):
        self.seconds += seconds

    def describe_stacks(self, **_):
        return {"Stacks": [{"StackStatus": self.status}]}

    def get_template(self, **_):
        variables = Settings.unprovisioned(load(SMALLEST)).environment()
        function = {"FunctionName": "orders-observe", "Environment": {"Variables": variables}}
        resource = {"Properties": function, "Metadata": self.metadata}
        return {"TemplateBody": {"Resources": {"Observe": resource}}}

    def send(self, request_type, changes, check="edit", database_ca=""):
        """Return the reason for which the request fails, or an empty string."""

        def properties(overrides, digest):
            keys = select_checked_keys(as_stored(load(SMALLEST, overrides)))
            return {"Check": check, "Configuration": keys, "DatabaseCa": digest}

        event = {"RequestType": request_type, "StackId": "orders-network"}
        event["ResourceProperties"] = properties(changes, database_ca)
        if request_type == "Update":
            old = event["OldResourceProperties"] = properties({}, "")
            tables = json.loads(old["Configuration"])
            for name in self.unstored_service_keys:
                del tables["service"][name]
            old["Configuration"] = json.dumps(tables)
        check_update.handler(event, None)
        return self.responses.pop()


@pytest.fixture
def stack(monkeypatch):
    stack = Stack()
    monkeypatch.setattr(check_update, "client", lambda _: stack)
    monkeypatch.setattr(check_update, "retry_budget", lambda _: RetryBudget(stack, 0))
    monkeypatch.setattr(requests, "AwsRunningService", lambda *_: stack.service)
    monkeypatch.setattr(
        custom_resource, "send_response", lambda _, reason: stack.responses.append(reason)
    )
    return stack


@pytest.mark.parametrize(
    ("request_type", "status"),
    [
        ("Create", "CREATE_IN_PROGRESS"),
        ("Update", "UPDATE_ROLLBACK_IN_PROGRESS"),
        ("Delete", "DELETE_IN_PROGRESS"),
    ],
)
def test_only_a_stack_update_can_be_refused(stack, request_type, status):
    assert stack.send("Update", NEW_PORT).endswith("See `quorumshift manual changes`.")
    stack.status = status
    assert stack.send(request_type, NEW_PORT) == ""


@pytest.mark.parametrize("stores_configuration", [True, False])
def test_the_upgrade_that_adds_the_check_is_checked_too(stack, stores_configuration):
    if not stores_configuration:
        stack.metadata = {}
    # The check's custom resource is created during a stack update.
    assert stack.send("Create", {}) == ""
    assert "service.port" in stack.send("Create", NEW_PORT)
    assert "404" in stack.send("Create", {"service.health_path": "/healthz"})


@pytest.mark.parametrize(
    ("key", "value", "context"),
    [
        ("service.health_command", ["etcdctl", "endpoint", "health"], {}),
        (
            "raft.voters",
            3,
            {
                "service.desired_count": 5,
                "service.capacity_providers": {"FARGATE_SPOT": 1},
                "service.on_demand_base": 2,
            },
        ),
    ],
)
def test_a_key_that_the_previous_release_did_not_store_counts_as_unchanged(key, value, context):
    stored = select_checked_keys(as_stored(load(SMALLEST, context | {key: value})))
    previous = json.loads(stored)
    table, name = key.split(".")
    del previous[table][name]
    assert read_previous_keys(json.dumps(previous), stored) == read_checked_keys(stored)


def test_a_risky_health_command_blocks_an_edit_but_not_the_upgrade_that_first_stores_it(stack):
    risky = {"service.health_command": ["etcdctl", "endpoint", "health"]}
    assert "without a quorum" in stack.send("Update", risky)
    stack.unstored_service_keys = ("health_command",)
    assert stack.send("Update", risky) == ""


def test_edit_is_refused_if_its_check_cannot_read_the_running_service(stack):
    def fail(_):
        raise Transient("AWS did not respond")

    stack.service.try_health_check = fail
    assert "Cannot check" in stack.send("Update", {"service.health_path": "/healthz"})
    assert stack.send("Update", {"service.health_grace_seconds": 90}) == ""


def test_new_connection_settings_must_reach_a_node(stack):
    stack.service.responding_nodes = 1
    assert stack.send("Update", NEW_SECRET, "connection") == ""
    stack.service.responding_nodes = 0
    assert "After changing raft.secret" in stack.send("Update", NEW_SECRET, "connection")
    assert "database.ca_file" in stack.send("Update", {}, "connection", database_ca="new")


def test_an_outage_blocks_neither_other_edits_nor_forced_connection_settings(stack):
    stack.service.responding_nodes = 0
    assert stack.send("Update", {"service.desired_count": 5}, "connection") == ""
    forced = NEW_SECRET | {"environment.force_changes": ["raft.secret"]}
    assert stack.send("Update", forced, "connection") == ""


def test_connection_check_retries_while_a_new_permission_takes_effect(stack):
    stack.service.count_responding_nodes = lambda: 3 if stack.seconds > 20 else 0
    assert stack.send("Update", NEW_SECRET, "connection") == ""


def test_a_health_check_path_must_start_with_a_slash():
    tasks = SimpleNamespace(revisions=dict)
    with pytest.raises(InvalidRequest, match="starts with /"):
        try_health_check(HealthCheck(8080, "health", 5), tasks, probe=None)


def test_parsed_revision_includes_sidecar_log_driver_and_registry_secrets():
    key = {"name": "SEAL", "value": "arn:aws:kms:us-east-1:123456789012:key/1"}
    server = {"image": "app", "environment": [key, {"name": "LEVEL", "value": "info"}]}
    sidecar = {
        "image": "proxy",
        "secrets": [{"name": "TOKEN", "valueFrom": "token"}],
        "logConfiguration": {"secretOptions": [{"valueFrom": "logs"}]},
        "repositoryCredentials": {"credentialsParameter": "login"},
    }
    parsed = parse_revision(
        parse_definition({"taskDefinitionArn": "arn", "containerDefinitions": [server, sidecar]})
    )
    # The ARN, the images, the secrets, and the variables that hold a KMS key's ARN.
    assert parsed == Revision("arn", ("app", "proxy"), ("token", "logs", "login"), ("SEAL",))
