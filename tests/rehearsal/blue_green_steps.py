"""TODO"""

from __future__ import annotations

import contextlib
import json
import re
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

from awsstage.core.world import REGION
from awsstage.testing.service import until
from quorumshift.cli.live_page import WebView
from quorumshift.cli.main import build_parser, main
from quorumshift.cli.service import Service
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.messages.notice import list_approval_commands
from quorumshift.report.forecast import NEW_IMAGE
from quorumshift_rehearsal.used_actions import FILE
from tests.rehearsal.stage import Stage
from tests.report.matching import fitting

READS = re.compile(r":(Get|List|Describe|BatchGet)")

SUCCESSORS_ZONE = {"zones"}
"""The check that does not hold until the next deployment, if the successor of the leader is in a
zone that had a task."""


def while_nothing_runs(stage: Stage) -> None:
    profile = ("--profile", "stage", "--region", REGION, "--debug")
    page, _ = stage.run(0, "doctor", "--all", *profile)
    assert "FAIL " not in page
    checks = {group["name"]: group for group in stage.json(0, "doctor")["groups"]}
    assert {check["state"] for check in checks["Raft"]["checks"]} == {"ok"}
    page, _ = stage.run(0, "status", *profile)
    assert "revision   sample:2," in page
    assert "users      sample:2 is serving all traffic (3 healthy targets)" in page
    assert "deployment none in progress" in page
    assert "cluster    3 of 3 voters are healthy" in page
    assert "nodes      3 tasks, 3 voting (target 3)" in page
    assert page.count("  locked until ") == 3  # every vote
    found = stage.json(0, "status")
    assert (found["cluster"]["decision"], found["deployment"]) == ("proceed", None)
    page, _ = stage.run(0, "verify", *profile)
    assert page.startswith("Healthy: 3 of 3 voters are healthy")
    assert stage.json(0, "verify")["busy"] == ""
    page, _ = stage.run(0, "recover", "--confirm", "sample", "--no-snapshot", *profile)
    assert page == "The cluster has a quorum: 3 of 3 voters responded.\n"
    assert (
        "was not found among this service's snapshots"
        in stage.run(2, "recover", "--snapshot", "s3://a/b")[1]
    )
    assert stage.json(0, "recover")["plan"]["decision"] == "nothing"
    page, _ = stage.run(0, "plan", *profile)
    assert page.startswith("No deployment is in progress, so this plan assumes 3 new tasks.")
    plan = stage.json(0, "plan", "--goal", "green")
    assert plan["plan"]["decision"] == "step"
    answer = stage.folder / "answer.json"
    told = stage.client("lambda").invoke(FunctionName="sample-observe", Payload=b"{}")
    answer.write_bytes(told["Payload"].read())
    again = stage.json(0, "plan", "--observation", str(answer))
    assert again["plan"] == plan["plan"]


def plan_foretells_what_was_called(stage: Stage) -> None:
    """The next deployment is like the rehearsed one: a new image, and nothing scales."""
    plan = stage.json(0, "plan")
    used = json.loads((Path(stage.result["logs"]) / FILE).read_text(encoding="utf-8"))
    frames = story_in(Path(stage.result["report"]))["frames"]
    done = [frame["steps"] for frame in frames if "steps" in frame][-1]
    did = Counter(step["step"].split()[0] for step in done)
    called = {action for actions in used.values() for action in actions if not READS.search(action)}
    called |= {f"raft:{kind}" for kind in did.keys() - {"lock", "release"}}
    listed = (one["calls"] for one in plan["changes"] if one["onlyIf"] in ("", NEW_IMAGE))
    # On a busy machine an election may make green lead, and then nobody has to.
    assert {call for calls in listed for call in calls} == called | {"raft:transfer"}
    foretold = Counter(row["step"]["kind"] for row in plan["plan"]["path"][1:])
    assert all(did[kind] == foretold[kind] for kind in ("admit", "promote", "remove"))


