"""Tests the CLI's commands on rolling deployments, with the real state machine and handlers.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``each`` (one service per node at
100/200),
``each-stop-first`` (one service per node at 0/100, managed membership), ``hold`` (a failed
deployment is held) and ``older`` (``roll_back_others`` is unset, so a failed deployment is held).
Faults include ``bad:alarm`` (the new version fires an alarm). The fault ``bad:crashes@0`` makes the
new version crash. Revision 11 is the old one, and new ones start at 12. The first argument of
``run`` and ``json`` is the expected exit code (1: failed or held, 3: rolled back, 4: refused or
unhealthy).

Old tasks are at 10.0.0.x (node-1, the leader, at 10.0.0.1), and new ones at 10.1.0.x.
``cli.printed`` is all output so far, and ``ALARM`` is ``sample-5xx``. In ``world``, ``first`` is
the first ``deploy`` execution (status ``NONE`` if there is none), ``service`` is ECS (``staying``:
the tasks that aren't stopping), and ``watcher.wrong`` has the violated invariants, which fail the
test unless cleared. ``message(TEXT)`` is the last notification with TEXT in its subject.
"""

import contextlib
import json
import re
from dataclasses import replace

import pytest

from guard_tests.crash.scheduler import SHAPES
from guard_tests.simulations.command_scenarios import (
    APPROVALS,
    BLUE_GREEN_TERMS,
    DEPLOY,
    deploy_and_reject_after_first_node,
)
from guard_tests.simulations.terminal import terminal
from quorumshift import registry
from quorumshift.cli.main import main
from quorumshift.domain.ecs.task_definitions import parse_container
from quorumshift_rehearsal.samples import ETCD
from tests.crash.aws import ALARM
from tests.crash.calls import LATENCY
from tests.report.recorded import replay_events
from tests.report.screens import build_latest_scene, render_screen

pytestmark = pytest.mark.extended
BOTH_SHAPES = pytest.mark.parametrize("shape", ["double", "static"])
OLD, NEW = ["11"] * 3, ["12"] * 3


@pytest.fixture
def cluster(tmp_path):
    """Return a function that opens a ``Terminal``. Afterwards, check that no output or notification
    uses blue/green terms."""
    with contextlib.ExitStack() as stack:
        opened = []

        def open_(shape, faults="", deployment=""):
            opened.append(stack.enter_context(terminal(shape, tmp_path, faults, deployment)))
            return opened[-1]

        yield open_
        for cli in opened:
            texts = (cli.printed, *(text for _, _, text in cli.world.aws.messages))
            assert BLUE_GREEN_TERMS.findall(APPROVALS.sub("", "\n".join(texts))) == []


@pytest.fixture
def held(cluster):
    """Return a function that opens a ``Terminal`` with a held external deployment. By default, the
    new version has fired an alarm."""

    def open_(shape, fault="bad:alarm@0"):
        cli = cluster(f"{shape},older", fault)
        cli.somebody_deploys()
        cli.until_ended()
        return cli

    return open_


def test_plan_shows_when_a_failure_loses_quorum_and_status_explains_a_missing_lock(cluster):
    cli = cluster("static")
    # After the release, the tolerance is 0, so the plan marks a further failure as LOST.
    assert re.search(r"release node-2 +LOST~ +0 wait +LOST", cli.run(0, "plan"))
    cli.run(0, f"{DEPLOY} --approval-at before-handover --wait-until handover-approval")
    # Remove one lock, and make ECS refuse to restore it.
    cli.world.service.tasks[0].locked_until, cli.world.service.renews = None, False
    assert "the task is being replaced" in " ".join(cli.run(0, "status").split())


