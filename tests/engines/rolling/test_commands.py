"""The commands with rolling deployments, against the real state machine and handlers."""

from __future__ import annotations

import contextlib
import json
import re
from dataclasses import replace

import pytest

from quorumshift import registry
from quorumshift.cli.main import main
from quorumshift_rehearsal.samples import ETCD
from tests.crash.aws import ALARM
from tests.crash.calls import LATENCY
from tests.crash.rolling.scheduler import SHAPES
from tests.engines.rolling.command_scenarios import (
    APPROVALS,
    DEPLOY,
    OF_BLUE_GREEN,
    rolled_back_after_a_node,
)
from tests.engines.rolling.terminal import terminal
from tests.report.recorded import told
from tests.report.screens import drawn, seen

pytestmark = pytest.mark.extended
BOTH = pytest.mark.parametrize("shape", ["double", "static"])
OLD, NEW = ["11"] * 3, ["12"] * 3


@pytest.fixture
def cluster(tmp_path):
    """Opens a terminal. Nothing in it, and no notification, may speak of blue/green."""
    with contextlib.ExitStack() as stack:
        opened = []

        def open_(shape, faults="", deployment=""):
            opened.append(stack.enter_context(terminal(shape, tmp_path, faults, deployment)))
            return opened[-1]

        yield open_
        for one in opened:
            texts = (one.printed, *(text for _, _, text in one.world.aws.messages))
            assert OF_BLUE_GREEN.findall(APPROVALS.sub("", "\n".join(texts))) == []


@pytest.fixture
def held(cluster):
    """Somebody else's version has made the alarm fire."""

    def open_(shape, fault="bad:alarm@0"):
        at = cluster(f"{shape},older", fault)
        at.somebody_deploys()
        at.until_ended()
        return at

    return open_


def test_plan_shows_what_a_loss_would_cost_and_status_why_a_voter_has_no_lock(cluster):
    at = cluster("static")
    assert re.search(r"release node-2 +LOST~ +0 wait +LOST", at.run(0, "plan"))
    at.run(0, f"{DEPLOY} --approval-at before-handover --wait-until handover-approval")
    at.world.service.tasks[0].locked_until, at.world.service.renews = None, False
    assert "the task is being replaced" in " ".join(at.run(0, "status").split())


@pytest.mark.parametrize("shape", SHAPES)
def test_plan_foretells_the_steps_that_the_deployment_does(cluster, shape):
    at = cluster(shape)
    plan, done = at.json(0, "plan"), at.json(0, DEPLOY)
    foretold = [row["step"] for row in plan["plan"]["path"][1:]]
    steps = [entry["data"] for entry in done["timeline"] if entry["kind"] == "step"]

    def of_old_nodes(some):
        return [(one["kind"], one["address"]) for one in some if one["address"][:5] == "10.0."]

    assert [one["kind"] for one in foretold] == [one["kind"] for one in steps]
    assert of_old_nodes(foretold) == of_old_nodes(steps)
    assert [turn["address"] for turn in plan["order"]] == ["10.0.0.2", "10.0.0.1", "10.0.0.3"]
    assert [one["kind"] for one in steps].count("transfer") == 1
    lowest = min(row["tolerance"] for row in plan["plan"]["path"])
    assert lowest == (0 if SHAPES[shape].stops_first else 1)
    fates = {loss["outlook"] for losses in plan["forecast"] for loss in losses}
    assert ("quorumLost" in fates) is SHAPES[shape].stops_first
    assert (done["nodeByNode"]["replaced"], at.revisions()) == (3, NEW)


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["double", "static", "each-stop-first"])
def test_status_and_plan_work_at_every_moment_of_a_deployment(cluster, shape):
    at = cluster(shape)
    at.run(0, f"{DEPLOY} --no-wait")
    at.until(lambda: at.world.first.state == "PollDeployment")
    while at.world.first.state == "PollDeployment":
        assert re.search(r"Deployment \S+ is in progress", at.run(0, "plan"))
        at.run(0, "status")
        at.wait(4)
        at.until(lambda: at.world.first.state in ("PollDeployment", "Deployed"))
    assert "is in progress: 1 of 3 nodes replaced" in at.printed
    assert "try again" not in " ".join(at.printed.split())  # a voter is down on purpose


