"""Tests the adapters that read and stop CodeDeploy deployments, report hook results and read
alarms.

``SuccessfulDeployment(9, 7)`` deployed revision 9 over revision 7. ``api.asked`` lists an
operation's requests. The error ``Nothing`` stubs CreateDeployment, which isn't called.
"""

from datetime import UTC, datetime, timedelta
from typing import Any

import botocore.exceptions
import botocore.session
import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.domain.deployment.metadata import append_metadata, build_metadata
from quorumshift.domain.deployment.progress import (
    Alarm,
    DeploymentStage,
    DeploymentStatus,
    EndedBy,
    StageStatus,
    Traffic,
)
from quorumshift.domain.deployment.serving import SuccessfulDeployment, find_previous_revision
from quorumshift.domain.errors import (
    MissingResource,
)
from quorumshift.engines.codedeploy.deployments import CodeDeployAnswers, CodeDeployDeployments
from quorumshift.engines.codedeploy.groups import GroupAlarms
from tests.adapters.aws.api import Api, make_client_error
from tests.engines.codedeploy.deployment_group import ARN, EXECUTION, FakeDeploymentGroup


def build_deployments_adapter(api: Api) -> CodeDeployDeployments:
    """Return the adapter for a service whose primary task set belongs to deployment ``d-9``."""
    return CodeDeployDeployments(
        Client(lambda: api), "sample", "sample", "sample-cluster:sample", lambda: "d-9"
    )


def build_deployment_info(
    number: int, revision: int, previous_revision: int, **overrides: Any
) -> dict[str, Any]:
    """Return a successful quorumshift deployment, ``d-NUMBER``. Higher numbers are newer."""
    family = ARN.removesuffix("12")
    metadata = build_metadata(f"e{number}", f"{family}{revision}", f"{family}{previous_revision}")
    return {
        "deploymentId": f"d-{number}",
        "status": "Succeeded",
        "createTime": datetime(2026, 11, 1, tzinfo=UTC) + timedelta(hours=number),
        "description": append_metadata("", metadata),
        **overrides,
    }


def test_our_successful_deployments_are_listed_newest_first() -> None:
    """Failed deployments, rollbacks and deployments without our metadata are left out."""
    redeployments = [build_deployment_info(number, 9, 9) for number in range(10, 60)]
    undo = {"rollbackInfo": {"rollbackTriggeringDeploymentId": "d-8"}}
    failed = {**build_deployment_info(8, 8, 7), "status": "Failed"}
    by_hand = {**build_deployment_info(61, 5, 9), "description": "by hand"}
    undone = build_deployment_info(6, 7, 8, **undo)
    unsorted = [
        build_deployment_info(7, 7, 1),
        *redeployments,
        by_hand,
        failed,
        build_deployment_info(9, 9, 7),
        undone,
    ]
    api = FakeDeploymentGroup(*unsorted).api(make_client_error("Nothing"))
    history = build_deployments_adapter(api).list_successful()
    assert history == (
        *[SuccessfulDeployment(9, 9)] * 50,
        SuccessfulDeployment(9, 7),
        SuccessfulDeployment(7, 1),
    )
    assert find_previous_revision(9, history) == 7
    # BatchGetDeployments accepts at most 25 IDs.
    assert all(len(one["deploymentIds"]) <= 25 for one in api.asked("batch_get_deployments"))


@pytest.mark.parametrize(
    ("number", "rollback", "counts"),
    [
        pytest.param(9, "", True, id="primary"),
        pytest.param(9, "d-10", False, id="primary, but rolling back"),
        pytest.param(8, "", False, id="not primary"),
    ],
)
def test_stopped_deployment_counts_as_successful_only_if_its_tasks_stay_primary(
    number, rollback, counts
):
    stopped = build_deployment_info(
        number, 9, 7, status="Stopped", rollbackInfo={"rollbackDeploymentId": rollback}
    )
    history = build_deployments_adapter(
        FakeDeploymentGroup(stopped).api(make_client_error("Nothing"))
    ).list_successful()
    assert (SuccessfulDeployment(9, 7) in history) is counts


def describe_deployment(info: dict[str, Any], target: Any = None) -> Any:
    api = Api(
        "codedeploy",
        get_deployment={"deploymentInfo": info},
        get_deployment_target=target or make_client_error("DeploymentNotStartedException"),
    )
    return build_deployments_adapter(api).describe("d-1")


