"""Every verb of the command, with every option, against one stage that runs what is packaged.

No function has a stand-in here, and the verbs know nothing of a rehearsal but AWS's endpoint. The
steps share one stage and stand in the order in which a person would do them. Each also runs alone:

    make unit ARGS="tests/rehearsal/test_every_verb.py -k a_node_is_replaced"

A new verb or option must be called in a step, and named in that step's entry of ``STEPS``.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.world import REGION
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.cli.action.aws_cli import HistoryReader
from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.samples import ETCD
from tests.docs.blocks import blocks, commands
from tests.rehearsal.blue_green_steps import (
    SUCCESSORS_ZONE,
    a_deployment_that_is_rejected,
    a_node_is_replaced,
    a_rollback_that_is_stopped,
    found_by_doctor,
    plan_foretells_what_was_called,
    story_in,
    while_nothing_runs,
)
from tests.rehearsal.command_runner import ended_as_documented
from tests.rehearsal.fast_clock import Hurried
from tests.rehearsal.init_command import INIT
from tests.rehearsal.quick import quick
from tests.rehearsal.rolling_steps import STEPS as OF_ROLLING
from tests.rehearsal.stage import SharedStage, Stage, Step, cases, unused
from tests.report.matching import misfits
from tests.selftest.options import BLUE_GREEN, CLEAN, WITH_OPTIONS

OF_THE_REHEARSAL = {"rehearse"}
"""Its other options make another stage each: test_rehearsal.py and test_rehearse_usage.py."""
WITHOUT_A_SERVICE = {"synth", "package", "raft", "schema", "complete", "manual"}
"""They ask nothing of AWS: tests/wheels, tests/report/test_documents.py, and in tests/cli
test_raft_check.py, test_complete.py and test_manual.py."""

ENDS_AS_THE_PAGES_SAY = {
    "approve": 4,
    "deploy": 4,
    "plan": 0,
    "probe": 4,
    "recover": 0,
    "reject": 4,
    "report": 0,
    "replace": 2,  # the address on the page is nobody's
    "rollback": 4,
    "stop": 0,
    "watch": 3,
}
"""After a deployment that was rolled back, and where a person says no. What ``doctor`` ends with
depends on the zone of a replaced task's successor."""


def the_rehearsal_has_deployed(stage: Stage) -> None:
    ended_as_documented(None, stage.result)
    assert misfits("rehearse", stage.result) == []


def a_description_of_what_runs(stage: Stage) -> None:
    """Drafted from the service, it is all that ``doctor`` needs."""
    target = str(stage.folder / "drafted.toml")
    profile = ("--profile", "stage", "--region", REGION, "--debug")
    which = ("--from-service", "sample-cluster/sample")
    said, todo = stage.run(0, "init", *which, *profile, "--config", target)
    advised = f"`quorumshift doctor --config {target} --region {REGION} --profile stage`"
    assert said.strip().endswith(advised)
    assert todo.startswith(
        "to do: adopt.service: this service appears to be managed by quorumshift"
    )
    assert todo.count("to do:") == 1
    page, _ = stage.run(0, "doctor", "--config", target)
    assert "FAIL " not in page
    new = ("--name", "sample", "--server", "etcd", "--engine", "rolling")
    _, why = stage.run(2, "init", *new, "--config", target)
    assert "already exists and was not overwritten" in why
    elsewhere = str(stage.folder / "other.toml")
    _, why = stage.run(2, "init", "--from-service", "sample-cluster/nobody", "--config", elsewhere)
    assert "service nobody was not found in ECS cluster sample-cluster" in why


def users_that_are_led_to_nobody(stage: Stage) -> None:
    """Somebody changes the production listener. No page may say then that a revision serves."""
    pair = deployment_group(stage)["loadBalancerInfo"]["targetGroupPairInfoList"][0]
    (listener,) = pair["prodTrafficRoute"]["listenerArns"]
    balancer = stage.client("elbv2")
    (now,) = balancer.describe_listeners(ListenerArns=[listener])["Listeners"]
    weights = now["DefaultActions"][0]["ForwardConfig"]["TargetGroups"]
    turned = [{**one, "Weight": 100 - one["Weight"]} for one in weights]
    for groups, says in (
        (turned, "users      No traffic is being served: "),
        (weights, "is serving all traffic"),
    ):
        forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        balancer.modify_listener(ListenerArn=listener, DefaultActions=[forward])
        page, _ = stage.run(0, "status")
        assert says in page