@BOTH
def test_a_deployment_and_its_rollback(cluster, shape):
    at = cluster(shape)
    assert "minimum fault tolerance" in at.run(0, f"{DEPLOY} --dry-run")
    assert at.world.first.status == "NONE"
    assert len(set(re.findall(r"stage (\S+) done", at.run(0, DEPLOY)))) == 3
    assert "Now running: sample:12 (3 tasks)" in at.message("deployed")
    assert "sample:12 voter locked until" in at.run(0, "status")
    said = at.run(0, "rollback --yes")
    assert ("node-2 returns to sample:11 and node-3 returns to sample:11" in said) is (
        shape == "static"
    )
    assert at.revisions() == OLD
    assert at.run(0, "history").count("Deployed") == 2


def test_rollback_undoes_a_deployment_that_left_the_first_service_alone(cluster):
    at = cluster("static")
    at.run(0, DEPLOY)
    at.world.service.update("node-2", at.world.register("other"))
    at.wait(10)
    at.until_ended()
    at.run(0, "replace node-3 --yes")
    assert sorted(at.revisions()) == ["12", "12", "13"]
    assert "node-2 returns to sample:12" in at.run(0, "rollback --yes")
    assert at.revisions() == NEW


@BOTH
@pytest.mark.parametrize("ours", [True, False])
def test_stop_rolls_back_whoever_has_started_it(cluster, shape, ours):
    at = cluster(shape)
    if ours:
        at.run(0, f"{DEPLOY} --no-wait")
        at.until(lambda: "12" in at.revisions())
    else:
        at.somebody_deploys()  # with one service, its execution has no deployment yet
        at.until(lambda: not at.world.faults_left())
    said = at.run(3, "stop --initiator ada --reason typo")
    assert re.search(r"Rolled back to \S+ \S+ did not finish deploying \(StoppedByRequest\)", said)
    assert "stopped by ada" in at.message("rolled back")
    assert "one node at a time" in at.message("rolling back")
    assert at.revisions() == OLD


@BOTH
def test_every_command_says_that_it_is_held_and_what_to_do(held, shape):
    at = held(shape)
    ways = "run `quorumshift stop` to roll back, or run `quorumshift resume` to continue"
    for said in (
        at.message("held (DeploymentHeld)"),
        at.run(1, "watch"),
        at.run(0, "status"),
        at.run(4, "approve"),
        at.run(4, "replace 10.0.0.1 --yes"),
    ):
        assert "an alarm fired: sample-5xx" in said
        assert ways in said
    assert "the voters remain locked" in at.message("held")
    serving = at.json(0, "status")["serving"]["taskDefinition"].rpartition("/")[2]
    assert f" revision {serving}, " in at.run(0, "status")
    assert "Held sample:12" in at.run(0, "history")
    assert "what `quorumshift resume` would do" in at.run(0, "plan")
    assert at.json(0, "status")["hold"]["before"].endswith("sample:11")
    assert at.json(1, "watch")["nodeByNode"]["held"]


@BOTH
def test_stop_rolls_a_held_deployment_back_even_behind_a_refused_execution(held, shape):
    at = held(shape)
    at.world.begin("typo", {"imag": "v2"})
    at.until_ended()
    assert "Restored" in at.run(3, "stop")
    assert at.revisions() == OLD
    assert "is rolling back an unfinished deployment" in at.message("started")
    assert "quorumshift rollback" not in at.message("restored")


@BOTH
def test_a_second_stop_leaves_the_rollback_alone(held, shape):
    at = held(shape)
    at.run(0, "stop --no-wait")
    at.until(lambda: len([one for one in at.world.machines.all if "follow" in one]) == 2)
    assert "is already a rollback" in at.run(0, "stop --no-wait")
    at.until_ended()
    assert at.revisions() == OLD