@pytest.mark.parametrize("shape", SHAPES)
def test_plan_predicts_the_steps_of_the_deployment(cluster, shape):
    cli = cluster(shape)
    plan, done = cli.json(0, "plan"), cli.json(0, DEPLOY)
    foretold = [row["step"] for row in plan["plan"]["path"][1:]]
    steps = [entry["data"] for entry in done["timeline"] if entry["kind"] == "step"]

    def of_old_nodes(some):
        return [(one["kind"], one["address"]) for one in some if one["address"][:5] == "10.0."]

    assert [one["kind"] for one in foretold] == [one["kind"] for one in steps]
    assert of_old_nodes(foretold) == of_old_nodes(steps)
    # A follower goes first. Its replacement takes the leadership, which is the only transfer.
    assert [turn["address"] for turn in plan["order"]] == ["10.0.0.2", "10.0.0.1", "10.0.0.3"]
    assert [one["kind"] for one in steps].count("transfer") == 1
    lowest = min(row["tolerance"] for row in plan["plan"]["path"])
    assert lowest == (0 if SHAPES[shape].stops_first else 1)
    fates = {loss["outlook"] for losses in plan["forecast"] for loss in losses}
    assert ("quorumLost" in fates) is SHAPES[shape].stops_first
    assert (done["nodeByNode"]["replaced"], cli.revisions()) == (3, NEW)


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["double", "static", "each-stop-first"])
def test_status_and_plan_work_at_every_moment_of_a_deployment(cluster, shape):
    cli = cluster(shape)
    cli.run(0, f"{DEPLOY} --no-wait")
    # The execution is in `PollDeployment` while it replaces nodes. Run both commands every 4
    # seconds in that state (each must exit with 0), and skip other states, such as the bake.
    cli.until(lambda: cli.world.first.state == "PollDeployment")
    while cli.world.first.state == "PollDeployment":
        plan = cli.run(0, "plan")
        if cli.world.first.state != "Deployed":  # the deployment can end while `plan` runs
            assert re.search(r"Deployment \S+ is in progress", plan)
        cli.run(0, "status")
        cli.wait(4)
        cli.until(lambda: cli.world.first.state in ("PollDeployment", "Deployed"))
    assert "is in progress: 1 of 3 nodes replaced" in cli.printed
    # The health check's advice for a missing voter ends in "then try again". It mustn't appear.
    assert "try again" not in " ".join(cli.printed.split())  # a voter is down on purpose


@BOTH_SHAPES
def test_deploy_and_rollback_replace_every_node_and_appear_in_history(cluster, shape):
    cli = cluster(shape)
    assert "minimum fault tolerance" in cli.run(0, f"{DEPLOY} --dry-run")
    assert cli.world.first.status == "NONE"
    assert len(set(re.findall(r"stage (\S+) done", cli.run(0, DEPLOY)))) == 3
    assert "Now running: sample:12 (3 tasks)" in cli.message("deployed")
    assert "sample:12 voter locked until" in cli.run(0, "status")
    output = cli.run(0, "rollback --yes")
    assert ("node-2 returns to sample:11 and node-3 returns to sample:11" in output) is (
        shape == "static"
    )
    assert cli.revisions() == OLD
    assert re.findall(r"(?:Rollback d|D)eployed", cli.run(0, "history")) == [
        "Rollback deployed",
        "Deployed",
    ]


def test_rollback_undoes_a_deployment_that_left_the_first_service_alone(cluster):
    cli = cluster("static")
    cli.run(0, DEPLOY)
    cli.world.service.update("node-2", cli.world.register("other"))
    cli.wait(10)
    cli.until_ended()
    cli.run(0, "replace node-3 --yes")
    assert sorted(cli.revisions()) == ["12", "12", "13"]
    assert "node-2 returns to sample:12" in cli.run(0, "rollback --yes")
    assert cli.revisions() == NEW


