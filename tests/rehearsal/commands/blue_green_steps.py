"""Test steps that run CLI commands against a live blue/green rehearsal, with either engine.

``stage.run(4, "replace", ...)`` runs ``quorumshift replace``, asserts exit code 4, and returns
stdout and stderr. See ``tests/rehearsal/commands/stage.py``.
"""

import contextlib
import json
import re
import time
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import pytest

from awsstage.core.world import REGION
from awsstage.testing.service import until
from quorumshift.cli.live_page import WebView
from quorumshift.cli.main import build_parser, main
from quorumshift.cli.service import Service
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.notice import list_approval_commands
from quorumshift.report.read.deployment_calls import NEW_IMAGE
from quorumshift_rehearsal.used_actions import FILE
from tests.rehearsal.commands.stage import Stage
from tests.report.schema_validation import parse_validated_json

READ_ONLY_ACTION = re.compile(r":(Get|List|Describe|BatchGet)")

ZONE_CHECKS = {"zones"}
"""The ``doctor`` check that fails until the next deployment if the leader's replacement starts in a
zone that already has a task."""


def while_nothing_runs(stage: Stage) -> None:
    """With no deployment in progress, the inspection commands report a healthy, idle cluster."""
    profile = ("--profile", "stage", "--region", REGION, "--debug")
    stdout, _ = stage.run(0, "doctor", "--all", *profile)
    assert "FAIL " not in stdout
    checks = {group["name"]: group for group in stage.json(0, "doctor")["groups"]}
    assert {check["state"] for check in checks["Raft"]["checks"]} == {"ok"}
    stdout, _ = stage.run(0, "status", *profile)
    assert "revision   sample:2," in stdout
    assert "users      sample:2 is serving all traffic (3 healthy targets)" in stdout
    assert "deployment none in progress" in stdout
    assert "cluster    3 of 3 voters are healthy" in stdout
    assert "nodes      3 tasks, 3 voting (target 3)" in stdout
    assert stdout.count("  locked until ") == 3  # every vote
    status = stage.json(0, "status")
    assert (status["cluster"]["decision"], status["deployment"]) == ("proceed", None)
    stdout, _ = stage.run(0, "verify", *profile)
    assert stdout.startswith("Healthy: 3 of 3 voters are healthy")
    assert stage.json(0, "verify")["busy"] == ""
    stdout, _ = stage.run(0, "recover", "--confirm", "sample", "--no-snapshot", *profile)
    assert stdout == "The cluster has a quorum: 3 of 3 voters responded.\n"
    assert (
        "was not found among this service's snapshots"
        in stage.run(2, "recover", "--snapshot", "s3://a/b")[1]
    )
    with pytest.raises(InvalidRequest, match="snapshots are off"):  # because of --debug
        stage.run(2, "snapshot", "--save", "--output", "json", *profile)
    assert stage.json(0, "recover")["plan"]["decision"] == "nothing"
    stdout, _ = stage.run(0, "plan", *profile)
    assert stdout.startswith("No deployment is in progress, so this plan assumes 3 new tasks.")
    plan = stage.json(0, "plan", "--goal", "green")
    assert plan["plan"]["decision"] == "step"
    observation_file = stage.folder / "answer.json"
    response = stage.client("lambda").invoke(FunctionName="sample-observe", Payload=b"{}")
    observation_file.write_bytes(response["Payload"].read())
    offline_plan = stage.json(0, "plan", "--observation", str(observation_file))
    assert offline_plan["plan"] == plan["plan"]


def plan_foretells_what_was_called(stage: Stage) -> None:
    """``plan`` predicts the API calls and handover steps that the rehearsed deployment made.

    The two are comparable because both deploy a new image without scaling.
    """
    plan = stage.json(0, "plan")
    used = json.loads((Path(stage.result["logs"]) / FILE).read_text(encoding="utf-8"))
    frames = read_report_data(Path(stage.result["report"]))["frames"]
    steps = [frame["steps"] for frame in frames if "steps" in frame][-1]
    step_counts = Counter(step["step"].split()[0] for step in steps)
    called = {
        action
        for actions in used.values()
        for action in actions
        if not READ_ONLY_ACTION.search(action)
    }
    called |= {f"raft:{kind}" for kind in step_counts.keys() - {"lock", "release"}}
    listed = (change["calls"] for change in plan["changes"] if change["onlyIf"] in ("", NEW_IMAGE))
    # On a busy machine an election may make green the leader, so no transfer is needed.
    assert {call for calls in listed for call in calls} == called | {"raft:transfer"}
    planned_counts = Counter(row["step"]["kind"] for row in plan["plan"]["path"][1:])
    assert all(step_counts[kind] == planned_counts[kind] for kind in ("admit", "promote", "remove"))