@BOTH
@pytest.mark.parametrize(
    ("line", "revisions"), [("resume --yes", NEW), ("rollback --yes", OLD), (DEPLOY, ["13"] * 3)]
)
def test_the_other_ways_to_end_a_hold(held, shape, line, revisions):
    at = held(shape)
    assert "Deployed" in at.run(0, line)
    if "resume" in line:
        at.world.watcher.wrong.pop("bad")  # the operator has overruled the alarm
    assert at.revisions() == revisions
    assert "no deployment is held" in at.run(4, "resume --yes")


@BOTH
def test_tasks_that_failed_before_do_not_hold_a_resumed_deployment(held, shape):
    at = held(shape, "bad:crashes@0")
    assert "3 new tasks stopped" in at.message("held")
    at.world.service.bad.clear()  # such as a secret that was missing
    at.run(0, "resume --yes --reason the-secret-is-there")
    at.world.watcher.wrong.pop("bad")  # the judge still counts those tasks
    assert at.revisions() == NEW


@BOTH
def test_approvals_hold_before_and_after_the_first_node(cluster, shape):
    at = cluster(shape)
    both = "--approval-at before-traffic --approval-at before-handover"
    said = at.run(0, f"{DEPLOY} {both} --wait-until approval")
    assert "required before the first node is replaced" in said
    assert "waiting for `quorumshift approve` or" in at.run(0, "status")
    assert "next, the first node is replaced" in at.run(0, "approve")
    at.run(0, "watch --wait-until handover-approval")
    assert "the other nodes are replaced" in at.message("waits for your approval")
    at.run(0, "reject --comment slow")
    assert re.search(r"Rolled back to [^()]+ \(Rejected\)", at.run(3, "watch"))
    assert at.revisions() == OLD


def test_a_fix_can_ignore_the_alarm_that_is_already_firing(cluster):
    at = cluster("static")
    at.world.aws.alarms.add(ALARM)
    assert "--ignore-firing-alarms" in at.run(4, DEPLOY)
    assert at.json(0, f"{DEPLOY} --ignore-firing-alarms")["ignoredAlarms"] == [ALARM]
    assert at.revisions() == NEW


def test_the_override_does_not_cover_an_alarm_that_fires_later(cluster):
    at = cluster("static")
    at.run(0, f"{DEPLOY} --ignore-firing-alarms --no-wait")
    at.wait(60)
    at.world.aws.alarms.add(ALARM)
    assert "AlarmRang" in at.run(3, "watch")


def test_a_rollback_that_ignores_alarms_still_waits_for_the_approval_that_it_asks_for(cluster):
    at = cluster("double")
    at.run(0, DEPLOY)
    said = at.run(0, "rollback --yes --ignore-alarms --approval --wait-until approval")
    assert "Reached approval" in said


@pytest.mark.parametrize("shape", ["static", "each"])
@pytest.mark.parametrize("node", ["10.0.0.1", "node-1"])
def test_replace_deploys_only_the_service_of_the_node(cluster, shape, node):
    at = cluster(shape)
    at.world.aws.alarms.add(ALARM)  # the node may be its cause
    assert "Replaced." in at.run(0, f"replace {node} --yes")
    addresses = sorted(task.address for task in at.world.service.staying)
    assert (addresses, at.revisions()) == (["10.0.0.2", "10.0.0.3", "10.1.0.1"], OLD)
    assert "a new task for node-1" in at.message("deployed")


def test_with_a_node_down_only_that_one_can_be_replaced(cluster):
    at = cluster("static", "freeze@0+9000#1")
    at.wait(5)
    (down,) = (row for row in at.json(0, "status")["nodes"] if row["service"] == "node-2")
    assert "stopping this node is not safe" in at.run(4, "replace node-3 --yes")
    assert at.world.first.status == "NONE"
    assert at.json(0, f"replace {down['address']} --yes")["ending"] == "replaced"


def test_a_request_cannot_restart_a_service_beside_a_held_deployment(held):
    at = held("static")
    at.world.machines.start("deploy", "restart", '{"restart": "node-1"}')
    at.world.machines.start("deploy", "unknown", '{"restart": "node-9"}')
    at.until_ended()
    assert "DeploymentActive" in at.run(4, "watch restart")
    assert "must be one of cluster.services" in at.run(4, "watch unknown")