@BOTH_SHAPES
@pytest.mark.parametrize("ours", [True, False])
def test_stop_rolls_back_both_our_own_and_external_deployments(cluster, shape, ours):
    cli = cluster(shape)
    if ours:
        cli.run(0, f"{DEPLOY} --no-wait")
        cli.until(lambda: "12" in cli.revisions())
    else:
        cli.somebody_deploys()  # with one service, its execution has no deployment yet
        cli.until(lambda: not cli.world.faults_left())
    output = cli.run(3, "stop --initiator ada --reason typo")
    assert re.search(
        r"Rolled back to \S+ \S+ did not finish deploying \(StoppedByRequest\)", output
    )
    assert "stopped by ada" in cli.message("rolled back")
    assert "one node at a time" in cli.message("rolling back")
    assert cli.revisions() == OLD


@BOTH_SHAPES
def test_commands_report_why_a_deployment_is_held_and_how_to_end_the_hold(held, shape):
    cli = held(shape)
    ways = "run `quorumshift stop` to roll back, or run `quorumshift resume` to continue"
    for output in (
        cli.message("held (DeploymentHeld)"),
        cli.run(1, "watch"),
        cli.run(0, "status"),
        cli.run(4, "approve"),
        cli.run(4, "replace 10.0.0.1 --yes"),
    ):
        assert "an alarm fired: sample-5xx" in output
        assert ways in output
    assert "the voters remain locked" in cli.message("held")
    serving = cli.json(0, "status")["serving"]["taskDefinition"].rpartition("/")[2]
    assert f" revision {serving}, " in cli.run(0, "status")
    assert "Held sample:12" in cli.run(0, "history")
    assert "what `quorumshift resume` would do" in cli.run(0, "plan")
    assert cli.json(0, "status")["hold"]["before"].endswith("sample:11")
    assert cli.json(1, "watch")["nodeByNode"]["held"]


@BOTH_SHAPES
def test_stop_rolls_back_a_held_deployment_even_after_a_later_invalid_request(held, shape):
    cli = held(shape)
    cli.world.begin("typo", {"imag": "v2"})
    cli.until_ended()
    assert "Restored" in cli.run(3, "stop")
    assert cli.revisions() == OLD
    assert "is rolling back an unfinished deployment" in cli.message("started")
    # Unlike a new version, a restored one isn't something to roll back.
    assert "quorumshift rollback" not in cli.message("restored")


@BOTH_SHAPES
def test_a_second_stop_leaves_the_rollback_alone(held, shape):
    cli = held(shape)
    cli.run(0, "stop --no-wait")
    # Wait for a second `follow-` execution, which tracks the rollback.
    cli.until(lambda: len([one for one in cli.world.machines.all if "follow" in one]) == 2)
    assert "is already a rollback" in cli.run(0, "stop --no-wait")
    cli.until_ended()
    assert cli.revisions() == OLD


@BOTH_SHAPES
@pytest.mark.parametrize(
    ("line", "revisions"), [("resume --yes", NEW), ("rollback --yes", OLD), (DEPLOY, ["13"] * 3)]
)
def test_resume_rollback_and_deploy_each_end_a_hold(held, shape, line, revisions):
    cli = held(shape)
    assert ("Rollback deployed" if "rollback" in line else "Deployed") in cli.run(0, line)
    if "resume" in line:
        cli.world.watcher.wrong.pop("bad")  # the operator has overruled the alarm
    assert cli.revisions() == revisions
    assert "no deployment is held" in cli.run(4, "resume --yes")


@BOTH_SHAPES
def test_tasks_that_failed_before_do_not_hold_a_resumed_deployment(held, shape):
    cli = held(shape, "bad:crashes@0")
    assert "3 new tasks stopped" in cli.message("held")
    cli.world.service.bad.clear()  # such as a secret that was missing
    cli.run(0, "resume --yes --reason the-secret-is-there")
    cli.world.watcher.wrong.pop("bad")  # the invariant check still counts those tasks
    assert cli.revisions() == NEW


