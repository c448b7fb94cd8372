"""Tests every CLI command and option against a live rehearsal (the *stage*).

The stage runs the packaged Lambda functions, and the commands know only its AWS endpoint.
``stage.run(4, "deploy")`` runs a command, asserts exit code 4, and returns stdout and stderr.
The steps share one stage, in the order in which an operator would run them. Each also runs alone:

    make unit ARGS="tests/rehearsal/commands/test_every_verb.py -k a_node_is_replaced"

A new verb or option must be called in a step, and named in that step's entry of ``STEPS``.
"""

import argparse
import contextlib
import json
import os
import re
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from awsstage.core.world import REGION
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.cli.action.aws_cli import HistoryReader
from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.samples import ETCD
from tests.docs.blocks import iter_code_blocks, split_commands
from tests.rehearsal.command_runner import assert_expected_outcome_without_losses
from tests.rehearsal.commands.blue_green_steps import (
    ZONE_CHECKS,
    a_deployment_that_is_rejected,
    a_node_is_replaced,
    a_rollback_that_is_stopped,
    list_failed_doctor_checks,
    plan_foretells_what_was_called,
    read_report_data,
    while_nothing_runs,
)
from tests.rehearsal.commands.fast_clock import FastClock
from tests.rehearsal.commands.init_command import INIT
from tests.rehearsal.commands.rolling_steps import STEPS as OF_ROLLING
from tests.rehearsal.commands.stage import (
    SharedStage,
    Stage,
    Step,
    find_unused_options,
    make_step_params,
)
from tests.rehearsal.quick_config import write_quick_config
from tests.report.schema_validation import list_schema_errors
from tests.selftest.options import BLUE_GREEN, CLEAN, WITH_OPTIONS

REHEARSAL_COMMANDS = {"rehearse"}
"""Each of its other options needs a separate stage. See test_rehearsal.py and
test_rehearse_usage.py."""
OFFLINE_COMMANDS = {"synth", "package", "raft", "schema", "complete", "manual"}
"""These don't call AWS. See tests/wheels, tests/report/test_json_schemas.py, and in tests/cli
test_raft_check.py, test_raft_vendor.py, test_complete.py and test_manual.py."""

DOCUMENTED_COMMAND_EXIT_CODES = {
    "approve": 4,
    "deploy": 4,
    "logs": 0,
    "plan": 0,
    "probe": 4,
    "recover": 0,
    "reject": 4,
    "report": 0,
    "replace": 2,  # no node has the address in the manual
    "rollback": 4,
    "snapshot": 2,  # the sample has no snapshots
    "stop": 0,
    "watch": 3,
}
"""The exit codes after a rolled-back deployment, if the user declines every prompt. The code of
``doctor`` depends on the zone of a replacement task."""


def the_rehearsal_has_deployed(stage: Stage) -> None:
    assert_expected_outcome_without_losses(None, stage.result)
    assert list_schema_errors("rehearse", stage.result) == []


def a_description_of_what_runs(stage: Stage) -> None:
    """``init --from-service`` drafts a configuration that passes ``doctor``."""
    target = str(stage.folder / "drafted.toml")
    profile = ("--profile", "stage", "--region", REGION, "--debug")
    which = ("--from-service", "sample-cluster/sample")
    init_output, todo = stage.run(0, "init", *which, *profile, "--config", target)
    advised = f"`quorumshift doctor --config {target} --region {REGION} --profile stage`"
    assert init_output.strip().endswith(advised)
    assert todo.startswith(
        "to do: adopt.service: this service appears to be managed by quorumshift"
    )
    assert todo.count("to do:") == 1
    # The draft backs up nodes without volumes, but the sample's stacks have no snapshots.
    draft, count = re.subn(r"(?m)^snapshot_days = 30 .*\n", "", Path(target).read_text())
    assert count == 1
    Path(target).write_text(draft)
    stdout, _ = stage.run(0, "doctor", "--config", target)
    assert "FAIL " not in stdout
    new = ("--name", "sample", "--server", "etcd", "--engine", "rolling")
    _, why = stage.run(2, "init", *new, "--config", target)
    assert "already exists and was not overwritten" in why
    elsewhere = str(stage.folder / "other.toml")
    _, why = stage.run(2, "init", "--from-service", "sample-cluster/nobody", "--config", elsewhere)
    assert "service nobody was not found in ECS cluster sample-cluster" in why


