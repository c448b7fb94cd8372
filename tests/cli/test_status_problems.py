"""Tests the reports of alerts that reach nobody, and of tasks that form no cluster."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands.install import waiting
from quorumshift.config import load
from quorumshift.doctor import formation
from quorumshift.doctor.checks import Checklist, QueryResult
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.report import format_problems
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.reconciler.gaps import MEMBERSHIP_UNKNOWN, ProtectionGap
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.model.status import Advice
from quorumshift.report.read.status import check_formation, check_recipients
from tests.adapters.aws.api import make_client_error
from tests.report.sample_status import IDLE, with_health
from tests.synthesized import SMALLEST

CONFIRMED, PENDING = "arn:aws:sns:us-east-1:123456789012:orders:1", "PendingConfirmation"
EMAIL = {"notifications.email": "on-call@example.com"}
STAGING = {"environment.name": "staging"}
BOOTSTRAPPED = {"raft.bootstrap_port": 2381}
ERROR = "rejected connection on peer endpoint"
OUTSIDER = NodeRow(
    "b1", "10.0.0.1", "task/main/a1", "", RaftRole.NON_MEMBER, False, True, False, None, False, ""
)
NETWORK_ADVICE = ProtectionGap(MEMBERSHIP_UNKNOWN, "no node responded", "the network")
UNFORMED = with_health(nodes=(OUTSIDER,), gaps=(NETWORK_ADVICE,))


class Account:
    """Every AWS client. A response that is an exception is raised."""

    def __init__(self, subscriptions=(), bootstrap="named"):
        self.subscriptions, self.bootstrap = subscriptions, bootstrap

    def as_service(self, keys):
        configuration = load(SMALLEST, keys)
        return SimpleNamespace(
            configuration=configuration,
            names=configuration.names,
            client=lambda *_: self,
            account=SimpleNamespace(arn=lambda _, name: name),
        )

    def list_subscriptions_by_topic(self, **_):
        if isinstance(self.subscriptions, Exception):
            raise self.subscriptions
        return {"Subscriptions": [{"SubscriptionArn": arn} for arn in self.subscriptions]}

    def get_item(self, **_):
        if isinstance(self.bootstrap, Exception):
            raise self.bootstrap
        record = {"version": 1, "state": self.bootstrap, "since": 0}
        return {"Item": {"record": {"S": json.dumps(record)}}}

    def describe_tasks(self, **_):
        return {"tasks": [{"taskDefinitionArn": "orders:1"}]}

    def describe_task_definition(self, **_):
        options = {"awslogs-group": "/ecs/orders", "awslogs-stream-prefix": "task"}
        logs = {"logDriver": "awslogs", "options": options}
        container = {"name": "app", "logConfiguration": logs}
        return {"taskDefinition": {"containerDefinitions": [container]}}

    def get_log_events(self, logStreamName, **_):
        assert logStreamName == "task/app/a1"
        return {"events": [{"message": f"{ERROR}\x1b]0;title"}], "nextBackwardToken": "b"}


@pytest.mark.parametrize(
    ("keys", "subscriptions", "advice"),
    [
        ({}, [], "set notifications.email"),
        (EMAIL, [PENDING], "follow the link that SNS sent to on-call@example.com"),
        (EMAIL | STAGING, [], "subscribe to the SNS topic"),
        (STAGING, ["Deleted"], "subscribe to the SNS topic orders-deployments again"),
    ],
)
def test_a_topic_without_a_confirmed_subscriber_is_a_problem(keys, subscriptions, advice):
    service = Account(subscriptions).as_service(keys)
    problem = check_recipients(service, IDLE)
    assert "no confirmed subscriber" in problem.alerts
    assert problem.advice.text.startswith(advice)
    outage = replace(IDLE, advice=Advice.of("run `quorumshift recover`"))
    assert check_recipients(service, outage) == replace(outage, alerts=problem.alerts)


@pytest.mark.parametrize(("keys", "subscriptions"), [({}, [PENDING, CONFIRMED]), (STAGING, [])])
def test_one_subscriber_is_enough_and_staging_needs_none(keys, subscriptions):
    assert check_recipients(Account(subscriptions).as_service(keys), IDLE) == IDLE


def test_an_unreadable_topic_is_reported_as_unknown():
    service = Account(make_client_error("AuthorizationError")).as_service({})
    assert "cannot tell" in check_recipients(service, IDLE).alerts


def find_formation_problem(account, keys=BOOTSTRAPPED, status=UNFORMED):
    return check_formation(account.as_service(keys), status)


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr("quorumshift.adapters.aws.formation.is_operators_terminal", lambda: True)


def test_only_a_terminal_gets_the_first_tasks_logs():
    (advice,) = find_formation_problem(Account()).task_logs
    assert advice == "To read the tasks' logs, run `quorumshift logs`."


@pytest.mark.usefixtures("terminal")
def test_status_shows_the_first_tasks_logs_instead_of_blaming_the_network():
    problem = find_formation_problem(Account())
    assert problem.task_logs == ("The log of task a1 ends with:", f"  {ERROR}\\x1b]0;title")
    assert problem.advice.text.startswith("read the tasks' logs")
    assert "haven't formed a cluster" in problem.health.gaps[0].cause


@pytest.mark.parametrize(
    ("bootstrap", "keys"), [(make_client_error("AccessDeniedException"), BOOTSTRAPPED), ("", {})]
)
def test_the_advice_stays_if_a_cluster_may_have_run(bootstrap, keys):
    problem = find_formation_problem(Account(bootstrap=bootstrap), keys)
    assert problem.task_logs
    assert replace(problem, task_logs=()) == UNFORMED


def test_a_lost_or_running_cluster_is_not_taken_for_a_new_one():
    assert find_formation_problem(Account(bootstrap="running")) == UNFORMED
    running = with_health(nodes=(replace(OUTSIDER, standing=RaftRole.VOTER),))
    assert find_formation_problem(Account(), status=running) == running


@pytest.mark.usefixtures("terminal")
def test_doctor_fails_with_the_first_tasks_logs():
    service = Account().as_service(BOOTSTRAPPED)
    unformed = formation.find_unformed(service.client, service.configuration, [OUTSIDER.task])
    checks = Checklist("Raft")
    facts = Facts({formation.read_unformed: QueryResult(unformed)})
    formation.check_formation.run(checks, None, facts, None)
    report = format_problems([checks.group()])
    assert "FAIL cluster formed" in report
    assert ERROR in report


@pytest.mark.usefixtures("terminal")
def test_install_shows_the_logs_while_it_waits_and_when_it_gives_up(monkeypatch, capsys):
    seconds, shown_at = [0], []

    def sleep(duration):
        if ERROR in capsys.readouterr().err:
            shown_at.append(seconds[0])
        seconds[0] += duration

    clock = SimpleNamespace(now=lambda: seconds[0], sleep=sleep)
    monkeypatch.setattr(waiting.clock, "SystemClock", lambda: clock)
    monkeypatch.setattr(waiting, "invoke_function", lambda *_: None)
    monkeypatch.setattr(waiting, "_read_status", lambda _: waiting.ClusterStatus([OUTSIDER], ()))
    service = Account().as_service(BOOTSTRAPPED)
    service.live = service
    cluster = waiting.wait_for_cluster(service, lambda _: False, 660, "a quorum")
    assert shown_at == [62]
    assert ERROR in capsys.readouterr().err
    assert cluster.has_never_formed