@BOTH_SHAPES
def test_deployment_waits_for_approval_before_and_after_the_first_node(cluster, shape):
    cli = cluster(shape)
    both = "--approval-at before-traffic --approval-at before-handover"
    output = cli.run(0, f"{DEPLOY} {both} --wait-until approval")
    assert "required before the first node is replaced" in output
    assert "waiting for `quorumshift approve` or" in cli.run(0, "status")
    assert "next, the first node is replaced" in cli.run(0, "approve")
    cli.run(0, "watch --wait-until handover-approval")
    assert "the other nodes are replaced" in cli.message("waits for your approval")
    cli.run(0, "reject --comment slow")
    assert re.search(r"Rolled back to [^()]+ \(Rejected\)", cli.run(3, "watch"))
    assert cli.revisions() == OLD


def test_a_fix_can_ignore_the_alarm_that_is_already_firing(cluster):
    cli = cluster("static")
    cli.world.aws.alarms.add(ALARM)
    assert "--ignore-firing-alarms" in cli.run(4, DEPLOY)
    assert cli.json(0, f"{DEPLOY} --ignore-firing-alarms")["ignoredAlarms"] == [ALARM]
    assert cli.revisions() == NEW


def test_a_deleted_alarm_does_not_block_a_deployment_but_is_reported(cluster):
    cli = cluster("static")
    cli.world.aws.operations["cloudwatch"]["describe_alarms"] = lambda **_: {"MetricAlarms": []}
    assert f"alarm {ALARM} doesn't exist" in cli.run(0, f"{DEPLOY} --dry-run")
    assert cli.json(0, DEPLOY)["ignoredAlarms"] == [ALARM]
    assert cli.revisions() == NEW


def test_ignore_firing_alarms_does_not_cover_an_alarm_that_fires_later(cluster):
    cli = cluster("static")
    cli.run(0, f"{DEPLOY} --ignore-firing-alarms --no-wait")
    cli.wait(60)
    cli.world.aws.alarms.add(ALARM)
    assert "AlarmRang" in cli.run(3, "watch")


def test_a_rollback_that_ignores_alarms_still_waits_for_the_approval_that_it_asks_for(cluster):
    cli = cluster("double")
    cli.run(0, DEPLOY)
    output = cli.run(0, "rollback --yes --ignore-alarms --approval --wait-until approval")
    assert "Reached approval" in output


@pytest.mark.parametrize("shape", ["static", "each"])
@pytest.mark.parametrize("node", ["10.0.0.1", "node-1"])
def test_replace_deploys_only_the_service_of_the_node(cluster, shape, node):
    cli = cluster(shape)
    cli.world.aws.alarms.add(ALARM)  # the node may be its cause
    assert "Replaced." in cli.run(0, f"replace {node} --yes")
    addresses = sorted(task.address for task in cli.world.service.staying)
    assert (addresses, cli.revisions()) == (["10.0.0.2", "10.0.0.3", "10.1.0.1"], OLD)
    assert "a new task for node-1" in cli.message("deployed")


def test_replace_accepts_only_the_failed_node_while_a_node_is_down(cluster):
    """The ``freeze`` fault makes node-2 stop responding."""
    cli = cluster("static", "freeze@0+9000#1")
    cli.wait(5)
    (down,) = (row for row in cli.json(0, "status")["nodes"] if row["service"] == "node-2")
    assert "stopping this node is not safe" in cli.run(4, "replace node-3 --yes")
    assert cli.world.first.status == "NONE"
    assert cli.json(0, f"replace {down['address']} --yes")["ending"] == "replaced"


def test_restart_request_is_refused_during_a_hold_or_for_an_unknown_service(held):
    cli = held("static")
    cli.world.machines.start("deploy", "restart", '{"restart": "node-1"}')
    cli.world.machines.start("deploy", "unknown", '{"restart": "node-9"}')
    cli.until_ended()
    assert "DeploymentActive" in cli.run(4, "watch restart")
    assert "must be one of cluster.services" in cli.run(4, "watch unknown")


def test_irreversible_deployment_cannot_be_stopped_once_no_old_voter_is_left(cluster):
    cli = cluster("each-stop-first")
    cli.run(0, f"{DEPLOY} --irreversible --no-wait")
    cli.until(lambda: "11" not in cli.revisions())
    assert "can no longer be rolled back" in cli.run(0, "stop")
    assert cli.revisions() == NEW


