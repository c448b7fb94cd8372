"""Tests ``watch``, ``stop`` and ``history`` against the simulated Step Functions API.

Each test builds a small state machine with the same state names and data as the real one.
"""

import json
import os
import pty
import re
import signal
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.world import REGION, World
from awsstage.testing.machines import Machines
from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.cli.commands import watch
from quorumshift.cli.main import main
from quorumshift.domain.errors import Transient
from quorumshift.domain.messages.execution import Event
from quorumshift_rehearsal.samples import ETCD
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.slow

REVISION = {
    "from": "arn:aws:ecs:us-east-1:1:task-definition/app:1",
    "to": "arn:aws:ecs:us-east-1:1:task-definition/app:2",
    "image": "app:v2",
    "registered": True,
}


def write_config(name: str, folder: Path) -> Path:
    """The sample's configuration for a service and a cluster of this name."""
    text = ETCD.configuration.read_text().replace('name = "sample"', f'name = "{name}"', 1)
    path = folder / "quorumshift.toml"
    path.write_text(f'{text}\n[names]\ncluster = "{name}"\n')
    return path


class FakeService:
    """A service whose state machine is made by the test."""

    def __init__(self, world: World, role: str, folder: Path) -> None:
        self.name = f"verbs-{uuid.uuid4().hex[:6]}"
        self.world = world
        self._role = role
        api = world.client("codedeploy")
        api.create_application(applicationName=self.name, computePlatform="ECS")
        api.create_deployment_group(
            applicationName=self.name, deploymentGroupName=self.name, serviceRoleArn=role
        )
        self.configuration = write_config(self.name, folder)

    def machine(self, *states: tuple[str, dict[str, Any]]) -> None:
        """Create the ``<service>-deploy`` state machine, which runs these states in order."""
        names = [name for name, _ in states]
        chained = {}
        for index, (name, state) in enumerate(states):
            ends = state["Type"] in ("Succeed", "Fail")
            chained[name] = state if ends else {**state, "Next": names[index + 1]}
        self.world.client("stepfunctions").create_state_machine(
            name=f"{self.name}-deploy",
            definition=json.dumps({"StartAt": names[0], "States": chained}),
            roleArn=self._role,
        )

    def start(self, name: str, **request: Any) -> str:
        machine = f"arn:aws:states:{REGION}:123456789012:stateMachine:{self.name}-deploy"
        started = self.world.client("stepfunctions").start_execution(
            stateMachineArn=machine, name=name, input=json.dumps(request)
        )
        return str(started["executionArn"])


@pytest.fixture
def service(
    world: World, role: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> FakeService:
    monkeypatch.setenv("AWS_ENDPOINT_URL", world.endpoint)
    monkeypatch.setenv("AWS_DEFAULT_REGION", REGION)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "rehearsal")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "rehearsal")
    monkeypatch.setattr(watch, "PAUSE_SECONDS", 0.1)
    return FakeService(world, role, tmp_path)


Run = tuple[int, str, str]


def run_cli(
    service: FakeService, capsys: pytest.CaptureFixture[str], verb: str, *arguments: str
) -> Run:
    code = main([verb, "--config", str(service.configuration), *arguments])
    output = capsys.readouterr()
    return code, output.out, output.err


def make_pass_state(name: str, put: Any = None, at: str = "$.x") -> tuple[str, dict[str, Any]]:
    return name, {"Type": "Pass", "Result": put or {}, "ResultPath": at}


def make_wait_state(name: str, seconds: int) -> tuple[str, dict[str, Any]]:
    return name, {"Type": "Wait", "Seconds": seconds}


REGISTERED = make_pass_state("RegisterTaskDefinition", REVISION, "$.revision")
CREATED = make_pass_state("CreateDeployment", {"id": "d-1"}, "$.deployment")
DEPLOYED = ("Deployed", {"Type": "Succeed"})
ROLLED_BACK = (
    "RolledBack",
    {"Type": "Fail", "Error": "AlarmRang", "Cause": "an alarm rang. Next: look."},
)
FAILED = ("Failed", {"Type": "Fail", "Error": "InvalidRequest", "Cause": "image: no such image"})