def what_was_deployed(stage: Stage) -> None:
    page, _ = stage.run(0, "history", "--limit", "1", "--profile", "stage", "--region", REGION)
    _, row = page.splitlines()
    assert "Deployed" in row
    (record,) = stage.json(0, "history", "--debug")
    name, arn = record["execution"], record["executionArn"]
    _, progress = stage.run(0, "watch", name, "--profile", "stage", "--region", REGION, "--debug")
    assert "votes       3 green" in progress
    assert (
        "hook        AfterAllowTraffic: pass. Stopping blue would leave 3 of 3 voters" in progress
    )
    document = stage.json(0, "watch", arn)
    assert document["ending"] == "deployed"
    assert len(document["checks"]) == 5
    _, progress = stage.run(0, "watch", name, "--web")
    assert "live page (this machine only): http://127.0.0.1:" in progress
    a_report(stage, name)
    same = ("--image", "sample:v2", "--initiator", "rehearsal", "--execution-name", name)
    page, said = stage.run(0, "deploy", *same, "--yes", "--wait")
    assert "already started: arn:aws:states:" in said
    assert page.startswith("Deployed\n")
    page, _ = stage.run(0, "deploy", *same, "--yes", "--no-wait", "--web")
    assert page.startswith("Deployed\n")
    _, said = stage.run(2, "deploy", "--yes", "--execution-name", name)
    assert "choose another --execution-name" in said
    through_botocore = StepFunctionsExecutions(
        Client(lambda: stage.client("stepfunctions")), ""
    ).history(arn)
    assert HistoryReader(arn).read() == through_botocore, "the action's reader, through the AWS CLI"


def a_report(stage: Stage, name: str) -> None:
    """Of the deployment and of its handover, with and without what names somebody."""
    file = Path(stage.result["logs"]) / "again.html"
    where = ("--region", REGION, "--profile", "stage", "--debug")
    page, _ = stage.run(0, "report", name, "-o", str(file), *where)
    assert page == f"Deployed: sample:2: {file}\n"
    assert file.stat().st_size < 1_000_000
    whole = story_in(file)
    rehearsed = story_in(Path(stage.result["report"]))
    assert rehearsed.pop("load")
    assert whole == rehearsed
    told = stage.json(0, "report", "--file", str(file), "--share")
    assert told == {"file": str(file), "execution": name, "ending": "deployed"}
    everything = json.dumps(story_in(file))
    assert not re.search("127[.]7|123456789012", everything)
    _, said = stage.run(1, "report", "--file", "/nowhere/page.html")
    assert "cannot write /nowhere/page.html: No such file or directory" in said


def what_is_refused(stage: Stage) -> None:
    before = stage.json(0, "history")
    for arguments, says in (
        (("--task-definition", "sample:99"), "revision 'sample:99' was not found"),
        (("--image", "nowhere"), "image: 'nowhere' was not found in repository"),
        (("--deployment-config", "Mine"), "CodeDeploy configuration 'Mine' was not found"),
        (("--wait-until", "approval"), "add --approval-at before-traffic"),
    ):
        page, said = stage.run(2, "deploy", "--yes", *arguments)
        assert (page, len(said.splitlines())) == ("", 1)
        assert says in said
    ring(stage, "ALARM")
    refused = stage.json(4, "deploy", "--yes")
    assert "is in ALARM state (test)" in refused["preview"]["refusals"][0]
    with stage.on_a_terminal("no\n"):
        _, said = stage.run(4, "rollback")
    assert "ignores all alarms, so monitor it yourself. Currently in ALARM state:" in " ".join(
        said.split()
    )
    assert "Start this rollback with all alarms ignored? [y/N] " in said
    ring(stage, "OK")
    for verb in ("deploy", "rollback"):
        other = ("--approval-at", "before-traffic", "--wait-until", "handover-approval")
        assert (
            "does not wait for approval before the votes move"
            in stage.run(2, verb, "--yes", *other)[1]
        )
    _, said = stage.run(2, "rollback", "--yes", "--no-approval", "--to", "sample:99")
    assert "revision 'sample:99' was not found" in said
    assert stage.json(0, "history") == before
    source = ("--source", "somebody/else@0123456", "--description", "why")
    source = (*source, "--override-freeze", "a test", "--ignore-firing-alarms", "--allow-degraded")
    where = ("--region", REGION, "--profile", "stage")
    page, said = stage.run(4, "deploy", *source, "--irreversible", "--yes", *where)
    assert "CAUTION    this deployment is irreversible" in said
    usual = ("--no-irreversible", "--no-approval")
    document = stage.json(4, "deploy", *source, *usual, "--yes", *where)
    assert document["ending"] == "refused"
    assert "builds https://github.com/example-org/sample.git" in document["cause"]
    assert document["request"]["description"] == "why"