def read_report_data(file: Path) -> dict[str, Any]:
    """Return the JSON data that is embedded in an HTML report."""
    (data,) = re.findall(
        r'<script type="application/json" id="data">(.*)</script>', file.read_text()
    )
    return dict(json.loads(data))


def a_node_is_replaced(stage: Stage) -> None:
    """``replace`` replaces the leader without a deployment, and restores the desired count."""
    before = stage.json(0, "status")["nodes"]
    (leader,) = (node for node in before if node["leads"])
    name, address = leader["name"], leader["address"]
    with stage.on_a_terminal("no\n"):
        _, stderr = stage.run(4, "replace", name)
    assert "raise the desired count to 4, and make the new task a voter" in " ".join(stderr.split())
    assert "transfer leadership, remove the old node's vote" in stderr
    assert "nothing was changed: cancelled at the prompt" in stderr
    _, stderr = stage.run(2, "replace", name, "--yes")
    assert f"use the address instead ({address})" in stderr
    _, stderr = stage.run(2, "replace", "10.9.9.9", "--yes")
    assert "node '10.9.9.9' not found" in stderr
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    begun = stage.json(0, "replace", address, "--yes", "--no-wait", *aws_options)
    other = next(node["address"] for node in before if not node["leads"])
    _, stderr = stage.run(4, "replace", other, "--yes")
    assert f"task {begun['task']} is already being replaced" in stderr
    stdout, stderr = stage.run(0, "replace", begun["task"], "--yes", "--wait")
    assert stdout == "Replaced. The service's desired count is back to 3.\n"
    response = stage.client("ecs").describe_services(cluster="sample-cluster", services=["sample"])
    assert response["services"][0]["desiredCount"] == 3
    after = until(lambda: get_nodes_if_settled(stage))
    assert address not in {node["address"] for node in after}
    assert len({node["address"] for node in before} & {node["address"] for node in after}) == 2
    until(lambda: zones_are_settled(stage), 300)


def zones_are_settled(stage: Stage) -> bool:
    """Return whether zone rebalancing is over. If ECS put the new task in another voter's zone,
    quorumshift redeploys once."""
    status = stage.json(0, "status")
    deploys = status["execution"] and status["execution"]["ending"] == "running"
    zones = [node["zone"] for node in status["nodes"]]
    has_tried = status["due"] and status["due"]["rule"] == "backoff"
    return (len(set(zones)) == len(zones) == 3 or has_tried) and not deploys


def get_nodes_if_settled(stage: Stage) -> Any:
    """Return the nodes if they are three locked voters, or else ``None``."""
    nodes = stage.json(0, "status")["nodes"]
    is_locked_voter = [
        node["standing"] == "voter" and node["lockedUntil"] is not None for node in nodes
    ]
    return nodes if is_locked_voter == [True] * 3 else None


