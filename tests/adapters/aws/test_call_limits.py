"""Tests the time limits on AWS calls, and which operations may be retried."""

import json
import socket
import time
from typing import Any

import botocore.endpoint
import botocore.session
import pytest
from botocore import xform_name
from botocore.awsrequest import AWSResponse
from botocore.exceptions import ReadTimeoutError
from botocore.retries.standard import ExponentialBackoff, RetryContext

from quorumshift.adapters.aws.call_limits import FUNCTION_LIMITS, CallLimits, max_backoff_seconds
from quorumshift.adapters.aws.client import NON_RETRYABLE_OPERATIONS, Client
from quorumshift.domain.errors import Transient
from tests.adapters.aws.loopback import DROPPED, Reply, make_loopback_client, serve_fake_aws
from tests.adapters.aws.operations import SERVICES, find_called_methods


def test_call_to_an_unresponsive_api_raises_transient_within_the_time_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "testing")
    limits = CallLimits(connect=0.5, read=0.2, tries=3, longest=20)
    with socket.create_server(("127.0.0.1", 0)) as mute:  # connects, but never responds
        sdk_client = botocore.session.get_session().create_client(
            "sns",
            region_name="us-east-1",
            endpoint_url=f"http://127.0.0.1:{mute.getsockname()[1]}",
            config=limits.config(),
        )
        began = time.monotonic()
        with pytest.raises(Transient, match="AWS did not respond to publish"):
            Client(lambda: sdk_client).publish(Message="a", TopicArn="arn:aws:sns:us-east-1:1:t")
        took = time.monotonic() - began
        mute.setblocking(False)
        for _ in range(limits.tries):
            mute.accept()[0].close()
        with pytest.raises(BlockingIOError):
            mute.accept()
    assert limits.tries * limits.read <= took <= limits.longest


class AlwaysThrottled:
    """Treats every error as throttling, which produces the longest backoff."""

    def is_throttling_error_from_context(self, context: RetryContext) -> bool:
        return True


@pytest.mark.parametrize("attempts", range(1, 9))
def test_max_backoff_seconds_matches_botocores_longest_delay(attempts: int) -> None:
    hours = AWSResponse("http://x", 503, {"x-amz-retry-after": "9999999"}, None)
    backoff = ExponentialBackoff(random=lambda: 1.0, throttling_detector=AlwaysThrottled())
    context = RetryContext(attempts, http_response=hours, parsed_response={})
    assert backoff.delay_amount(context) == max_backoff_seconds(attempts)


class SlowAws:
    """A fake clock and endpoint. Each attempt takes ``seconds``, and then times out or, with
    ``retry_after`` (in milliseconds), returns HTTP 503."""

    def __init__(self, seconds: float, retry_after: str | None) -> None:
        self.now = 1000.0
        self.tries = 0
        self._seconds = seconds
        self._headers = {"x-amz-retry-after": retry_after} if retry_after else None

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def time(self) -> float:
        return self.now

    def answer(self, **_: Any) -> AWSResponse:
        self.now += self._seconds
        self.tries += 1
        if self._headers is None:
            raise ReadTimeoutError(endpoint_url="http://x")
        answer = AWSResponse("http://x", 503, self._headers, None)
        answer._content = b""
        return answer


@pytest.mark.parametrize(
    ("seconds", "retry_after", "tries"),
    [
        (8.0, None, 3),  # connected, but no response
        (0.1, "60000", 3),  # asks for a minute, gets five seconds
        (16.0, None, 2),  # three unreachable addresses, or every timeout fully used
        (8.0, "60000", 2),  # slow attempts and long delays leave no time for a third
    ],
)
def test_a_call_ends_in_time_however_long_aws_asks_to_wait(
    monkeypatch: pytest.MonkeyPatch, seconds: float, retry_after: str | None, tries: int
) -> None:
    """``FUNCTION_LIMITS`` allows three attempts, 8 s for each response, and 40 s in total."""
    slow = SlowAws(seconds, retry_after)
    monkeypatch.setattr(botocore.endpoint, "time", slow)
    session = botocore.session.Session()
    session.set_credentials("testing", "testing")
    sdk_client = session.create_client(
        "sns", region_name="us-east-1", config=FUNCTION_LIMITS.config()
    )
    sdk_client.meta.events.register("before-send.sns", slow.answer)
    with pytest.raises(Transient, match="publish"):
        Client(lambda: sdk_client, FUNCTION_LIMITS, slow.time).publish(
            Message="a", TopicArn="arn:t"
        )
    assert slow.now - 1000.0 <= FUNCTION_LIMITS.longest
    assert slow.tries == tries