def test_an_irreversible_deployment_is_not_stopped_after_its_last_old_voter(cluster):
    at = cluster("each-stop-first")
    at.run(0, f"{DEPLOY} --irreversible --no-wait")
    at.until(lambda: "11" not in at.revisions())
    assert "can no longer be rolled back" in at.run(0, "stop")
    assert at.revisions() == NEW


def test_a_superseded_deployment_is_not_called_rolled_back(cluster):
    at = cluster("double")
    at.run(0, f"{DEPLOY} --no-wait --execution-name first")
    at.wait(20)
    at.world.update_all(at.world.register("other"))
    assert "Superseded (ReplacedByAnother)" in at.run(3, "watch first")
    assert "a later deployment superseded this one" in at.message("superseded")


def test_a_freeze_holds_and_says_that_it_ends_by_itself(cluster, monkeypatch):
    at = cluster("double", deployment='freeze = ["Fri 00:00 - Mon 06:00"]')
    frozen = replace(at.world.settings, freezes="Fri 00:00 - Mon 06:00", deadline_minutes=20)
    for name, value in frozen.environment().items():
        monkeypatch.setenv(name, value)
    at.somebody_deploys()
    at.until_ended()
    assert "freeze to end (the deployment continues automatically)" in at.message("held")
    assert "to continue anyway, add --override-freeze WHY" in at.run(4, "resume --yes")
    at.run(0, "resume --yes --override-freeze urgent")
    monkeypatch.undo()


@pytest.mark.parametrize(
    ("code", "line", "why"),
    [
        (2, f"{DEPLOY} --wait-until Install", "has no blue/green stages"),
        (2, "watch --wait-until Install", "has no blue/green stages"),
        (2, f"{DEPLOY} --deployment-config canary:10%/5m", "must be omitted"),
        (2, "rollback --now --yes", "cannot be sped up"),
        (2, "plan --goal blue", "--goal applies only to blue/green"),
        (2, "plan --observation seen.json", "the file lacks the ECS service data"),
        (2, "plan --deployment r-1", "r-1 is not in progress"),
        (2, "resume", "without a terminal"),
    ],
)
def test_what_cannot_apply_is_refused_before_anything_changes(cluster, code, line, why):
    at = cluster("static")
    assert why in at.run(code, line)
    assert at.world.first.status == "NONE"
    at.printed = ""  # it names the option


def test_resume_is_only_for_rolling_deployments(capsys):
    assert main(["resume", "--yes", "--config", str(ETCD.configuration)]) == 2
    assert "applies only to rolling deployments" in capsys.readouterr().err


@BOTH
def test_the_picture_and_the_summary_show_the_nodes_and_the_steps(cluster, shape):
    rolled_back_after_a_node(at := cluster(shape))
    described = at.world.aws.operations["stepfunctions"]["describe_execution"](at.world.first.arn)
    events, running = at.history(), {**described, "status": "RUNNING", "stopDate": None}
    pictures = [drawn(seen(told(running, events[:end]))) for end in range(2, len(events), 4)]
    new = "node-2" if shape == "static" else "arn:10.1.0.1"
    for part in (f"✔ {new}", "Waiting for `quorumshift approve`", "to replace", f"lock {new}"):
        assert any(part in picture for picture in pictures), part
    whole = told(described, events)
    assert "again" not in "".join(one for one in whole.lines if one.startswith("raft"))
    assert "### Checks" in whole.markdown()
    times = [entry.at for entry in whole.timeline.entries]
    assert times == sorted(times)
    at.printed += "\n".join((*pictures, whole.markdown().split("<details>")[0], *whole.lines))