def a_rollback_that_is_stopped(stage: Stage) -> None:
    """A rollback is started, approved, and stopped during the traffic shift, so revision 2 keeps
    serving."""
    shift = ("--deployment-config", "CodeDeployDefault.ECSLinear10PercentEvery3Minutes")
    words = ("--description", "too red", "--initiator", "me", "--execution-name", "release-42")
    shift = (*shift, "--override-freeze", "too red to wait", "--allow-degraded")
    options = ("--ignore-alarms", "--no-snapshot", "--approval", *shift, *words)
    with stage.on_a_terminal("no\n"):
        _, stderr = stage.run(4, "rollback", *options, "--no-wait")
    assert "to         sample:1" in stderr
    assert re.search(r"move the votes to green in \d+ steps", stderr)
    assert "no snapshot will be saved before this deployment" in stderr
    assert "Start this rollback with all alarms ignored? [y/N] " in stderr
    assert "cancelled; nothing was started" in stderr
    with stage.on_a_terminal("y\n"):
        document = stage.json(0, "rollback", *options, "--no-wait")
    assert (document["execution"], document["ending"]) == ("release-42", "running")
    assert document["request"]["ignoreAlarms"] is True
    assert document["request"]["skipSnapshot"] is True
    assert document["request"]["allowDegraded"] is True
    stdout, stderr = stage.run(0, "rollback", *options, "--yes", "--wait-until", "Install")
    assert "already started" in stderr
    assert "Reached Install. To keep watching, run: quorumshift watch release-42" in stderr
    assert stdout.startswith("In progress\n")
    _, stderr = stage.run(1, "watch", "--timeout", "1s")
    assert "timed out after 1 s (--timeout), but the deployment is still running" in stderr
    answer_approval_request(stage, "approve", "approved by ada: as green as it gets")
    stdout, _ = stage.run(0, "approve")
    assert "was approved by ada: as green as it gets; next, users get the new version" in stdout
    assert "was approved by ada: as green as it gets" in post_page_action(stage, "approve")
    status = until(lambda: get_status_if_shifting_traffic(stage), 60)
    deployment = status["deployment"]["id"]
    check_commands_during_traffic_shift(stage, deployment, status)
    why = ("--reason", "still red", "--initiator", "eve", "--profile", "stage", "--region", REGION)
    stdout, _ = stage.run(0, "stop", "release-42", "--no-wait", *why)
    assert f"deployment {deployment} is being stopped and rolled back" in stdout
    stdout, _ = stage.run(
        3, "stop", "release-42", "--wait", "--web", "--debug", "--comment", "again"
    )
    title = " ".join(stdout.partition("\n  env ")[0].split())
    assert re.fullmatch(r"Rolled back to revision sample:2\b.* \(StoppedByRequest\)", title)
    assert "sample:2 is serving" in " ".join(stdout.split()), (
        "where a line ends depends on the stage"
    )
    document = stage.json(3, "watch")
    assert (document["error"], document["deployment"]) == ("StoppedByRequest", deployment)
    assert re.search(r"was stopped by eve \(.*\): still red", document["cause"])
    assert "  stopped by eve: still red" in stage.run(0, "history")[0]
    assert "stopped by eve" in " ".join(stage.run(0, "status")[0].split())
    document = stage.json(3, "rollback", *options, "--yes", "--wait", "--debug")
    assert document["rollback"]
    assert "was already stopped" in stage.json(0, "stop")["text"]
    again = (*options, "--yes", "--web")
    _, stderr = stage.run(3, "rollback", *again, "--region", REGION, "--profile", "stage")
    assert "already started" in stderr
    with stage.on_a_terminal("no\n"):
        _, stderr = stage.run(4, "rollback")
    assert "note       this image was rolled back when it was deployed on " in stderr
    assert "(StoppedByRequest); `quorumshift report release-42`" in " ".join(stderr.split())


def check_commands_during_traffic_shift(
    stage: Stage, deployment: str, status: dict[str, Any]
) -> None:
    assert sum(node["lockedUntil"] is not None for node in status["nodes"]) >= 2
    stdout, _ = stage.run(0, "status")
    # ECS asks the hook again before each step of the traffic.
    assert re.search(f"deployment {deployment} at (Before)?AllowTraffic", stdout), stdout
    assert "execution  release-42 at " in stdout
    stdout, _ = stage.run(0, "plan")
    assert f"for     deployment {deployment}" in stdout
    assert "assumes" not in stdout, "green has tasks of its own"
    assert stage.json(0, "plan", f"--deployment={deployment}")["deployment"] == deployment
    assert stage.json(0, "verify")["busy"] == deployment
    stdout, _ = stage.run(0, "doctor", "--all", "--output", "text")
    assert f"{deployment} is in progress" in stdout
    _, stderr = stage.run(4, "replace", status["nodes"][0]["address"], "--yes")
    assert f"deployment {deployment} is in progress and will replace every node" in stderr
    _, stderr = stage.run(4, "deploy", "--yes", "--debug")
    assert f"deployment not started: deployment {deployment} is in progress" in stderr
    assert "stop it (quorumshift stop)" in stderr, "whoever wants to go back needs no more"