def users_that_are_led_to_nobody(stage: Stage) -> None:
    """``status`` reports that no traffic is served if the listener doesn't forward it. The
    reconciler would repair a listener that forwards to the empty target group."""
    pair = get_deployment_group(stage)["loadBalancerInfo"]["targetGroupPairInfoList"][0]
    (listener,) = pair["prodTrafficRoute"]["listenerArns"]
    balancer = stage.client("elbv2")
    (now,) = balancer.describe_listeners(ListenerArns=[listener])["Listeners"]
    weights = now["DefaultActions"][0]["ForwardConfig"]["TargetGroups"]
    maintenance = {"StatusCode": "503", "ContentType": "text/plain"}
    for action, expected in (
        (
            {"Type": "fixed-response", "FixedResponseConfig": maintenance},
            "users      No traffic is being served: ",
        ),
        ({"Type": "forward", "ForwardConfig": {"TargetGroups": weights}}, "is serving all traffic"),
    ):
        balancer.modify_listener(ListenerArn=listener, DefaultActions=[action])
        stdout, _ = stage.run(0, "status")
        assert expected in stdout


def what_was_deployed(stage: Stage) -> None:
    """``history``, ``watch`` and ``report`` show the finished deployment, and repeating ``deploy``
    reattaches to it."""
    stdout, _ = stage.run(0, "history", "--limit", "1", "--profile", "stage", "--region", REGION)
    _, row = stdout.splitlines()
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
    assert len(document["checks"]) == 5  # one for each CodeDeploy lifecycle hook
    _, progress = stage.run(0, "watch", name, "--web")
    assert "live page (this machine only): http://127.0.0.1:" in progress
    check_report_command(stage, name)
    same = ("--image", "sample:v2", "--initiator", "rehearsal", "--execution-name", name)
    stdout, stderr = stage.run(0, "deploy", *same, "--yes", "--wait")
    assert "already started: arn:aws:states:" in stderr
    assert stdout.startswith("Deployed\n")
    stdout, _ = stage.run(0, "deploy", *same, "--yes", "--no-wait", "--web")
    assert stdout.startswith("Deployed\n")
    _, stderr = stage.run(2, "deploy", "--yes", "--execution-name", name)
    assert "choose another --execution-name" in stderr
    through_botocore = StepFunctionsExecutions(
        Client(lambda: stage.client("stepfunctions")), ""
    ).history(arn)
    with mock.patch.dict(os.environ, PATH=str(Path(sys.executable).parent)):  # has the AWS CLI
        assert HistoryReader(arn).read() == through_botocore


def check_report_command(stage: Stage, name: str) -> None:
    """Check the HTML report, both complete and redacted by ``--share``."""
    file = Path(stage.result["logs"]) / "again.html"
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    stdout, _ = stage.run(0, "report", name, "-o", str(file), *aws_options)
    assert stdout == f"Deployed: sample:2: {file}\n"
    assert file.stat().st_size < 1_000_000
    whole = read_report_data(file)
    rehearsed = read_report_data(Path(stage.result["report"]))
    assert rehearsed.pop("load")
    assert whole == rehearsed
    result = stage.json(0, "report", "--file", str(file), "--share")
    assert result == {"file": str(file), "execution": name, "ending": "deployed"}
    everything = json.dumps(read_report_data(file))
    assert not re.search("127[.]7|123456789012", everything)  # task addresses and the account ID
    _, stderr = stage.run(1, "report", "--file", "/nowhere/page.html")
    assert "cannot write /nowhere/page.html: No such file or directory" in stderr