def test_running_deployment_reports_its_stages_traffic_and_revision() -> None:
    target = {
        "deploymentTarget": {
            "deploymentTargetType": "ECSTarget",
            "ecsTarget": {
                "lifecycleEvents": [
                    {"lifecycleEventName": "BeforeInstall", "status": "Succeeded"},
                    {
                        "lifecycleEventName": "AfterInstall",
                        "status": "Failed",
                        "diagnostics": {"errorCode": "UnknownError", "message": "said no"},
                    },
                    {"lifecycleEventName": "AllowTraffic", "status": "Pending"},
                ],
                "taskSetsInfo": [
                    {"taskSetLabel": "Blue", "trafficWeight": 70.0},
                    {"taskSetLabel": "Green", "trafficWeight": 30.0},
                ],
            },
        }
    }
    description = append_metadata("", build_metadata(EXECUTION, ARN))
    rollout = describe_deployment({"status": "InProgress", "description": description}, target)
    assert rollout.progress is DeploymentStatus.RUNNING
    assert rollout.stages == (
        DeploymentStage("BeforeInstall", StageStatus.DONE),
        DeploymentStage("AfterInstall", StageStatus.FAILED, "said no"),
        DeploymentStage("AllowTraffic", StageStatus.PENDING),
    )
    assert rollout.traffic == Traffic(70, 30)
    assert rollout.revision == 12  # the revision in `ARN`


@pytest.mark.parametrize(
    ("status", "code", "by"),
    [
        ("Stopped", "ALARM_ACTIVE", EndedBy.ALARM),
        ("Stopped", "MANUAL_STOP", EndedBy.REQUEST),
        ("Stopped", None, EndedBy.REQUEST),
        ("Failed", "HOOK_EXECUTION_FAILURE", EndedBy.CHECK),
        ("Failed", "TIMEOUT", EndedBy.ENGINE),
    ],
)
def test_unsuccessful_deployment_reports_what_ended_it_and_its_rollback_id(
    status: str, code: str | None, by: str
) -> None:
    info: dict[str, Any] = {
        "status": status,
        "rollbackInfo": {"rollbackDeploymentId": "d-2"},
    }
    if code:
        info["errorInformation"] = {"code": code, "message": "so"}
    rollout = describe_deployment(info)
    assert rollout.ended_by is by
    assert rollout.undone_by == "d-2"
    assert rollout.message == (f"so ({code})" if code else "")


def test_describing_an_unknown_deployment_raises_missing_resource() -> None:
    api = Api("codedeploy", get_deployment=make_client_error("DeploymentDoesNotExistException"))
    with pytest.raises(MissingResource, match="d-9"):
        build_deployments_adapter(api).describe("d-9")


def test_stop_requests_a_rollback_and_tolerates_a_completed_deployment() -> None:
    api = Api(
        "codedeploy", stop_deployment=make_client_error("DeploymentAlreadyCompletedException")
    )
    build_deployments_adapter(api).stop("d-1")
    assert api.asked("stop_deployment") == [{"deploymentId": "d-1", "autoRollbackEnabled": True}]


@pytest.mark.parametrize("enabled", [None, True, False])
def test_deployment_ignores_alarms_only_if_its_override_disables_them(enabled: bool | None) -> None:
    override = {} if enabled is None else {"overrideAlarmConfiguration": {"enabled": enabled}}
    assert describe_deployment({"status": "InProgress", **override}).ignores_alarms is (
        enabled is False
    )


# Hook results, and the deployment group's alarms


@pytest.mark.parametrize(
    "error",
    [
        None,
        make_client_error("LifecycleEventAlreadyCompletedException"),
        make_client_error("InvalidLifecycleEventHookExecutionIdException"),
    ],
)
def test_reporting_a_hook_result_too_late_is_not_an_error(error: Exception | None) -> None:
    answer = error or {"lifecycleEventHookExecutionId": "h"}
    api = Api("codedeploy", put_lifecycle_event_hook_execution_status=answer)
    CodeDeployAnswers(Client(lambda: api)).answer("d-1", "h", False)
    (asked,) = api.asked("put_lifecycle_event_hook_execution_status")
    assert asked["status"] == "Failed"


def test_reporting_a_hook_result_for_an_unknown_deployment_raises() -> None:
    error = make_client_error("DeploymentDoesNotExistException")
    api = Api("codedeploy", put_lifecycle_event_hook_execution_status=error)
    with pytest.raises(botocore.exceptions.ClientError):
        CodeDeployAnswers(Client(lambda: api)).answer("d-1", "h", True)


def test_only_the_groups_alarms_are_listed_and_disabled_ones_do_not_fire(client: Any) -> None:
    cloudwatch = client("cloudwatch")
    for name in ("slow", "other"):
        cloudwatch.put_metric_alarm(
            AlarmName=name,
            MetricName="m",
            Namespace="n",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1.0,
            Statistic="Average",
            ComparisonOperator="GreaterThanThreshold",
        )
    cloudwatch.set_alarm_state(AlarmName="slow", StateValue="ALARM", StateReason="over 1.0")
    info: dict[str, Any]
    info = {"alarmConfiguration": {"enabled": True, "alarms": [{"name": "slow"}]}}
    group = Api("codedeploy", get_deployment_group={"deploymentGroupInfo": info})
    alarms = GroupAlarms(Client(lambda: group), cloudwatch, "sample", "sample")
    assert alarms.describe() == (Alarm("slow", True, "over 1.0"),)
    info["alarmConfiguration"]["enabled"] = False
    assert alarms.describe() == (Alarm("slow", False, "over 1.0", off=True),)
