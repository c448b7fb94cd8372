"""Tests how ``quorumshift recover`` invokes its Lambda function."""

from typing import Any

import pytest
from botocore.exceptions import ConnectionClosedError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from quorumshift.function_specs import SPECS
from quorumshift.names import RECOVER
from quorumshift_rehearsal.samples import ETCD
from tests.adapters.aws.api import Api, make_client_error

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


def test_lambda_runs_one_recovery_at_a_time() -> None:
    """Two could restore the snapshot on different tasks."""
    assert [spec.reserved for spec in SPECS if spec.name == RECOVER] == [1]  # reserved concurrency


def test_throttled_invocation_reports_that_another_recovery_is_running() -> None:
    api = Api("lambda", invoke=make_client_error("TooManyRequestsException", status=429))
    function = RecoverFunction(Client(lambda: api), NAMES)
    for ask in (function.plan, lambda: function.recover("2")):
        with pytest.raises(ObservationFailed, match="another `quorumshift recover` is running"):
            ask()