def test_a_superseded_deployment_is_not_called_rolled_back(cluster):
    cli = cluster("double")
    cli.run(0, f"{DEPLOY} --no-wait --execution-name first")
    cli.wait(20)
    cli.world.update_all(cli.world.register("other"))
    assert "Superseded (ReplacedByAnother)" in cli.run(3, "watch first")
    assert "a later deployment superseded this one" in cli.message("superseded")


def test_freeze_holds_an_external_deployment_and_resume_needs_override_freeze(cluster, monkeypatch):
    cli = cluster("double", deployment='freeze = ["Fri 00:00 - Mon 06:00"]')
    frozen = replace(cli.world.settings, freezes="Fri 00:00 - Mon 06:00", deadline_minutes=20)
    for name, value in frozen.environment().items():
        monkeypatch.setenv(name, value)
    cli.somebody_deploys()
    cli.until_ended()
    assert "freeze to end (the deployment continues automatically)" in cli.message("held")
    assert "to continue anyway, add --override-freeze WHY" in cli.run(4, "resume --yes")
    cli.run(0, "resume --yes --override-freeze urgent")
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
def test_unsupported_options_are_refused_before_an_execution_starts(cluster, code, line, why):
    cli = cluster("static")
    assert why in cli.run(code, line)
    assert cli.world.first.status == "NONE"
    cli.printed = ""  # these errors may use blue/green terms


def test_resume_is_only_for_rolling_deployments(capsys):
    assert main(["resume", "--yes", "--config", str(ETCD.configuration)]) == 2
    assert "applies only to rolling deployments" in capsys.readouterr().err


@BOTH_SHAPES
def test_live_view_and_markdown_summary_show_the_nodes_and_the_steps(cluster, shape):
    deploy_and_reject_after_first_node(cli := cluster(shape))
    described = cli.world.aws.operations["stepfunctions"]["describe_execution"](cli.world.first.arn)
    events, running = cli.history(), {**described, "status": "RUNNING", "stopDate": None}
    pictures = [
        render_screen(build_latest_scene(replay_events(running, events[:end])))
        for end in range(2, len(events), 4)
    ]
    new = "node-2" if shape == "static" else "arn:10.1.0.1"
    for part in (f"✔ {new}", "Waiting for `quorumshift approve`", "to replace", f"lock {new}"):
        assert any(part in picture for picture in pictures), part
    whole = replay_events(described, events)
    # The cluster's status lines omit the health check's advice to "try again".
    assert "again" not in "".join(one for one in whole.lines if one.startswith("raft"))
    assert "### Checks" in whole.markdown()
    times = [entry.at for entry in whole.timeline.entries]
    assert times == sorted(times)
    cli.printed += "\n".join((*pictures, whole.markdown().split("<details>")[0], *whole.lines))


@BOTH_SHAPES
def test_shared_report_lists_deployment_and_rollback_steps_with_stable_node_names(cluster, shape):
    deploy_and_reject_after_first_node(cli := cluster(shape))
    cli.run(0, f"report --share -o {cli.folder}/page.html")
    html = (cli.folder / "page.html").read_text(encoding="utf-8")
    story = json.loads(re.search(r'id="data">(.*?)</script>', html)[1])
    last = {key: value for frame in story["frames"] for key, value in frame.items()}
    (turn,) = last["turns"]  # where the rollback began, after `done` steps
    steps = [one["step"] for one in last["steps"]]
    old, new = ("node-2", "node-2") if shape == "static" else ("10.0.0.2", "10.1.0.1")
    assert any(re.fullmatch(f"release .*{old}", one) for one in steps[: turn["done"]])
    assert any(re.fullmatch(f"release .*{new}", one) for one in steps[turn["done"] :])
    assert story["nodeByNode"] is True
    assert "traffic" not in last  # only blue/green reports show traffic weights
    assert not re.search(r"(?<!arn:)10\.0\.0\.", html)  # here a task's id is made of its address
    cli.printed += "\n".join(frame.get("says", "") for frame in story["frames"])


