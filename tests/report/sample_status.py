"""Builds the document of ``status`` for a healthy, idle blue/green service, with changes."""

from dataclasses import replace

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.status import Advice, ClusterHealth, Serving, Status
from tests.domain.strategies import fleet

RECORD = ExecutionRecord(
    execution="one",
    execution_arn="arn:aws:states:eu-west-1:123456789012:execution:app-deploy:one",
    ending=ExecutionResult.ROLLED_BACK,
    status="FAILED",
    state="PollDeployment",
    error="",
    cause="an alarm rang.",
    request={"image": "v2", "initiator": "ada"},
    revision=None,
    replaces=None,
    deployment=None,
    rollback=None,
    traffic=None,
    checks=(),
    started="2026-11-23T06:48:40Z",
    seconds=75.0,
    next="",
)
HEALTHY = ClusterHealth(
    quorum=True,
    tolerance=1,
    verdict=replace(assess_health(fleet(3, 0), Policy()), reasons=("All is well.",)),
    tasks="3 tasks, 3 voting (target 3)",
    nodes=(),
    gaps=(),
    error="",
)
IDLE = Status(
    service="app",
    serving=Serving(
        "arn:aws:ecs:r:1:task-definition/app:3",
        "app:v1",
        "app:3 serves all traffic: 3 healthy targets",
        (),
    ),
    deployment=None,
    execution=None,
    last=RECORD,
    health=HEALTHY,
    advice=Advice.of("nothing"),
)


def with_health(status=IDLE, **changes):
    return replace(status, health=replace(status.health, **changes))