def what_was_logged(stage: Stage) -> None:
    """``logs`` reads what the ``awslogs`` driver has delivered, from old and new tasks."""
    aws_options = ("--profile", "stage", "--region", REGION, "--debug")
    stdout, _ = stage.run(0, "logs", "--since", "1h", "--tail", "1", *aws_options)
    assert {line.split()[3] for line in stdout.splitlines()} == {"sample:1", "sample:2"}
    stdout, _ = stage.run(0, "logs", "--execution", "--grep", ".", "--output", "json")
    lines = [json.loads(line) for line in stdout.splitlines()]
    assert {line["revision"] for line in lines} == {"sample:2"}
    assert len({line["task"] for line in lines}) == 3
    assert [line["at"] for line in lines] == sorted(line["at"] for line in lines)
    assert "has no container proxy" in stage.run(1, "logs", "--container", "proxy")[1]
    stage.monkeypatch.setattr("quorumshift.cli.commands.logs.print_to_pipe", lambda _: False)
    stage.run(0, "logs", "-f", "--follow")  # ends when nobody reads its output


def what_is_refused(stage: Stage) -> None:
    """``deploy`` and ``rollback`` reject invalid requests, and ``deploy`` refuses to start during
    an alarm."""
    before = stage.json(0, "history")
    for arguments, expected in (
        (("--task-definition", "sample:99"), "revision 'sample:99' was not found"),
        (("--image", "nowhere"), "image: 'nowhere' was not found in repository"),
        (("--deployment-config", "Mine"), "CodeDeploy configuration 'Mine' was not found"),
        (("--wait-until", "approval"), "add --approval-at before-traffic"),
    ):
        stdout, stderr = stage.run(2, "deploy", "--yes", *arguments)
        assert (stdout, len(stderr.splitlines())) == ("", 1)
        assert expected in stderr
    set_alarm_state(stage, "ALARM")
    refused = stage.json(4, "deploy", "--yes")
    assert "is in ALARM state (test)" in refused["preview"]["refusals"][0]
    with stage.on_a_terminal("no\n"):
        _, stderr = stage.run(4, "rollback")
    assert "ignores all alarms, so monitor it yourself. Currently in ALARM state:" in " ".join(
        stderr.split()
    )
    assert "Start this rollback with all alarms ignored? [y/N] " in stderr
    set_alarm_state(stage, "OK")
    for verb in ("deploy", "rollback"):
        other = ("--approval-at", "before-traffic", "--wait-until", "handover-approval")
        assert (
            "does not wait for approval before the votes move"
            in stage.run(2, verb, "--yes", *other)[1]
        )
    _, stderr = stage.run(2, "rollback", "--yes", "--no-approval", "--to", "sample:99")
    assert "revision 'sample:99' was not found" in stderr
    assert stage.json(0, "history") == before


def the_state_machine_refuses_a_commit(stage: Stage) -> None:
    """The refused execution counts as the latest release, so ``rollback`` then changes nothing."""
    source = ("--source", "somebody/else@0123456", "--description", "why")
    source = (*source, "--override-freeze", "a test", "--ignore-firing-alarms", "--allow-degraded")
    aws_options = ("--region", REGION, "--profile", "stage")
    _, stderr = stage.run(4, "deploy", *source, "--irreversible", "--yes", *aws_options)
    assert "CAUTION    this deployment is irreversible" in stderr
    usual = ("--no-irreversible", "--no-approval")
    document = stage.json(4, "deploy", *source, *usual, "--yes", *aws_options)
    assert document["ending"] == "refused"
    assert "builds https://github.com/example-org/sample.git" in document["cause"]
    assert document["request"]["description"] == "why"
    assert "quorumshift rollback --to sample:1" in stage.run(4, "rollback", "--yes")[1]


