"""Tests ``quorumshift plan`` on saved observations, and its errors when AWS can't be queried.

Each recorded case in tests/testdata/handover has an observation, the planner's other inputs and the
expected plan. ``fleet(3, 0)`` builds an observation with three blue tasks and no green ones.
``ClusterState.busy`` is the ID of a running deployment that the observation doesn't cover.
"""

import contextlib
import io
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from quorumshift.cli.main import build_parser, main
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.registry import server_kind
from tests.domain import cases
from tests.domain.strategies import fleet
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.extended

CASES = cases.TESTDATA / "handover"
DEFAULT_POLICY = {
    "tolerance": 1,
    "minimumVoters": 3,
    "bakeBeforeMajority": False,
    "allowUnlocked": False,
}
UNSAFE_CASES = {
    "back-releases-no-voter-for-a-slot",
    "a-lost-quorum-is-waited-for",
    "a-member-list-that-is-not-confirmed-is-waited-for",
    "an-election-is-waited-for",
    "done-but-one-of-green-is-silent",
    "two-voters-are-too-few-a-goal",
}


def run_plan(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    """Return the exit code, stdout and stderr."""
    try:
        code = main(["plan", *arguments])
    except SystemExit as exit:
        code = int(str(exit.code))
    output = capsys.readouterr()
    return code, output.out, output.err


def get_observation_path(name: str) -> str:
    return str(CASES / name / "observation.json")


def uses_default_settings(name: str) -> bool:
    """Return whether a case has the same dialect and policy as the repository's
    quorumshift.toml."""
    inputs = cases.load_inputs("handover", name)
    has_etcd_capabilities = (
        from_json(Capabilities, inputs["dialect"]) == server_kind("etcd").capabilities()
    )
    return has_etcd_capabilities and DEFAULT_POLICY.items() <= inputs["policy"].items()


@pytest.mark.parametrize("name", cases.list_cases("handover"))
def test_plan_prints_each_recorded_case_as_text_and_json_and_exits_with_4_if_unsafe(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    goal = cases.load_inputs("handover", name)["goal"]
    arguments = ("--observation", get_observation_path(name), "--goal", goal)
    code, page, stderr = run_plan(capsys, *arguments)
    assert stderr == ""
    assert page.split()[0] in ("Next:", "Wait:", "Done:", "Blocked:")
    json_code, text, _ = run_plan(capsys, *arguments, "--output", "json")
    document = parse_validated_json("plan", text)
    assert json_code == code == (0 if document["safe"] else 4)
    if uses_default_settings(name):
        recorded_plan = json.loads((CASES / name / "plan.json").read_text())
        assert document["plan"]["decision"] == recorded_plan["decision"]
        assert document["plan"]["reason"] == recorded_plan["reason"]
        assert code == (4 if name in UNSAFE_CASES else 0)


def test_without_a_deployment_plan_assumes_new_tasks_unless_the_goal_is_blue(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "seen.json"
    file.write_text(json.dumps(to_json(fleet(3, 0))))
    code, page, _ = run_plan(capsys, "--observation", str(file))
    assert code == 0
    assert page.startswith(
        "No deployment is in progress, so this plan assumes 3 new tasks.\nNext: "
    )
    code, page, _ = run_plan(capsys, "--observation", str(file), "--goal", "blue")
    assert code == 0
    assert "assumes" not in page


def test_the_observation_in_the_json_output_reproduces_the_same_plan(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    arguments = ("--output", "json", "--observation")
    _, text, _ = run_plan(capsys, *arguments, get_observation_path("three-grow-to-five"))
    again = tmp_path / "again.json"
    again.write_text(json.dumps(json.loads(text)["observation"]))
    assert run_plan(capsys, *arguments, str(again))[1] == text


@pytest.mark.parametrize(("stopped", "goal"), [(True, "blue"), (False, "green")])
def test_plan_reads_the_observe_functions_output_from_stdin_and_infers_the_goal(
    stopped: bool,
    goal: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    cluster = json.loads(Path(get_observation_path("back-past-the-point-of-no-return")).read_text())
    observe_output = {
        "cluster": cluster,
        "stopped": stopped,
        "busy": "",
        "ofANewerFunction": {"a": [1]},  # an unknown key, which must be ignored
    }
    monkeypatch.setattr(sys, "stdin", io.StringIO(json.dumps(observe_output)))
    _, text, _ = run_plan(capsys, "--observation", "-", "--output", "json")
    assert json.loads(text)["goal"] == goal


@pytest.mark.parametrize(
    ("green", "says"), [(0, ", so this plan assumes 3 new tasks."), (3, ". Next: ")]
)
def test_plan_mentions_a_running_deployment_that_the_observation_does_not_cover(
    green: int, says: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    state = ClusterState(fleet(3, green), stopped=False, busy="d-1")
    monkeypatch.setattr(sys, "stdin", io.StringIO(json.dumps(to_json(state))))
    _, page, _ = run_plan(capsys, "--observation", "-")
    head = " ".join(page.split("\n\n")[0].split("\n"))
    assert head.startswith(
        "Deployment d-1 is in progress, but is not included here (to include it, pass "
        f"--deployment=d-1){says}"
    )


def test_the_suggested_deployment_option_parses_for_an_id_that_begins_with_a_hyphen(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    seen = ClusterState(fleet(3, 0), stopped=False, busy="-x_Y")
    monkeypatch.setattr(sys, "stdin", io.StringIO(json.dumps(to_json(seen))))
    page = " ".join(run_plan(capsys, "--observation", "-")[1].split())
    words = page.partition("to include it, pass ")[2].partition(")")[0].split()
    assert build_parser("plan").parse_args(["plan", *words]).deployment == "-x_Y"


def build_observation_json(**changes: Any) -> str:
    observation = to_json(fleet(3, 3))
    return json.dumps({**observation, **changes})


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "is empty"),
        ("[]", "expected an object"),
        ("{}", "missing at, desired, membership, nodes"),
        ('{"cluster": 1, "stopped": false}', "ClusterState.cluster: expected an object"),
        (build_observation_json(desired="three"), "desired: expected int"),
        (build_observation_json(desired=10**9), "at most"),
        (
            build_observation_json(nodes=to_json(fleet(3, 3).nodes * 2)),
            "two nodes have the same address",
        ),
        ("[" * 100_000, "nested too deeply"),
    ],
)
def test_a_bad_observation_gets_one_line_and_exit_code_2(
    text: str, says: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    bad = tmp_path / "bad.json"
    bad.write_text(text)
    code, page, complaint = run_plan(capsys, "--observation", str(bad))
    assert code == 2
    assert page == ""
    assert f"{bad}: " in complaint
    assert says in complaint
    assert len(complaint.splitlines()) == 1


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("--observation", "/nowhere/seen.json"), "/nowhere/seen.json"),
        (("--observation", "/"), "Is a directory"),
        (("--observation", "a", "--deployment", "d-1"), "not allowed with"),
        (("--goal", "red"), "invalid choice"),
        (("--config", "/nowhere/quorumshift.toml"), "/nowhere/quorumshift.toml"),
    ],
)
def test_bad_usage_gets_one_line_and_exit_code_2(
    arguments: tuple[str, ...], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, page, complaint = run_plan(capsys, *arguments)
    assert code == 2
    assert page == ""
    assert says in complaint
    assert len(complaint.splitlines()) == 1


def test_plan_exits_cleanly_if_its_stdout_pipe_is_closed() -> None:
    command = [sys.executable, "-m", "quorumshift.cli.main", "plan", "--observation"]
    with subprocess.Popen(
        [*command, get_observation_path("nine-to-nine")],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.close()
        assert process.stderr.read() == b""
    assert process.returncode == 0


# Tests against a fake AWS endpoint


@contextlib.contextmanager
def serve_fake_aws(
    status: int, body: dict[str, Any], **bodies_by_operation: dict[str, Any]
) -> Iterator[str]:
    """Yield the URL of an endpoint that returns ``body``, unless the operation has its own body.

    If a body has an ``asked`` list, the requests that it answers are appended to that list.
    """

    class Answer(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request_body = self.rfile.read(int(self.headers["Content-Length"]))
            operation = self.headers.get("X-Amz-Target", "").rpartition(".")[2]
            chosen = bodies_by_operation.get(operation, body)
            if "asked" in chosen:
                chosen["asked"].append(json.loads(request_body))
            response = {key: value for key, value in chosen.items() if key != "asked"}
            text = json.dumps(response).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answer)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Hide the AWS credentials and settings of whoever runs the tests."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "none"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "none"))


def set_endpoint_and_credentials(monkeypatch: pytest.MonkeyPatch, endpoint: str) -> None:
    monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "somebody")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "unspeakable")


def assert_one_line_error(result: tuple[int, str, str], *expected_texts: str) -> None:
    """Assert exit code 1, and one error line that has the expected texts but not the secret key."""
    code, stdout, stderr = result
    assert code == 1
    assert stdout == ""
    assert len(stderr.splitlines()) == 1
    assert "unspeakable" not in stderr
    for text in expected_texts:
        assert text in stderr


def test_a_missing_or_invalid_region_credentials_or_profile_gets_a_one_line_error(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert_one_line_error(run_plan(capsys), "no AWS region is set; pass --region")
    assert_one_line_error(run_plan(capsys, "--region", "eu-west-1"), "no AWS credentials found")
    assert_one_line_error(run_plan(capsys, "--profile", "nobody"), "nobody")
    assert_one_line_error(run_plan(capsys, "--region", "not a region"), "not a region")


def test_an_invalid_endpoint_url_gets_a_one_line_error(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    set_endpoint_and_credentials(monkeypatch, "nonsense")
    assert_one_line_error(run_plan(capsys, "--region", "eu-west-1"), "Invalid endpoint: nonsense")


def test_a_refused_connection_reports_the_endpoint_and_suggests_retrying(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with serve_fake_aws(200, {}) as endpoint:
        pass
    set_endpoint_and_credentials(monkeypatch, endpoint)
    assert_one_line_error(run_plan(capsys, "--region", "eu-west-1"), endpoint, "try again")


@pytest.mark.parametrize(
    ("status", "kind", "says"),
    [
        (400, "AccessDeniedException", "AWS rejected Invoke: AccessDeniedException: no, no"),
        (429, "TooManyRequestsException", "try again"),
        (404, "ResourceNotFoundException", "is not deployed in this account and region"),
        (500, "ServiceException", "try again"),
    ],
)
def test_an_aws_error_response_is_explained_in_one_line(
    status: int,
    kind: str,
    says: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr("quorumshift.adapters.aws.functions._MAX_WAIT_SECONDS", 0)
    with serve_fake_aws(status, {"__type": kind, "message": "no,\nno"}) as endpoint:
        set_endpoint_and_credentials(monkeypatch, endpoint)
        assert_one_line_error(
            run_plan(capsys, "--region", "eu-west-1", "--deployment", "d-1"), says
        )


def test_an_unparsable_observe_response_is_reported_as_a_version_mismatch(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with serve_fake_aws(200, {"cluster": {}, "stopped": False}) as endpoint:
        set_endpoint_and_credentials(monkeypatch, endpoint)
        result = run_plan(capsys, "--region", "eu-west-1", "--deployment", "d-1")
    assert_one_line_error(
        result, "are from different quorumshift versions", "missing at", "deploy the stack again"
    )


def test_during_a_codedeploy_rollback_plan_observes_the_original_deployment(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """``d-BACK`` is the deployment that CodeDeploy created to roll back ``d-FORTH``."""
    observation = json.loads(
        Path(get_observation_path("back-past-the-point-of-no-return")).read_text()
    )
    observe_requests: list[dict[str, Any]] = []
    rollback = {
        "deploymentId": "d-BACK",
        "status": "InProgress",
        "rollbackInfo": {"rollbackTriggeringDeploymentId": "d-FORTH"},
    }
    with serve_fake_aws(
        200,
        {"cluster": observation, "stopped": True, "asked": observe_requests},
        ListDeployments={"deployments": ["d-BACK"]},
        BatchGetDeployments={"deploymentsInfo": [rollback]},
        GetDeployment={"deploymentInfo": rollback},
        GetDeploymentTarget={"deploymentTarget": {"ecsTarget": {}}},
    ) as endpoint:
        set_endpoint_and_credentials(monkeypatch, endpoint)
        code, page, _ = run_plan(capsys, "--region", "eu-west-1")
    assert code == 0
    assert observe_requests == [{"deploymentId": "d-FORTH"}]
    assert page.startswith("The deployment has stopped, so the votes move back to blue.")
    assert "deployment d-FORTH" in page