def answer_approval_request(stage: Stage, verb: str, reason: str) -> None:
    """Wait until the deployment needs approval, then run ``verb`` (``approve`` or ``reject``).

    ``reason`` is the expected record, in the form ``approved by NAME: COMMENT``.
    """
    assert stage.json(0, "watch", "--wait-until", "approval")["ending"] == "running"
    assert "approval   waiting for `quorumshift approve`" in stage.run(0, "status")[0]
    deployment = stage.json(0, "status")["deployment"]
    assert deployment["traffic"] in (None, {"blue": 100.0, "green": 0.0})
    _, stderr = stage.run(4, verb, "d-NONE")
    assert f"the deployment in progress is {deployment['id']}, not d-NONE" in stderr
    who, comment = reason.split(" by ")[1].split(": ")
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    advised = list_approval_commands(deployment["id"], PAUSES["before-traffic"], "", "")[
        verb == "reject"
    ]
    words = [verb, "--config", str(stage.described), "--comment", comment]
    words += ["--initiator", who, "--output", "json", *aws_options]
    words += advised.line.removeprefix(f"quorumshift {verb} ").split()
    stage.note(words)
    assert main(words) == 0
    answered = {"deployment": deployment["id"], "approved": verb == "approve", "reason": reason}
    assert parse_validated_json(verb, stage.capsys.readouterr().out) == {
        **answered,
        "at": "before-traffic",
    }


def post_page_action(stage: Stage, action: str) -> str:
    """Send a button's request to the latest deployment's live page, and return the response
    message."""
    service = Service(build_parser().parse_args(["watch", "--config", str(stage.described)]))
    execution = next(service.wiring.executions.newest(1))
    with contextlib.closing(WebView(service, execution)) as view:
        for event in service.wiring.executions.history(execution.id):
            view.model.add_event(event)
        view.show(view.model.read_scene(execution, time.time()), [])
        address = urlsplit(view.url)
        origin = {"Origin": f"{address.scheme}://{address.netloc}"}
        request = Request(f"{view.url}/act", json.dumps({"action": action}).encode(), origin)
        with urlopen(request) as response:
            return str(json.load(response)["said"])


def supersede_a_deployment(stage: Stage) -> None:
    """Check that ``deploy --replace`` rolls the current deployment back first, and records who
    asked."""
    command = ("deploy", "--approval", "--execution-name")
    begun = stage.json(0, *command, "bad-night", "--yes", "--wait-until", "BeforeInstall")
    other = begun["deployment"]
    with stage.on_a_terminal("y\n"):
        _, stderr = stage.run(
            0, *command, "good-morning", "--replace", "--initiator", "ada", "--no-wait"
        )
    assert re.search(
        rf"stops deployment {other} \(execution bad-night, started by \S+\): will be stopped and "
        "rolled back",
        " ".join(stderr.split()),
    )
    assert "Stop the current deployment and start this deployment? [y/N] " in stderr
    document = stage.json(3, "watch", "bad-night")
    assert (document["error"], document["deployment"]) == ("StoppedForAnother", other)
    assert "the execution good-morning of ada deploys task definition current" in document["cause"]
    follows = until(lambda: stage.json(0, "status")["deployment"], 60)["id"]
    running = stage.json(0, "status")["execution"]
    assert (running["deployment"], running["replaces"]) == (follows, other)


def a_deployment_that_is_rejected(stage: Stage) -> None:
    """``reject`` rolls a deployment back before it gets traffic, and records who rejected it and
    why."""
    supersede_a_deployment(stage)
    answer_approval_request(stage, "reject", "rejected by bob: the menu is empty")
    document = stage.json(3, "watch")
    assert document["error"] == "Rejected"
    assert "the deployment was rejected by bob: the menu is empty" in document["cause"]
    _, stderr = stage.run(4, "approve")
    assert "no deployment is in progress" in stderr
    # For a while after a deployment, `doctor` may report an alarm or draining targets.
    until(lambda: list_failed_doctor_checks(stage) <= ZONE_CHECKS)


def list_failed_doctor_checks(stage: Stage) -> set[str]:
    main(["doctor", "--config", str(stage.described), "--output", "json"])
    groups = parse_validated_json("doctor", stage.capsys.readouterr().out)["groups"]
    return {
        check["name"] for group in groups for check in group["checks"] if check["state"] == "ng"
    }


def get_status_if_shifting_traffic(stage: Stage) -> Any:
    status = stage.json(0, "status")
    is_shifting = (status["deployment"] or {}).get("stage") == "AllowTraffic"
    return status if is_shifting else None