def what_a_dry_run_shows(stage: Stage) -> None:
    """Of a file and of a rollback, also once the old revision's tag has moved."""
    ecs, ecr = stage.client("ecs"), stage.client("ecr")
    before = ecs.list_task_definitions()["taskDefinitionArns"], stage.json(0, "history")
    described = ecs.describe_task_definition(taskDefinition="sample:2", include=["TAGS"])
    file = stage.folder / "described.json"
    file.write_text(json.dumps(described, default=str))
    dry = ("deploy", "--dry-run", "--timeout", "20m", "--task-definition", str(file))
    assert stage.json(0, *dry)["preview"]["changes"] == []
    _, said = stage.run(0, *dry, "--image", "v1", "--description", "Fix it\n\nWhy.")
    assert f"account    123456789012 in {REGION}\nrequest    image v1 in" in said
    assert stage.json(0, "deploy", "--dry-run", "--apply-settings")["preview"]["changes"] == []
    stage.run(0, "deploy", "--dry-run", "--apply-settings", "--skip-pre-deploy")
    stage.run(4, *dry, "--image", "v1", "--skip-pre-deploy")
    slow = ("--deployment-config", "CodeDeployDefault.ECSLinear10PercentEvery1Minutes")
    _, said = stage.run(0, "rollback", "--dry-run", *slow)
    assert "shifting traffic back takes 9 min; add --now" in said
    ecr.put_image_tag_mutability(repositoryName="sample", imageTagMutability="MUTABLE")
    old, new = (
        ecr.batch_get_image(repositoryName="sample", imageIds=[{"imageTag": tag}])["images"][0]
        for tag in ("v1", "v2")
    )
    ecr.put_image(repositoryName="sample", imageManifest=new["imageManifest"], imageTag="v1")
    shown = stage.json(0, "rollback", "--dry-run", "--now", "--timeout", "90")["preview"]
    ecr.put_image(repositoryName="sample", imageManifest=old["imageManifest"], imageTag="v1")
    ecr.put_image_tag_mutability(repositoryName="sample", imageTagMutability="IMMUTABLE")
    assert shown["image"].endswith(f"@{old['imageId']['imageDigest']}")
    assert (len(shown["steps"]), shown["asServed"], bool(shown["handover"])) == (1, True, True)
    assert (ecs.list_task_definitions()["taskDefinitionArns"], stage.json(0, "history")) == before


def the_account_is_asked(stage: Stage) -> None:
    """With a service beside ours, and in its subnets."""
    assert "protected" in stage.run(0, "probe")[0]
    with stage.monkeypatch.context() as patched:
        patched.setattr("quorumshift.adapters.clock.SystemClock", Hurried)
        found = stage.json(0, "probe", "protected", "--yes", "--region", REGION, "--debug")
    assert (found["answer"], found["left"]) == ("wait", [])
    elsewhere = ("--cluster", "other", "--subnets", "subnet-a,subnet-b", "--profile", "stage")
    with stage.on_a_terminal("no\n"):
        _, why = stage.run(4, "probe", "protects_draining", "--instance", "i-1", *elsewhere)
    assert "cancelled; nothing was created" in why


