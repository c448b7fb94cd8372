"""Tests the AWS client wrapper: lazy creation, regions, credentials and error classification.

``Transient`` is the error for failures that are worth retrying.
"""

import hashlib
import json
from typing import Any

import botocore.exceptions
import botocore.session
import pytest

from quorumshift.adapters.aws.account import Account, readable_errors
from quorumshift.adapters.aws.client import Client
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.names import Names
from quorumshift_rehearsal.samples import ETCD
from tests.adapters.aws.api import Api, make_client_error
from tests.adapters.aws.loopback import SIGN_IN_PAGE, Reply, make_loopback_client, serve_fake_aws


def test_a_client_is_built_on_first_use_and_once() -> None:
    built: list[Api] = []

    def build() -> Api:
        built.append(Api("sns", publish={"MessageId": "1"}))
        return built[-1]

    client = Client(build)
    assert not built
    client.publish(Message="a")
    client.publish(Message="b")
    assert len(built) == 1


@pytest.mark.parametrize(
    "error",
    [
        make_client_error("ThrottlingException"),
        make_client_error("Unheard", status=503),
        botocore.exceptions.ReadTimeoutError(endpoint_url="https://sns"),
        botocore.exceptions.EndpointConnectionError(endpoint_url="https://sns"),
    ],
)
def test_throttling_server_and_network_errors_are_transient(error: Exception) -> None:
    with pytest.raises(Transient, match="publish"):
        Client(lambda: Api("sns", publish=error)).publish(Message="a")


def test_authorization_error_is_raised_unchanged() -> None:
    api = Api("sns", publish=make_client_error("AuthorizationErrorException", status=403))
    with pytest.raises(botocore.exceptions.ClientError, match="AuthorizationErrorException"):
        Client(lambda: api).publish(Message="a")


# Which region and which credentials a command uses.


NAMES = load(ETCD.configuration).names
SESSION = "arn:aws:iam::123456789012:user/ada"


@pytest.fixture(autouse=True)
def profile(tmp_path, monkeypatch):
    """Configure profile ``p`` as ``aws login`` would, and return the path of its cached token."""
    (tmp_path / "config").write_text(
        f"[profile p]\nregion = sa-east-1\nlogin_session = {SESSION}\n"
    )
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_LOGIN_CACHE_DIRECTORY", str(tmp_path))
    token = {"accessKeyId": "ADA", "secretAccessKey": "s", "sessionToken": "t", "accountId": "1"}
    token["expiresAt"] = "2999-01-01T00:00:00Z"
    cached = tmp_path / f"{hashlib.sha256(SESSION.encode()).hexdigest()}.json"
    rest = dict.fromkeys(("refreshToken", "dpopKey", "clientId"), "x")
    cached.write_text(json.dumps({"accessToken": token, **rest}))
    return cached


@pytest.mark.parametrize(
    ("option", "region", "default", "used"),
    [
        ("us-west-2", "eu-west-1", "eu-north-1", "us-west-2"),
        (None, "eu-west-1", "eu-north-1", "eu-west-1"),
        (None, "", "eu-north-1", "eu-north-1"),
        (None, "", "", "sa-east-1"),
    ],
)
def test_region_precedence_is_option_then_environment_then_profile(
    monkeypatch, option, region, default, used
):
    monkeypatch.setenv("AWS_REGION", region)
    monkeypatch.setenv("AWS_DEFAULT_REGION", default)
    account = Account(NAMES, option, "p")
    assert account.region == account.client("ecs").meta.region_name == used


def test_a_profile_of_aws_login_signs_requests():
    sts = Account(NAMES, None, "p").client("sts")
    # The access key ID comes from the token that the ``profile`` fixture caches.
    assert "ADA" in sts.generate_presigned_url(ClientMethod="get_caller_identity")


def test_missing_login_token_error_suggests_aws_login(profile):
    profile.unlink()
    with pytest.raises(ObservationFailed, match="run `aws login` again"):
        Account(NAMES, None, "p").client("sts")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_config_file_with_a_byte_order_mark_gets_a_specific_error(tmp_path, encoding):
    (tmp_path / "config").write_text("[profile p]\nregion = sa-east-1\n", encoding)
    with pytest.raises(ObservationFailed, match="byte-order mark"):
        Account(NAMES, None, "p").client("ecs")


# Responses that come from a proxy or another intermediary instead of AWS.


