"""Tests how ``quorumshift recover`` invokes its Lambda function."""

import io
import json
from typing import Any

import pytest
from botocore.exceptions import ConnectionClosedError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.adapters.clock import SystemClock
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryDecision, RecoveryPlan
from quorumshift.domain.serialization import to_json
from quorumshift_rehearsal.samples import ETCD
from tests.adapters.aws.api import make_client_error

NAMES = load(ETCD.configuration).names


def test_lost_reply_is_retried_for_plan_but_not_for_recover(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A recovery can't be undone, and Lambda finishes it even if the caller has disconnected."""
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "nobody")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "nothing")
    monkeypatch.setattr("botocore.retries.standard.ExponentialBackoff.delay_amount", lambda *_: 0)
    sent = []

    def lose(request: Any, **_: Any) -> None:
        sent.append(request.body)
        raise ConnectionClosedError(endpoint_url=request.url)

    lambdas = Account(NAMES, "us-east-1", None).client("lambda")
    lambdas.meta.events.register("before-send", lose)
    function = RecoverFunction(lambdas, NAMES)
    with pytest.raises(ObservationFailed, match="did not respond"):
        function.recover("2")
    assert len(sent) == 1
    with pytest.raises(ObservationFailed, match="did not respond"):
        function.plan()
    assert sent[1:] == [b"{}"] * 3, "a plan changes nothing"  # three attempts


def reply(payload: object, **fields: str) -> dict[str, Any]:
    return {"Payload": io.BytesIO(json.dumps(payload).encode()), **fields}


class Lambdas:
    """Returns or raises each of the ``replies`` in turn."""

    def __init__(self, *replies: Any) -> None:
        self.replies, self.events = list(replies), []

    def invoke(self, FunctionName: str, Payload: bytes) -> Any:
        self.events.append(json.loads(Payload))
        if isinstance(response := self.replies.pop(0), Exception):
            raise response
        return response


def test_a_throttled_recovery_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SystemClock, "sleep", lambda *_: None)
    throttled = make_client_error("TooManyRequestsException", status=429)
    done = Recovered(RecoveryPlan(RecoveryDecision.RESTART, ""), done=True)
    told = []
    lambdas = Lambdas(throttled, throttled, reply(to_json(done)))
    assert RecoverFunction(lambdas, NAMES, told.append).recover("2") == done
    assert len(told) == 1
    assert "stop throttling" in told[0]


@pytest.mark.parametrize(
    ("failure", "releases"),
    [
        pytest.param(
            reply({"errorType": "Runtime.OutOfMemory"}, FunctionError="Unhandled"), True, id="crash"
        ),
        pytest.param(make_client_error("ServiceException", status=500), False, id="may still run"),
    ],
)
def test_the_lock_is_released_only_for_a_function_that_has_certainly_ended(failure, releases):
    lambdas = Lambdas(failure, reply({}))
    with pytest.raises(ObservationFailed):
        RecoverFunction(lambdas, NAMES).recover("2")
    recovery, *others = lambdas.events
    assert others == ([{"release": recovery["attempt"]}] if releases else [])