def deployment_group(stage: Stage) -> dict[str, Any]:
    found = stage.client("codedeploy").get_deployment_group(
        applicationName="sample", deploymentGroupName="sample"
    )
    return dict(found["deploymentGroupInfo"])


def ring(stage: Stage, state: str) -> None:
    """One of the group's alarms, on a metric that nobody writes."""
    name = deployment_group(stage)["alarmConfiguration"]["alarms"][0]["name"]
    alarms = stage.client("cloudwatch")
    alarms.put_metric_alarm(
        AlarmName=name,
        Namespace="None",
        MetricName="None",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=1.0,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="ignore",
    )
    alarms.set_alarm_state(AlarmName=name, StateValue=state, StateReason="test")


def what_the_pages_say(stage: Stage) -> None:
    """Every command on the page about operations, as it stands there; whoever is asked says no."""
    seen = stage.json(0, "plan")["observation"]
    (stage.folder / "seen.json").write_text(json.dumps(seen))
    stage.monkeypatch.chdir(stage.folder)
    typed = [
        words[1:]
        for block in blocks()
        if block.page == "docs/reference/operations.md" and block.language == "sh"
        for words in commands(block.text)
        if words[0] == "quorumshift" and words[1] not in OF_THE_REHEARSAL | WITHOUT_A_SERVICE
    ]
    assert {verb for verb, *_ in typed} == {"doctor", *ENDS_AS_THE_PAGES_SAY}
    amiss = found_by_doctor(stage)
    assert amiss <= SUCCESSORS_ZONE
    ends = ENDS_AS_THE_PAGES_SAY | {"doctor": 4 if amiss else 0}
    for verb, *arguments in typed:
        with stage.on_a_terminal("no\n"):
            stage.run(ends[verb], verb, *arguments)


def when_the_cluster_is_not_well(stage: Stage) -> None:
    """By a policy that asks for more than three voters can give."""
    asks = {"desired_count = 3": "desired_count = 5", "[raft]": "[raft]\ntolerance = 2"}
    stricter = ("--config", str(quick(ETCD, stage.folder, asks)))
    page, _ = stage.run(4, "verify", *stricter)
    assert page.startswith("Not healthy: All 3 voters are healthy, but the cluster can tolerate 1")
    serving = stage.json(0, "deploy", "--image", "v1", "--dry-run")["preview"]["changes"] == []
    new_version = ("deploy", "--yes", "--image", "v2" if serving else "v1")
    _, said = stage.run(4, *new_version, *stricter)
    assert "safeguards that the deployed stacks lack: raft.tolerance" in " ".join(said.split())
    page, _ = stage.run(0, "status", *stricter)
    assert "can tolerate 1 failure (raft.tolerance is 2)" in " ".join(page.split())
    page, _ = stage.run(4, "doctor", *stricter)
    assert "FAIL health: All 3 voters are healthy, but the cluster can tolerate 1" in page
    always = '[deployment]\nfreeze = ["Mon 00:00 - Thu 00:00", "Thu 00:00 - Mon 00:00"]'
    frozen = ("--config", str(quick(ETCD, stage.folder, {"[deployment]": always})))
    _, said = stage.run(4, *new_version, *frozen)
    assert "safeguards that the deployed stacks lack: deployment.freeze" in " ".join(said.split())


def what_is_not_deployed(stage: Stage) -> None:
    _, said = stage.run(1, "plan", "--deployment", "d-NONE")
    assert (
        "sample-observe failed with MissingResource: CodeDeploy deployment d-NONE was not" in said
    )
    assert "/aws/lambda/sample-observe" in said
    stage.client("lambda").delete_function(FunctionName="sample-observe")
    page, _ = stage.run(1, "status")
    assert "cluster    unknown: service sample is not deployed" in page
    _, said = stage.run(1, "plan")
    assert (
        "service sample is not deployed in this account and region (Invoke: ResourceNotFound"
        in said
    )
    other = quick(ETCD, stage.folder, {'name = "sample"': 'name = "unheard-of"'})
    for verb in ("plan", "status", "verify", "watch", "stop", "history"):
        _, said = stage.run(1, verb, "--config", str(other))
        assert "service unheard-of is not deployed in this account" in said
        assert len(said.splitlines()) == 1 or verb == "verify"