def test_watch_follows_an_execution_until_it_ends(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    service.machine(REGISTERED, make_wait_state("WaitForDeployment", 30), DEPLOYED)
    service.start("first", initiator="me")
    code, stdout, progress = run_cli(service, capsys, "watch", "first")
    assert code == 0
    assert stdout.startswith("Deployed\n  execution  first\n")
    assert "revision    app:1 → app:2 (registered), app:v2" in progress
    assert "WaitForDeployment" not in progress  # the progress log omits this polling state


@pytest.mark.parametrize(
    ("end", "created", "code", "head"),
    [
        (DEPLOYED, CREATED, 0, "deployed"),
        (ROLLED_BACK, CREATED, 3, "rolledBack"),
        (FAILED, REGISTERED, 4, "refused"),
        (FAILED, CREATED, 1, "failed"),
    ],
)
def test_watch_exit_code_reflects_the_outcome(
    end: Any,
    created: Any,
    code: int,
    head: str,
    service: FakeService,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """A failure before the deployment was created counts as a refusal."""
    service.machine(make_pass_state("VerifyRaft"), created, end)
    service.start("one")
    found, text, _ = run_cli(service, capsys, "watch", "--output", "json")
    document = parse_validated_json("watch", text)
    assert (found, document["ending"]) == (code, head)
    assert document["cause"] == end[1].get("Cause", "")
    assert document["timeline"][0]["kind"] == "state"


def test_watch_selects_an_execution_by_arn_name_or_latest(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    service.machine(make_pass_state("VerifyRaft"), DEPLOYED)
    code, _, stderr = run_cli(service, capsys, "watch")
    assert code == 1
    assert "has no executions yet" in stderr
    arn = service.start("named")
    for text in (arn, "named", "latest"):
        assert "execution  named" in run_cli(service, capsys, "watch", text)[1]
    code, _, stderr = run_cli(service, capsys, "watch", "nobody")
    assert code == 1
    assert "execution 'nobody' not found" in stderr
    assert len(stderr.splitlines()) == 1


def test_watch_and_stop_reject_an_execution_of_another_state_machine(
    service: FakeService, capsys: pytest.CaptureFixture[str], machine: Machines
) -> None:
    service.machine(make_pass_state("VerifyRaft"), DEPLOYED)
    client = service.world.client("stepfunctions")
    other = machine({"Wait": {"Type": "Wait", "Seconds": 3600, "End": True}})
    arn = client.start_execution(stateMachineArn=other)["executionArn"]
    for verb in ("watch", "stop"):
        code, stdout, stderr = run_cli(service, capsys, verb, arn)
        assert (code, stdout) == (1, "")
        assert f"in state machine {service.name}-deploy" in stderr
    assert client.describe_execution(executionArn=arn)["status"] == "RUNNING"
    client.stop_execution(executionArn=arn)


def test_watch_retries_after_a_transient_aws_error(
    service: FakeService, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    service.machine(make_pass_state("VerifyRaft"), DEPLOYED)
    service.start("one")
    read, lost = StepFunctionsExecutions.history, iter((True, True))

    def history(self: StepFunctionsExecutions, arn: str, after: int = 0) -> list[Event]:
        if next(lost, False):
            raise Transient("no reply from AWS; try again")
        return read(self, arn, after)

    monkeypatch.setattr(StepFunctionsExecutions, "history", history)
    code, _, stderr = run_cli(service, capsys, "watch")
    assert code == 0
    assert stderr.count("no reply from AWS; try again (retrying;") == 2
    assert stderr.count("state       VerifyRaft") == 1


def test_history_lists_the_newest_first(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    service.machine(REGISTERED, CREATED, ROLLED_BACK)
    assert "Nothing has been deployed yet" in run_cli(service, capsys, "history")[1]
    for name in ("one", "two", "three"):
        service.start(name, image="v2", initiator=f"by {name}")
        run_cli(service, capsys, "watch", name)
    code, stdout, _ = run_cli(service, capsys, "history", "--limit", "2")
    head, *rows = stdout.splitlines()
    assert code == 0
    assert head.split() == ["started", "outcome", "revision", "took", "started", "by", "execution"]
    assert [row.split()[-1] for row in rows] == ["three", "two"]
    assert all("Rolled back" in row and "app:2" in row for row in rows)
    records = parse_validated_json(
        "history", run_cli(service, capsys, "history", "--output", "json")[1]
    )
    assert [one["request"]["initiator"] for one in records] == ["by three", "by two", "by one"]


def test_stop_aborts_an_execution_that_has_not_created_a_deployment(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    service.machine(make_wait_state("VerifyRaft", 3600), DEPLOYED)
    service.start("early")
    code, stdout, stderr = run_cli(service, capsys, "stop", "--no-wait")
    assert code == 0
    assert "stopped execution early before it created a deployment; nothing was changed" in stdout
    code, stdout, _ = run_cli(service, capsys, "watch", "early")
    assert code == 4  # refused: nothing was deployed
    assert re.search(r"stopped by \S+ before a deployment existed", stdout)
    code, text, stderr = run_cli(service, capsys, "stop", "early", "--output", "json")
    document = parse_validated_json("stop", text)
    assert (code, document["deed"]) == (0, "nothing")  # the action that stop took
    assert "has already ended without deploying anything" in document["text"]
    assert stderr == ""


def test_stop_prefers_the_running_execution_to_a_newer_finished_one(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    """The newer execution may have been refused or skipped because the first is running."""
    service.machine(make_wait_state("VerifyRaft", 3600), DEPLOYED)
    service.start("runs")
    service.world.client("stepfunctions").stop_execution(executionArn=service.start("later"))
    code, stdout, _ = run_cli(service, capsys, "stop", "--no-wait")
    assert code == 0
    assert "stopped execution runs" in stdout
    assert "later has already ended" in run_cli(service, capsys, "stop")[1], (
        "if none runs, the last one"
    )


def test_ctrl_c_stops_the_watching_and_not_the_deployment(service: FakeService) -> None:
    service.machine(make_wait_state("WaitForDeployment", 3600), DEPLOYED)
    arn = service.start("long")
    command = [sys.executable, "-m", "quorumshift.cli.main", "watch", "long"]
    with subprocess.Popen(
        [*command, "--config", str(service.configuration)],
        stderr=subprocess.PIPE,
        text=True,
        env=os.environ,
    ) as process:
        assert process.stderr is not None
        assert "watching long" in process.stderr.readline()
        process.send_signal(signal.SIGINT)
        stderr = process.stderr.read()
    assert process.returncode == 130
    assert "the deployment is still running" in stderr
    assert "quorumshift stop long" in stderr
    assert "Traceback" not in stderr
    client = service.world.client("stepfunctions")
    assert client.describe_execution(executionArn=arn)["status"] == "RUNNING"
    client.stop_execution(executionArn=arn)


def test_watch_live_view_restores_the_cursor_and_screen_after_ctrl_c(
    service: FakeService,
) -> None:
    service.machine(REGISTERED, make_wait_state("WaitForDeployment", 3600), DEPLOYED)
    arn = service.start("drawn")
    terminal, theirs = pty.openpty()
    command = [sys.executable, "-m", "quorumshift.cli.main", "watch", "drawn"]
    with subprocess.Popen(
        [*command, "--config", str(service.configuration)],
        stdin=theirs,
        stderr=theirs,
        stdout=subprocess.PIPE,
        env={**os.environ, "TERM": "xterm-256color", "COLUMNS": "80", "LINES": "24"},
    ) as process:
        os.close(theirs)
        shown = read_until(terminal, "WaitForDeployment")
        process.send_signal(signal.SIGINT)
        shown += read_until(terminal, "stop it with `quorumshift stop drawn`")
    os.close(terminal)
    assert process.returncode == 130
    assert "app:1 → app:2" in shown
    # These escape codes hide and show the cursor, and enter and leave the alternate screen.
    for hidden, seen in (("[?25l", "[?25h"), ("[?1049h", "[?1049l")):
        assert 0 < shown.rindex(hidden) < shown.rindex(seen)
    service.world.client("stepfunctions").stop_execution(executionArn=arn)


def read_until(terminal: int, text: str) -> str:
    """Read the terminal's output up to ``text``, which may be wrapped across lines."""
    shown = b""
    while text.encode() not in b" ".join(shown.split()):
        shown += os.read(terminal, 65536)
    return shown.decode()


def test_commands_print_a_one_line_error_if_the_service_is_not_deployed(
    service: FakeService, capsys: pytest.CaptureFixture[str]
) -> None:
    for verb in ("watch", "stop", "history"):
        code, stdout, stderr = run_cli(service, capsys, verb)
        assert (code, stdout) == (1, "")
        assert f"service {service.name} is not deployed in this account" in stderr
        assert len(stderr.splitlines()) == 1