def what_a_dry_run_shows(stage: Stage) -> None:
    """``--dry-run`` previews a task definition file or a rollback and changes nothing, even if the
    old tag has moved."""
    ecs, ecr = stage.client("ecs"), stage.client("ecr")
    before = ecs.list_task_definitions()["taskDefinitionArns"], stage.json(0, "history")
    described = ecs.describe_task_definition(taskDefinition="sample:2", include=["TAGS"])
    file = stage.folder / "described.json"
    file.write_text(json.dumps(described, default=str))
    dry = ("deploy", "--dry-run", "--timeout", "20m", "--task-definition", str(file))
    assert stage.json(0, *dry)["preview"]["changes"] == []
    _, stderr = stage.run(0, *dry, "--image", "v1", "--description", "Fix it\n\nWhy.")
    assert f"account    123456789012 in {REGION}\nrequest    image v1 in" in stderr
    assert stage.json(0, "deploy", "--dry-run", "--apply-settings")["preview"]["changes"] == []
    stage.run(0, "deploy", "--dry-run", "--apply-settings", "--skip-pre-deploy")
    stage.run(4, *dry, "--image", "v1", "--skip-pre-deploy")
    slow = ("--deployment-config", "CodeDeployDefault.ECSLinear10PercentEvery1Minutes")
    _, stderr = stage.run(0, "rollback", "--dry-run", *slow)
    assert "shifting traffic back takes 9 min; add --now" in stderr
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
    """``probe`` runs a temporary service in the sample service's cluster and subnets."""
    assert "protected" in stage.run(0, "probe")[0]
    with stage.monkeypatch.context() as patched:
        patched.setattr("quorumshift.adapters.clock.SystemClock", FastClock)
        result = stage.json(0, "probe", "protected", "--yes", "--region", REGION, "--debug")
    # By default, the simulated ECS waits for protected tasks. The probe left no resources behind.
    assert (result["answer"], result["left"]) == ("wait", [])
    elsewhere = ("--cluster", "other", "--subnets", "subnet-a,subnet-b", "--profile", "stage")
    with stage.on_a_terminal("no\n"):
        _, why = stage.run(4, "probe", "protects_draining", "--instance", "i-1", *elsewhere)
    assert "cancelled; nothing was created" in why


def get_deployment_group(stage: Stage) -> dict[str, Any]:
    response = stage.client("codedeploy").get_deployment_group(
        applicationName="sample", deploymentGroupName="sample"
    )
    return dict(response["deploymentGroupInfo"])


def set_alarm_state(stage: Stage, state: str) -> None:
    """Set one of the deployment group's alarms, after moving it to a metric that has no data."""
    name = get_deployment_group(stage)["alarmConfiguration"]["alarms"][0]["name"]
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
    """The commands in operations.md run as written, with every prompt declined."""
    observation = stage.json(0, "plan")["observation"]
    (stage.folder / "seen.json").write_text(json.dumps(observation))
    stage.monkeypatch.chdir(stage.folder)
    typed = [
        words[1:]
        for block in iter_code_blocks()
        if block.page == "docs/guides/operations.md" and block.language == "sh"
        for words in split_commands(block.text)
        if words[0] == "quorumshift" and words[1] not in REHEARSAL_COMMANDS | OFFLINE_COMMANDS
    ]
    assert {verb for verb, *_ in typed} == {"doctor", *DOCUMENTED_COMMAND_EXIT_CODES}
    failed_checks = list_failed_doctor_checks(stage)
    assert failed_checks <= ZONE_CHECKS
    exit_codes = DOCUMENTED_COMMAND_EXIT_CODES | {"doctor": 4 if failed_checks else 0}
    for verb, *arguments in typed:
        with stage.on_a_terminal("no\n"):
            stage.run(exit_codes[verb], verb, *arguments)