WHERE = "--config --region --profile --debug"
USUAL = f"{WHERE} --output"
ANSWER = f"--at --comment --initiator {USUAL}"
SEAM = (pytest.mark.seam("command", "codedeploy"),)

STEPS = (
    Step(the_rehearsal_has_deployed, marks=(*SEAM, pytest.mark.quick)),
    Step(
        while_nothing_runs,
        uses=(
            f"doctor --all {USUAL}",
            f"status {USUAL}",
            f"verify {USUAL}",
            f"recover --confirm --no-snapshot --snapshot {USUAL}",
            f"plan --goal --observation {USUAL}",
        ),
        marks=SEAM,
    ),
    Step(plan_foretells_what_was_called, marks=SEAM),
    Step(
        a_description_of_what_runs,
        uses=(f"init --name --server --engine --from-service {WHERE}",),
        marks=SEAM,
    ),
    Step(users_that_are_led_to_nobody, marks=SEAM),
    Step(
        what_was_deployed,
        uses=(
            f"history --limit {USUAL}",
            f"watch --web {USUAL}",
            f"report -o --file --share {USUAL}",
            "deploy --image --initiator --execution-name --yes --wait --no-wait --web",
        ),
        marks=SEAM,
    ),
    Step(
        what_is_refused,
        uses=(
            "deploy --task-definition --deployment-config --source --description --override-freeze",
            "deploy --irreversible --no-irreversible --no-approval --approval-at --wait-until",
            "deploy --config --region --profile --output --ignore-firing-alarms --allow-degraded",
            "rollback --to --no-approval --approval-at",
        ),
    ),
    Step(
        what_a_dry_run_shows,
        uses=(
            "deploy --dry-run --timeout --apply-settings --skip-pre-deploy",
            "rollback --dry-run --now --timeout",
        ),
    ),
    Step(the_account_is_asked, uses=(f"probe --yes --cluster --subnets --instance {USUAL}",)),
    Step(a_node_is_replaced, uses=(f"replace --yes --wait --no-wait {USUAL}",)),
    Step(
        a_rollback_that_is_stopped,
        uses=(
            "rollback --ignore-alarms --no-snapshot --approval --deployment-config --description",
            "rollback --initiator --execution-name --override-freeze --allow-degraded",
            f"rollback --yes --wait --no-wait --wait-until --web {USUAL}",
            f"approve {ANSWER}",
            f"stop --reason --comment --initiator --wait --no-wait --web {USUAL}",
            "watch --wait-until --timeout",
            "plan --deployment",
            "deploy --debug",
        ),
    ),
    Step(a_deployment_that_is_rejected, uses=("deploy --approval --replace", f"reject {ANSWER}")),
    Step(what_the_pages_say, needs=(a_rollback_that_is_stopped, a_deployment_that_is_rejected)),
    Step(when_the_cluster_is_not_well, marks=SEAM),
    Step(what_is_not_deployed, marks=SEAM),
)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with contextlib.closing(SharedStage(STEPS, tmp_path_factory)) as found:
        yield found


@pytest.mark.slow
@pytest.mark.parametrize("step", cases(STEPS))
def test_against_what_is_packaged(step, shared, tmp_path, capsys):
    shared.run(step, tmp_path, capsys)


def test_every_verb_and_every_option_is_used_by_a_step():
    """That a step calls what it names is checked when it runs."""
    (verbs,) = (
        one for one in build_parser()._actions if isinstance(one, argparse._SubParsersAction)
    )
    offered = [
        " ".join((verb, *action.option_strings))
        for verb, its in verbs.choices.items()
        for action in its._actions
        if verb not in OF_THE_REHEARSAL | WITHOUT_A_SERVICE and action.dest != "help"
    ]
    assert "deploy --image" in offered
    used = (line for step in (*STEPS, *OF_ROLLING) for line in step.uses)
    # These need stacks of their own, so tests/service_lifecycle and tests/install run them.
    of_stacks = ("install --apply-settings", "uninstall --delete-service --no-snapshot")
    assert unused(offered, (*used, *of_stacks, WITH_OPTIONS, BLUE_GREEN, CLEAN, INIT)) == set()