def story_in(file: Path) -> dict[str, Any]:
    """What a page tells."""
    (data,) = re.findall(
        r'<script type="application/json" id="data">(.*)</script>', file.read_text()
    )
    return dict(json.loads(data))


def a_node_is_replaced(stage: Stage) -> None:
    """The leader leaves without a deployment, and the service has as many tasks as before."""
    before = stage.json(0, "status")["nodes"]
    (leader,) = (node for node in before if node["leads"])
    name, address = leader["name"], leader["address"]
    with stage.on_a_terminal("no\n"):
        _, said = stage.run(4, "replace", name)
    assert "raise the desired count to 4, and make the new task a voter" in " ".join(said.split())
    assert "transfer leadership, remove the old node's vote" in said
    assert "nothing was changed: cancelled at the prompt" in said
    _, said = stage.run(2, "replace", name, "--yes")
    assert f"use the address instead ({address})" in said
    _, said = stage.run(2, "replace", "10.9.9.9", "--yes")
    assert "node '10.9.9.9' not found" in said
    where = ("--region", REGION, "--profile", "stage", "--debug")
    begun = stage.json(0, "replace", address, "--yes", "--no-wait", *where)
    other = next(node["address"] for node in before if not node["leads"])
    _, said = stage.run(4, "replace", other, "--yes")
    assert f"task {begun['task']} is already being replaced" in said
    page, said = stage.run(0, "replace", begun["task"], "--yes", "--wait")
    assert page == "Replaced. The service's desired count is back to 3.\n"
    found = stage.client("ecs").describe_services(cluster="sample-cluster", services=["sample"])
    assert found["services"][0]["desiredCount"] == 3
    after = until(lambda: settled(stage))
    assert address not in {node["address"] for node in after}
    assert len({node["address"] for node in before} & {node["address"] for node in after}) == 2
    until(lambda: zones_are_settled(stage), 300)


def zones_are_settled(stage: Stage) -> bool:
    """ECS may have put the further task beside another voter. Then the guard deploys, once."""
    found = stage.json(0, "status")
    deploys = found["execution"] and found["execution"]["ending"] == "running"
    zones = [node["zone"] for node in found["nodes"]]
    has_tried = found["due"] and found["due"]["rule"] == "backoff"
    return (len(set(zones)) == len(zones) == 3 or has_tried) and not deploys


def settled(stage: Stage) -> Any:
    """The nodes, once there are three and each of them votes and is locked."""
    nodes = stage.json(0, "status")["nodes"]
    stand = [node["standing"] == "voter" and node["lockedUntil"] is not None for node in nodes]
    return nodes if stand == [True] * 3 else None