def test_two_events_that_see_different_services_updated_start_one_execution(cluster):
    cli = cluster("static")
    world, revision = cli.world, cli.world.register("other")
    world.service.update("node-1", revision)
    for _ in range(2):
        world.functions.send("Reconcile", {"source": "aws.ecs"})
        cli.wait(0.6 * LATENCY)  # less than one AWS call, so that the two invocations overlap
    cli.until(lambda: world.calls.made[-1].operation == "list_executions")
    world.service.update("node-2", revision)  # only the first has read the services
    cli.wait(10)
    cli.until_ended()
    assert [one["ending"] for one in cli.json(0, "history")] == ["deployed"]


def edit_configuration(cli, monkeypatch, old, new, **settings):
    """Replace text in ``quorumshift.toml``, and apply ``settings`` to the Lambda functions."""
    file = cli.folder / "quorumshift.toml"
    file.write_text(file.read_text().replace(old, new))
    for name, value in replace(cli.world.settings, **settings).environment().items():
        monkeypatch.setenv(name, value)


def test_deploy_updates_a_container_that_is_listed_in_other_containers(tmp_path):
    with terminal("static", tmp_path) as cli, pytest.MonkeyPatch.context() as monkeypatch:
        edit_configuration(cli, monkeypatch, "[service]", '[service]\ncontainer = "zk1"')
        names = {"container": "zk1", "other_containers": ("app",)}
        edit_configuration(
            cli, monkeypatch, "[cluster]", '[cluster]\nother_containers = ["app"]', **names
        )
        assert "app.image" in cli.run(0, DEPLOY)
        assert cli.revisions() == NEW


def test_the_preview_refuses_a_downgrade_that_shows_in_the_tag(tmp_path):
    with terminal("static", tmp_path) as cli, pytest.MonkeyPatch.context() as monkeypatch:
        revisions = cli.world.aws.source.revisions
        revisions |= dict.fromkeys(revisions, f"hashicorp/vault:2.0.1@sha256:{'b' * 64}")
        # The simulated server is etcd, so give it Vault's check, which refuses downgrades.
        vault = registry.server_kind("vault").check_container
        monkeypatch.setattr(
            registry.server_kind("etcd"),
            "check_container",
            lambda new, old: vault(parse_container({**new.described, "command": ["server"]}), old),
        )
        allow = '[images]\nallow = ["docker.io/hashicorp/vault"]\n[raft]'
        edit_configuration(cli, monkeypatch, "[raft]", allow)
        cli.run(0, "deploy --dry-run --image hashicorp/vault:2.0.2")
        for digest in ("", f"@sha256:{'a' * 64}"):
            output = cli.run(4, f"deploy --dry-run --image hashicorp/vault:1.21.4{digest}")
            assert re.search("not started: .*older", output)


def test_status_reports_unsafe_percentages_until_they_are_fixed(cluster):
    cli = cluster("static")
    cli.world.service.percent |= dict.fromkeys(("node-1", "node-3"), (100, 200))
    assert "risk node-1, node-3: minimumHealthyPercent 100 and" in cli.run(0, "status")
    cli.world.service.percent |= dict.fromkeys(("node-1", "node-3"), (0, 100))
    assert cli.json(0, "status")["risk"] == ""


@BOTH_SHAPES
def test_no_row_is_wider_than_a_terminal_of_80_columns(held, shape, monkeypatch):
    cli = held(shape, "bad:crashes@0")
    monkeypatch.setattr("tests.cli.simulated.terminal._Stream.isatty", lambda _: True)
    monkeypatch.setenv("COLUMNS", "80")
    cli.printed = ""
    for command in ("status", "plan", "history"):
        cli.run(0, command)
    assert [one for one in cli.printed.splitlines() if len(one) > 80 and len(one.split()) > 2] == []