XHTML = Reply(b"<?xml version='1.0'?><html xmlns='http://www.w3.org/1999/xhtml'><body/></html>")
TRUNCATED = Reply(b'{"deployments": ["d-1"')
EMPTY = Reply(b"")
LOGIN = Reply(
    SIGN_IN_PAGE.body, 302, {"Location": "http://login.example", "Content-Type": "text/html"}
)
FORBIDDEN = Reply(SIGN_IN_PAGE.body, 403, {"Content-Type": "text/html"})
CALLS: list[tuple[str, str, dict[str, Any]]] = [
    ("codedeploy", "list_deployments", {}),  # json
    ("logs", "get_log_events", {"logGroupName": "g", "logStreamName": "s"}),
    ("cloudwatch", "describe_alarms", {}),
    ("sns", "publish", {"TopicArn": "arn:aws:sns:us-east-1:1:t", "Message": "m"}),  # query
    ("elbv2", "describe_listeners", {"LoadBalancerArn": "arn:lb"}),
    ("ec2", "describe_subnets", {}),  # ec2
    ("lambda", "invoke", {"FunctionName": "f", "Payload": b"{}"}),  # rest-json, a stream
    ("lambda", "get_function", {"FunctionName": "f"}),  # rest-json
]


VALID_LAMBDA_PAYLOADS = ("invoke", (XHTML, TRUNCATED, EMPTY))
"""A Lambda function's payload is for its caller to parse, so the client only rejects HTML pages."""


@pytest.mark.parametrize(
    ("service", "operation", "parameters", "reply"),
    [
        (*call, reply)
        for call in CALLS
        for reply in (SIGN_IN_PAGE, XHTML, TRUNCATED, EMPTY, LOGIN, FORBIDDEN)
        if not (call[1] == VALID_LAMBDA_PAYLOADS[0] and reply in VALID_LAMBDA_PAYLOADS[1])
    ],
)
def test_response_that_did_not_come_from_aws_is_transient(
    service: str, operation: str, parameters: dict[str, Any], reply: Reply
) -> None:
    with serve_fake_aws(lambda *_: reply) as url, pytest.raises(Transient, match="try again"):
        getattr(make_loopback_client(service, url), operation)(**parameters)


def test_error_quotes_a_short_excerpt_of_a_non_aws_response() -> None:
    with serve_fake_aws(lambda *_: SIGN_IN_PAGE) as url, pytest.raises(Transient) as raised:
        make_loopback_client("codedeploy", url).list_deployments()
    assert "ListDeployments did not come from AWS (HTTP 200, text/html: '<!DOCTYPE" in str(
        raised.value
    )
    assert len(str(raised.value)) < 300


def test_readable_errors_converts_a_non_aws_response_to_observation_failed() -> None:
    with (
        serve_fake_aws(lambda *_: SIGN_IN_PAGE) as url,
        pytest.raises(ObservationFailed, match="did not come from AWS"),
        readable_errors(Names("sample")),
    ):
        make_loopback_client("sts", url).get_caller_identity()


def test_reading_a_missing_response_field_raises_transient() -> None:
    with serve_fake_aws(lambda *_: Reply(b"{}")) as url:
        answer = make_loopback_client("codedeploy", url).get_deployment(deploymentId="d-1")
    with pytest.raises(Transient, match="response to get_deployment is missing deploymentInfo"):
        answer["deploymentInfo"]


def test_xml_response_without_its_result_element_is_transient() -> None:
    with (
        serve_fake_aws(lambda *_: Reply(b"<PublishResponse/>")) as url,
        pytest.raises(Transient, match="cannot parse"),
    ):
        make_loopback_client("sns", url).publish(TopicArn="arn:aws:sns:us-east-1:1:t", Message="m")


def test_empty_body_is_accepted_for_an_operation_without_output() -> None:
    """The call must not raise ``Transient``, as it would for an operation with output."""
    with serve_fake_aws(lambda *_: EMPTY) as url:
        make_loopback_client("logs", url).create_log_stream(logGroupName="g", logStreamName="s")


def test_genuine_aws_error_keeps_its_error_code() -> None:
    refused = Reply(b'{"__type": "DeploymentDoesNotExistException", "message": "no"}', 400)
    with (
        serve_fake_aws(lambda *_: refused) as url,
        pytest.raises(Exception, match="DeploymentDoesNotExistException"),
    ):
        make_loopback_client("codedeploy", url).get_deployment(deploymentId="d-1")