def when_the_cluster_is_not_well(stage: Stage) -> None:
    """The commands report a configuration that is stricter than the cluster or its deployed
    stacks."""
    asks = {"desired_count = 3": "desired_count = 5", "[raft]": "[raft]\ntolerance = 2"}
    stricter = ("--config", str(write_quick_config(ETCD, stage.folder, asks)))
    stdout, _ = stage.run(4, "verify", *stricter)
    assert stdout.startswith(
        "Not healthy: All 3 voters are healthy, but the cluster can tolerate 1"
    )
    serving = stage.json(0, "deploy", "--image", "v1", "--dry-run")["preview"]["changes"] == []
    new_version = ("deploy", "--yes", "--image", "v2" if serving else "v1")
    _, stderr = stage.run(4, *new_version, *stricter)
    assert "safeguards that the deployed stacks lack: raft.tolerance" in " ".join(stderr.split())
    stdout, _ = stage.run(0, "status", *stricter)
    assert "can tolerate 1 failure (raft.tolerance is 2)" in " ".join(stdout.split())
    stdout, _ = stage.run(4, "doctor", *stricter)
    assert "FAIL health: All 3 voters are healthy, but the cluster can tolerate 1" in stdout
    always = '[deployment]\nfreeze = ["Mon 00:00 - Thu 00:00", "Thu 00:00 - Mon 00:00"]'
    frozen = ("--config", str(write_quick_config(ETCD, stage.folder, {"[deployment]": always})))
    _, stderr = stage.run(4, *new_version, *frozen)
    assert "safeguards that the deployed stacks lack: deployment.freeze" in " ".join(stderr.split())


def what_is_not_deployed(stage: Stage) -> None:
    """The commands report a missing deployment, Lambda function or service."""
    _, stderr = stage.run(1, "plan", "--deployment", "d-NONE")
    assert (
        "sample-observe failed with MissingResource: CodeDeploy deployment d-NONE was not" in stderr
    )
    assert "/aws/lambda/sample-observe" in stderr
    stage.client("lambda").delete_function(FunctionName="sample-observe")
    stdout, _ = stage.run(1, "status")
    assert "cluster    unknown: service sample is not deployed" in stdout
    _, stderr = stage.run(1, "plan")
    assert (
        "service sample is not deployed in this account and region (Invoke: ResourceNotFound"
        in stderr
    )
    other = write_quick_config(ETCD, stage.folder, {'name = "sample"': 'name = "unheard-of"'})
    for verb in ("plan", "status", "verify", "watch", "stop", "history"):
        _, stderr = stage.run(1, verb, "--config", str(other))
        assert "service unheard-of is not deployed in this account" in stderr
        assert len(stderr.splitlines()) == 1 or verb == "verify"


TARGET_OPTIONS = "--config --region --profile --debug"
COMMON_OPTIONS = f"{TARGET_OPTIONS} --output"
APPROVAL_OPTIONS = f"--at --comment --initiator {COMMON_OPTIONS}"
SEAM = (pytest.mark.seam("command", "codedeploy"),)