def a_rollback_that_is_stopped(stage: Stage) -> None:
    shift = ("--deployment-config", "CodeDeployDefault.ECSLinear10PercentEvery3Minutes")
    words = ("--description", "too red", "--initiator", "me", "--execution-name", "release-42")
    shift = (*shift, "--override-freeze", "too red to wait", "--allow-degraded")
    asked = ("--ignore-alarms", "--no-snapshot", "--approval", *shift, *words)
    with stage.on_a_terminal("no\n"):
        _, said = stage.run(4, "rollback", *asked, "--no-wait")
    assert "to         sample:1" in said
    assert re.search(r"move the votes to green in \d+ steps", said)
    assert "no snapshot will be saved before this deployment" in said
    assert "Start this rollback with all alarms ignored? [y/N] " in said
    assert "cancelled; nothing was started" in said
    with stage.on_a_terminal("y\n"):
        document = stage.json(0, "rollback", *asked, "--no-wait")
    assert (document["execution"], document["ending"]) == ("release-42", "running")
    assert document["request"]["ignoreAlarms"] is True
    assert document["request"]["skipSnapshot"] is True
    assert document["request"]["allowDegraded"] is True
    page, said = stage.run(0, "rollback", *asked, "--yes", "--wait-until", "Install")
    assert "already started" in said
    assert "Reached Install. To keep watching, run: quorumshift watch release-42" in said
    assert page.startswith("In progress\n")
    _, said = stage.run(1, "watch", "--timeout", "1s")
    assert "timed out after 1 s (--timeout), but the deployment is still running" in said
    a_person_says(stage, "approve", "approved by ada: as green as it gets")
    page, _ = stage.run(0, "continue")
    assert "was approved by ada: as green as it gets; next, users get the new version" in page
    assert "was approved by ada: as green as it gets" in pressed(stage, "approve")
    found = until(lambda: traffic_shifts(stage), 60)
    deployment = found["deployment"]["id"]
    while_traffic_shifts(stage, deployment, found)
    why = ("--reason", "still red", "--initiator", "eve", "--profile", "stage", "--region", REGION)
    page, _ = stage.run(0, "stop", "release-42", "--no-wait", *why)
    assert f"deployment {deployment} is being stopped and rolled back" in page
    page, _ = stage.run(3, "stop", "release-42", "--wait", "--web", "--debug", "--comment", "again")
    title = " ".join(page.partition("\n  execution")[0].split())
    assert re.fullmatch(r"Rolled back to revision sample:2\b.* \(StoppedByRequest\)", title)
    assert "sample:2 is serving" in " ".join(page.split()), "where a line ends depends on the stage"
    document = stage.json(3, "watch")
    assert (document["error"], document["deployment"]) == ("StoppedByRequest", deployment)
    assert re.search(r"was stopped by eve \(.*\): still red", document["cause"])
    assert "  stopped by eve: still red" in stage.run(0, "history")[0]
    assert "stopped by eve" in " ".join(stage.run(0, "status")[0].split())
    document = stage.json(3, "rollback", *asked, "--yes", "--wait", "--debug")
    assert document["rollback"]
    assert "was already stopped" in stage.json(0, "stop")["text"]
    again = (*asked, "--yes", "--web")
    _, said = stage.run(3, "rollback", *again, "--region", REGION, "--profile", "stage")
    assert "already started" in said
    with stage.on_a_terminal("no\n"):
        _, said = stage.run(4, "rollback")
    assert "note       this image was rolled back when it was deployed on " in said
    assert "(StoppedByRequest); `quorumshift report release-42`" in " ".join(said.split())


def while_traffic_shifts(stage: Stage, deployment: str, found: dict[str, Any]) -> None:
    assert sum(node["lockedUntil"] is not None for node in found["nodes"]) >= 2
    page, _ = stage.run(0, "status")
    # ECS asks the hook again before each step of the traffic.
    assert re.search(f"deployment {deployment} at (Before)?AllowTraffic", page), page
    assert "execution  release-42 at " in page
    page, _ = stage.run(0, "plan")
    assert f"for     deployment {deployment}" in page
    assert "assumes" not in page, "green has tasks of its own"
    assert stage.json(0, "plan", f"--deployment={deployment}")["deployment"] == deployment
    assert stage.json(0, "verify")["busy"] == deployment
    page, _ = stage.run(0, "doctor", "--all", "--output", "text")
    assert f"{deployment} is in progress" in page
    _, said = stage.run(4, "replace", found["nodes"][0]["address"], "--yes")
    assert f"deployment {deployment} is in progress and will replace every node" in said
    _, said = stage.run(4, "deploy", "--yes", "--debug")
    assert f"deployment not started: deployment {deployment} is in progress" in said
    assert "stop it (quorumshift stop)" in said, "whoever wants to go back needs no more"


