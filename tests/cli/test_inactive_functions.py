"""Tests the commands when Lambda has deactivated the idle Observe function."""

import argparse
import io
import json
from pathlib import Path
from typing import Any

import pytest

import tasks.wiring
from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.domain.errors import ObservationFailed
from quorumshift.wiring import Wiring
from tasks import observe
from tests.adapters.aws.api import make_client_error
from tests.config.files import PLAIN_HTTP_TOML


@pytest.fixture
def inactive(world, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Make the Observe function inactive for three minutes, and return the configuration's path."""
    file = tmp_path / "quorumshift.toml"
    file.write_text(f'[service]\nname = "sample"\n{PLAIN_HTTP_TOML}')
    active_at = world.hub.now + 180

    def invoke(FunctionName: str, Payload: bytes) -> Any:
        if world.hub.now < active_at:
            return make_client_error("ResourceNotReadyException", "Invoke", 502)
        response = observe.handler(json.loads(Payload), None)
        return {"Payload": io.BytesIO(json.dumps(response).encode())}

    world.answer("lambda.invoke", invoke)
    monkeypatch.setattr(Account, "client", lambda _, name, *more: tasks.wiring.client(name))
    return file


@pytest.mark.parametrize("verb", ["verify", "plan"])
def test_verify_and_plan_wait_for_an_inactive_function_and_explain_the_wait_once(
    inactive: Path, capsys: pytest.CaptureFixture[str], verb: str
) -> None:
    assert main([verb, "--config", str(inactive)]) == 0
    assert (
        capsys.readouterr().err.count("waiting for Lambda to reactivate the idle function Observe")
        == 1
    )


def test_stop_does_not_wait_for_an_inactive_observe_function(
    inactive: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Wiring, "executions", None)
    service = Service(argparse.Namespace(config=inactive, region=None, profile=None))
    with pytest.raises(ObservationFailed, match="ResourceNotReadyException"):
        # This is the observer that `stop` uses. Had it waited, the call would have succeeded.
        service.stopping(lambda _: None).observe("d-1")
