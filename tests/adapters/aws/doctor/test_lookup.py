"""A question that fails says why, and no failure ends the others."""

from __future__ import annotations

from typing import Any

import botocore.exceptions
import botocore.session
import pytest
from botocore.parsers import ResponseParserError

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.doctor.aws import functions
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.diagnose import CheckState, diagnose
from quorumshift.doctor.gather import gather
from quorumshift.doctor.lookup import look_up
from quorumshift.domain.cluster.state import ClusterState as ClusterLook
from quorumshift.domain.errors import ObservationFailed, Transient
from tests.adapters.aws.api import Api, refusal
from tests.adapters.aws.doctor.answers import REGION
from tests.domain.cluster_builder import cluster
from tests.domain.doctor.fit_account import EXPECTED


def denied(action: str) -> Exception:
    error: Exception = botocore.exceptions.ClientError(
        {
            "Error": {
                "Code": "AccessDeniedException",
                "Message": f"User: arn:u is not authorized to perform: {action} on resource: *",
            }
        },
        "Operation",
    )
    return error


def fail(error: Exception) -> Any:
    def ask() -> None:
        raise error

    return ask


@pytest.mark.parametrize(
    ("error", "says"),
    [
        (
            denied("ecs:DescribeServices"),
            "not allowed: the permission ecs:DescribeServices is missing",
        ),
        (refusal("UnauthorizedOperation", "DescribeSubnets"), "DescribeSubnets is missing"),
        (Transient("AWS could not serve x: slow down; try again"), "slow down"),
        (botocore.exceptions.NoCredentialsError(), "credentials"),
        (refusal("Unheard", "GetRole"), "GetRole: Unheard: Unheard was said"),
        (ValueError("Invalid endpoint: nowhere"), "nowhere"),
        (ResponseParserError("Unable to parse response: <html>"), "Unable to parse response"),
    ],
)
def test_a_look_that_fails_says_why(error: Exception, says: str) -> None:
    found = look_up(fail(error), "Missing")
    assert found.value is None
    assert says in found.unknown


def test_what_is_not_there_is_told_apart_from_what_nobody_may_see() -> None:
    assert look_up(fail(refusal("Missing")), "Missing").absent
    wrapped = ObservationFailed("the service is not deployed here")
    wrapped.__cause__ = refusal("Missing")
    assert look_up(fail(wrapped), "Missing").absent
    assert not look_up(fail(wrapped), "Else").absent


class Watching(ObserveFunction):
    """Sees what a test gives it."""

    def __init__(self, answer: ClusterLook | ObservationFailed) -> None:
        self._answer = answer

    def under_way(self) -> str | None:
        raise ObservationFailed("AWS refused ListDeployments") from denied(
            "codedeploy:ListDeployments"
        )

    def look(self, deployment: str | None) -> ClusterLook:
        if isinstance(self._answer, ClusterLook):
            return self._answer
        raise self._answer


class Refusing:
    """Stands for ``Account``: everything but its own name is denied."""

    region = REGION

    def client(self, service: str, read_seconds: int) -> Any:
        assert read_seconds <= 10
        if service == "sts":
            said = {"Account": "123456789012", "Arn": "arn:aws:iam::123456789012:user/ada"}
            return Api("sts", get_caller_identity=said)
        return Client(lambda: _Denied(service))


class _Denied:
    def __init__(self, service: str) -> None:
        self._service = service
        self.meta = Api(service).meta

    def __getattr__(self, name: str) -> Any:
        action = f"{self._service}:{''.join(part.title() for part in name.split('_'))}"
        return lambda **_: fail(denied(action))()


def test_who_may_look_at_nothing_is_told_each_action_and_gets_no_ng() -> None:
    account: Any = Refusing()
    facts = gather(account, Watching(ClusterLook(cluster(), stopped=False)), EXPECTED)
    groups = diagnose(EXPECTED, facts)
    checks = [check for group in groups for check in group.checks]
    assert not [check for check in checks if check.state is CheckState.NG]
    told = " ".join(check.seen for check in checks if check.state is CheckState.SKIP)
    for action in ("ecs:DescribeServices", "elbv2:DescribeLoadBalancers", "ssm:GetParameter"):
        assert f"{action} is missing" in told


def test_a_function_that_was_reached_and_failed_is_told_from_one_that_was_not() -> None:
    failed = functions.seen(Watching(ObservationFailed("it failed: Timeout")), "")
    assert failed == (Fact(), "it failed: Timeout")
    refused = ObservationFailed("AWS refused Invoke")
    refused.__cause__ = denied("lambda:InvokeFunction")
    found, text = functions.seen(Watching(refused), "")
    assert (found.unknown, text) == (
        "not allowed: the permission lambda:InvokeFunction is missing",
        "",
    )