CREATE = {"applicationName": "a", "deploymentGroupName": "g"}


@pytest.mark.parametrize(
    ("operation", "parameters", "sent"),
    [
        ("create_deployment", CREATE, 1),
        ("stop_deployment", {"deploymentId": "d-1"}, 2),
        ("update_service", {"service": "s", "forceNewDeployment": True}, 1),
        ("update_service", {"service": "s", "desiredCount": 3}, 2),
    ],
)
@pytest.mark.parametrize("reply", [DROPPED, Reply(b"", 503)])
def test_only_idempotent_calls_are_retried_after_a_lost_reply_or_503(
    operation: str, parameters: dict[str, Any], sent: int, reply: Reply
) -> None:
    """``sent`` is the expected number of requests. The client allows two attempts."""
    asked: list[str] = []

    def answer(name: str, body: bytes) -> Reply:
        asked.append(name)
        return reply

    service = "ecs" if operation == "update_service" else "codedeploy"
    with serve_fake_aws(answer) as url, pytest.raises(Transient):
        getattr(make_loopback_client(service, url), operation)(**parameters)
    assert len(asked) == sent


def test_throttled_create_deployment_is_retried() -> None:
    """A throttled call had no effect, so a retry is safe."""
    replies = [
        Reply(json.dumps({"__type": "ThrottlingException"}).encode(), 400),
        Reply(b'{"deploymentId": "d-1"}'),
    ]
    with serve_fake_aws(lambda *_: replies.pop(0)) as url:
        assert (
            make_loopback_client("codedeploy", url).create_deployment(**CREATE)["deploymentId"]
            == "d-1"
        )


IDEMPOTENT = "sets what is so already"
SAFE_TO_RETRY = {
    "create_log_stream": "is refused as there already, which is no error",
    "invoke": "the function that is asked looks, or sees that it has been done",
    "modify_listener": IDEMPOTENT,
    "modify_rule": IDEMPOTENT,
    "publish": "people read it twice, which is better than never",
    "put_lifecycle_event_hook_execution_status": "is refused as answered, which is no error",
    "put_log_events": "of several answers by one hook the first counts",
    "redrive_execution": "carries a token",
    "register_scalable_target": IDEMPOTENT,
    "send_task_success": "is refused as over, and at worst the next wait is ended too",
    "start_build": "carries a token",
    "run_task": "it has a client token",
    "start_execution": "carries a name",
    "stop_build": IDEMPOTENT,
    "stop_deployment": IDEMPOTENT,
    "stop_execution": IDEMPOTENT,
    "stop_service_deployment": IDEMPOTENT,
    "stop_task": IDEMPOTENT,
    "tag_resource": IDEMPOTENT,
    "untag_resource": IDEMPOTENT,
    "update_service": f"{IDEMPOTENT}; one that deploys is sent once",
    "update_task_protection": IDEMPOTENT,
}
"""The operations that the SDK may send twice, each with the reason why that is harmless."""
READ_PREFIXES = ("batch_get_", "describe_", "get_", "list_", "simulate_")


def test_every_mutating_operation_is_listed_as_safe_to_retry_or_non_retryable() -> None:
    session = botocore.session.get_session()
    known = {
        xform_name(name): name
        for service in SERVICES
        for name in session.get_service_model(service).operation_names
    }
    changes = {
        name
        for name in find_called_methods()
        if name in known and not name.startswith(READ_PREFIXES)
    } - {"subscribe", "unsubscribe"}  # the NATS client's methods, and not SNS's
    once = {name for name in changes if known[name] in NON_RETRYABLE_OPERATIONS}
    assert changes - once == SAFE_TO_RETRY.keys()
    assert {known[name] for name in once} == NON_RETRYABLE_OPERATIONS