@BOTH
def test_the_report_has_the_steps_of_both_ways_and_keeps_each_name(cluster, shape):
    rolled_back_after_a_node(at := cluster(shape))
    at.run(0, f"report --share -o {at.folder}/page.html")
    html = (at.folder / "page.html").read_text(encoding="utf-8")
    story = json.loads(re.search(r'id="data">(.*?)</script>', html)[1])
    last = {key: value for frame in story["frames"] for key, value in frame.items()}
    (turn,) = last["turns"]
    steps = [one["step"] for one in last["steps"]]
    old, new = ("node-2", "node-2") if shape == "static" else ("10.0.0.2", "10.1.0.1")
    assert any(re.fullmatch(f"release .*{old}", one) for one in steps[: turn["done"]])
    assert any(re.fullmatch(f"release .*{new}", one) for one in steps[turn["done"] :])
    assert story["nodeByNode"] is True
    assert "traffic" not in last
    assert not re.search(r"(?<!arn:)10\.0\.0\.", html)  # here a task's id is made of its address
    at.printed += "\n".join(frame.get("says", "") for frame in story["frames"])


def test_two_events_that_see_different_services_updated_start_one_execution(cluster):
    at = cluster("static")
    world, revision = at.world, at.world.register("other")
    world.service.update("node-1", revision)
    for _ in range(2):
        world.functions.send("Reconcile", {"source": "aws.ecs"})
        at.wait(0.6 * LATENCY)
    at.until(lambda: world.calls.made[-1].operation == "list_executions")
    world.service.update("node-2", revision)  # only the first has read the services
    at.wait(10)
    at.until_ended()
    assert [one["ending"] for one in at.json(0, "history")] == ["deployed"]


def configure(at, monkeypatch, old, new, **settings):
    """Change the file, and the functions' settings with it."""
    file = at.folder / "quorumshift.toml"
    file.write_text(file.read_text().replace(old, new))
    for name, value in replace(at.world.settings, **settings).environment().items():
        monkeypatch.setenv(name, value)


def test_a_container_is_deployed_and_reported_under_another_of_its_names(tmp_path):
    with terminal("static", tmp_path) as at, pytest.MonkeyPatch.context() as monkeypatch:
        configure(at, monkeypatch, "[service]", '[service]\ncontainer = "zk1"')
        names = {"container": "zk1", "other_containers": ("app",)}
        configure(at, monkeypatch, "[cluster]", '[cluster]\nother_containers = ["app"]', **names)
        assert "app.image" in at.run(0, DEPLOY)
        assert at.revisions() == NEW


def test_the_preview_refuses_a_downgrade_that_shows_in_the_tag(tmp_path):
    with terminal("static", tmp_path) as at, pytest.MonkeyPatch.context() as monkeypatch:
        revisions = at.world.aws.source.revisions
        revisions |= dict.fromkeys(revisions, f"hashicorp/vault:2.0.1@sha256:{'b' * 64}")
        vault = registry.server_kind("vault").check_container
        monkeypatch.setattr(
            registry.server_kind("etcd"),
            "check_container",
            lambda new, old: vault({**new, "command": ["server"]}, old),
        )
        allow = '[images]\nallow = ["docker.io/hashicorp/vault"]\n[raft]'
        configure(at, monkeypatch, "[raft]", allow)
        at.run(0, "deploy --dry-run --image hashicorp/vault:2.0.2")
        for digest in ("", f"@sha256:{'a' * 64}"):
            said = at.run(4, f"deploy --dry-run --image hashicorp/vault:1.21.4{digest}")
            assert re.search("REFUSED .*older", said)


def test_status_names_unsafe_percentages_until_they_are_mended(cluster):
    at = cluster("static")
    at.world.service.percent |= dict.fromkeys(("node-1", "node-3"), (100, 200))
    assert "risk node-1, node-3: minimumHealthyPercent 100 and" in at.run(0, "status")
    at.world.service.percent |= dict.fromkeys(("node-1", "node-3"), (0, 100))
    assert at.json(0, "status")["risk"] == ""


@BOTH
def test_no_row_is_wider_than_a_terminal_of_80_columns(held, shape, monkeypatch):
    at = held(shape, "bad:crashes@0")
    monkeypatch.setattr("tests.engines.rolling.terminal._Stream.isatty", lambda _: True)
    monkeypatch.setenv("COLUMNS", "80")
    at.printed = ""
    for command in ("status", "plan", "history"):
        at.run(0, command)
    assert [one for one in at.printed.splitlines() if len(one) > 80 and len(one.split()) > 2] == []