STEPS = (
    Step(the_rehearsal_has_deployed, marks=(*SEAM, pytest.mark.quick)),
    Step(
        while_nothing_runs,
        uses=(
            f"doctor --all {COMMON_OPTIONS}",
            f"status {COMMON_OPTIONS}",
            f"verify {COMMON_OPTIONS}",
            f"recover --confirm --no-snapshot --snapshot {COMMON_OPTIONS}",
            f"snapshot --save {COMMON_OPTIONS}",
            f"plan --goal --observation {COMMON_OPTIONS}",
        ),
        marks=SEAM,
    ),
    Step(plan_foretells_what_was_called, marks=SEAM),
    Step(
        a_description_of_what_runs,
        uses=(f"init --name --server --engine --from-service {TARGET_OPTIONS}",),
        marks=(*SEAM, pytest.mark.guard),
    ),
    Step(users_that_are_led_to_nobody, marks=SEAM),
    Step(
        what_was_deployed,
        uses=(
            f"history --limit {COMMON_OPTIONS}",
            f"watch --web {COMMON_OPTIONS}",
            f"report -o --file --share {COMMON_OPTIONS}",
            "deploy --image --initiator --execution-name --yes --wait --no-wait --web",
        ),
        marks=SEAM,
    ),
    Step(
        what_was_logged,
        uses=(f"logs --since --tail --execution --grep --container -f --follow {COMMON_OPTIONS}",),
        marks=SEAM,
    ),
    Step(
        what_is_refused,
        uses=(
            "deploy --task-definition --deployment-config --approval-at --wait-until",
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
    Step(
        the_account_is_asked, uses=(f"probe --yes --cluster --subnets --instance {COMMON_OPTIONS}",)
    ),
    Step(a_node_is_replaced, uses=(f"replace --yes --wait --no-wait {COMMON_OPTIONS}",)),
    Step(
        a_rollback_that_is_stopped,
        uses=(
            "rollback --ignore-alarms --no-snapshot --approval --deployment-config --description",
            "rollback --initiator --execution-name --override-freeze --allow-degraded",
            f"rollback --yes --wait --no-wait --wait-until --web {COMMON_OPTIONS}",
            f"approve {APPROVAL_OPTIONS}",
            f"stop --reason --comment --initiator --wait --no-wait --web {COMMON_OPTIONS}",
            "watch --wait-until --timeout",
            "plan --deployment",
            "deploy --debug",
        ),
    ),
    Step(
        a_deployment_that_is_rejected,
        uses=("deploy --approval --replace", f"reject {APPROVAL_OPTIONS}"),
    ),
    Step(what_the_pages_say, needs=(a_rollback_that_is_stopped, a_deployment_that_is_rejected)),
    Step(
        the_state_machine_refuses_a_commit,
        uses=(
            "deploy --source --description --override-freeze --irreversible --no-irreversible",
            "deploy --config --region --profile --output --ignore-firing-alarms --allow-degraded",
            "deploy --no-approval",
        ),
    ),
    Step(when_the_cluster_is_not_well, marks=SEAM),
    Step(what_is_not_deployed, marks=SEAM),
)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with contextlib.closing(SharedStage(STEPS, tmp_path_factory)) as shared_stage:
        yield shared_stage


@pytest.mark.slow
@pytest.mark.parametrize("step", make_step_params(STEPS))
def test_cli_step_passes_against_the_packaged_lambda_functions(step, shared, tmp_path, capsys):
    shared.run(step, tmp_path, capsys)


def test_every_command_and_option_is_covered_by_a_step():
    """This trusts each step's ``uses`` list, which is verified when the step runs."""
    (verbs,) = (
        action
        for action in build_parser()._actions
        if isinstance(action, argparse._SubParsersAction)
    )
    offered = [
        " ".join((verb, *action.option_strings))
        for verb, subparser in verbs.choices.items()
        for action in subparser._actions
        if verb not in REHEARSAL_COMMANDS | OFFLINE_COMMANDS and action.dest != "help"
    ]
    assert "deploy --image" in offered
    used = (line for step in (*STEPS, *OF_ROLLING) for line in step.uses)
    # These need stacks of their own, so tests/service_lifecycle and tests/install run them.
    of_stacks = (
        "init --environment --host --vpc",  # in tests/cli/test_init_repository.py
        "install --apply-settings --restore-deleted --allow-downgrade",
        "deploy --accept-data-loss",  # in tests/servers/examples/test_backup_test.py
        "rollback --accept-data-loss",
        "deploy --no-snapshot",
        "recover --overwrite --accept-data-loss",
        "recover --without-lock",  # in tests/usecases/recovery/test_recovery_lock.py
        "snapshot --name --guard",
        "uninstall --delete-service --no-snapshot",
        f"user --prefix --rotate --name --guard {COMMON_OPTIONS}",
    )
    assert (
        find_unused_options(offered, (*used, *of_stacks, WITH_OPTIONS, BLUE_GREEN, CLEAN, INIT))
        == set()
    )