def a_person_says(stage: Stage, verb: str, reason: str) -> None:
    """Once the deployment waits for it."""
    assert stage.json(0, "watch", "--wait-until", "approval")["ending"] == "running"
    assert "approval   waiting for `quorumshift approve`" in stage.run(0, "status")[0]
    deployment = stage.json(0, "status")["deployment"]
    assert deployment["traffic"] in (None, {"blue": 100.0, "green": 0.0})
    _, said = stage.run(4, verb, "d-NONE")
    assert f"the deployment in progress is {deployment['id']}, not d-NONE" in said
    who, comment = reason.split(" by ")[1].split(": ")
    where = ("--region", REGION, "--profile", "stage", "--debug")
    advised = list_approval_commands(deployment["id"], PAUSES["before-traffic"], "", "")[
        verb == "reject"
    ]
    words = [verb, "--config", str(stage.described), "--comment", comment]
    words += ["--initiator", who, "--output", "json", *where]
    words += advised.line.removeprefix(f"quorumshift {verb} ").split()
    stage.note(words)
    assert main(words) == 0
    answered = {"deployment": deployment["id"], "approved": verb == "approve", "reason": reason}
    assert fitting(verb, stage.capsys.readouterr().out) == {**answered, "at": "before-traffic"}


def pressed(stage: Stage, action: str) -> str:
    """What a button of the latest deployment's page answers."""
    service = Service(build_parser().parse_args(["watch", "--config", str(stage.described)]))
    execution = next(service.executions.newest(1))
    with contextlib.closing(WebView(service, execution)) as view:
        for event in service.executions.history(execution.id):
            view.model.add_event(event)
        view.show(execution)
        address = urlsplit(view.url)
        origin = {"Origin": f"{address.scheme}://{address.netloc}"}
        asked = Request(f"{view.url}/act", json.dumps({"action": action}).encode(), origin)
        with urlopen(asked) as answer:
            return str(json.load(answer)["said"])


def a_deployment_that_another_replaces(stage: Stage) -> None:
    """It is rolled back, and only then the other one begins. People read who wanted that."""
    asked = ("deploy", "--approval", "--execution-name")
    begun = stage.json(0, *asked, "bad-night", "--yes", "--wait-until", "BeforeInstall")
    other = begun["deployment"]
    with stage.on_a_terminal("y\n"):
        _, said = stage.run(
            0, *asked, "good-morning", "--replace", "--initiator", "ada", "--no-wait"
        )
    assert f"stops      deployment {other} (bad-night): will be stopped and rolled back" in said
    assert "Stop the current deployment and start this deployment? [y/N] " in said
    document = stage.json(3, "watch", "bad-night")
    assert (document["error"], document["deployment"]) == ("StoppedForAnother", other)
    assert "the execution good-morning of ada deploys task definition current" in document["cause"]
    follows = until(lambda: stage.json(0, "status")["deployment"], 60)["id"]
    running = stage.json(0, "status")["execution"]
    assert (running["deployment"], running["replaces"]) == (follows, other)


def a_deployment_that_is_rejected(stage: Stage) -> None:
    """Users never get the new version, and people read who did not want it, and why."""
    a_deployment_that_another_replaces(stage)
    a_person_says(stage, "reject", "rejected by bob: the menu is empty")
    document = stage.json(3, "watch")
    assert document["error"] == "Rejected"
    assert "the deployment was rejected by bob: the menu is empty" in document["cause"]
    _, said = stage.run(4, "approve")
    assert "no deployment is in progress" in said
    # What a deployment leaves for a while is told, too: an alarm, or targets that drain.
    until(lambda: found_by_doctor(stage) <= SUCCESSORS_ZONE)


def found_by_doctor(stage: Stage) -> set[str]:
    """The names of the checks that do not hold."""
    main(["doctor", "--config", str(stage.described), "--output", "json"])
    groups = fitting("doctor", stage.capsys.readouterr().out)["groups"]
    return {
        check["name"] for group in groups for check in group["checks"] if check["state"] == "ng"
    }


def traffic_shifts(stage: Stage) -> Any:
    """What ``status`` tells, once CodeDeploy moves the traffic."""
    found = stage.json(0, "status")
    stands = (found["deployment"] or {}).get("stage") == "AllowTraffic"
    return found if stands else None
