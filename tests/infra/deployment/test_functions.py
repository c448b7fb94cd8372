"""One state, one file, one function, one role, one name."""

from __future__ import annotations

import json
import re
from fnmatch import fnmatchcase

import pytest

from infra.permissions.actions import WITHOUT_RESOURCE
from quorumshift.adapters.aws.call_limits import FUNCTION_LIMITS
from quorumshift.config import load
from quorumshift.config.settings import Settings, evidence_group
from quorumshift.domain.deployment.scaling_suspension import Suspension
from quorumshift.function_specs import (
    COMPARE_METRICS,
    FUNCTIONS,
    NOTIFY_SECONDS,
    PASS_TO_ECS,
    READ_OWNER,
    READ_SECRET,
    SPECS,
    Need,
    strip_grant_suffix,
)
from quorumshift.names import (
    EVENT_HANDLERS,
    HOOKS,
    KEEP,
    RECOVER,
    WAKE,
    WATCHDOG,
    to_snake_case,
)
from tests.handlers import HANDLERS
from tests.infra.deployment.resources import NAMES, functions, role
from tests.infra.template import Template, as_list, merged
from tests.sample import EVERY_SPEC
from tests.synthesized import ETCD, ROOT, WITHOUT_TRANSFER, synthesized
from tests.workflows.interpreter import type_of


def test_every_state_has_a_function_and_every_function_a_state(template: Template) -> None:
    assert set(functions(template)) == {NAMES.function(state) for state in FUNCTIONS}
    assert len(FUNCTIONS) == 36


def test_what_restores_a_snapshot_has_no_less_than_what_saves_it(template: Template) -> None:
    saves, restores = (
        functions(template)[NAMES.function(one)] for one in ("SaveSnapshot", RECOVER)
    )
    assert restores["MemorySize"] >= saves["MemorySize"]
    assert restores["Timeout"] >= saves["Timeout"]


def test_every_handler_is_a_file_and_every_file_a_handler() -> None:
    files = {
        file.relative_to(ROOT).as_posix()
        for file in (ROOT / "tasks").rglob("*.py")
        if re.search(r"^(def handler\(|handler = )", file.read_text(encoding="utf-8"), re.M)
    }
    assert files == {
        f"{module.replace('.', '/')}.py" for module in (*HANDLERS, "tasks.check_update")
    }


@pytest.mark.parametrize("state", FUNCTIONS)
def test_a_function_names_its_handler_and_owns_its_logs(template: Template, state: str) -> None:
    name = NAMES.function(state)
    function = functions(template)[name]
    folder = "tasks.hooks" if state in HOOKS else "tasks"
    assert function["Handler"] == f"{folder}.{to_snake_case(state)}.handler"
    assert function["Runtime"] == "python3.12"
    assert function["TracingConfig"] == {"Mode": "Active"}
    assert 10 <= function["Timeout"] <= 900
    group = template.of("AWS::Logs::LogGroup")[
        template.target(function["LoggingConfig"]["LogGroup"])
    ]
    assert group == {"LogGroupName": f"/aws/lambda/{name}", "RetentionInDays": 30}


@pytest.mark.parametrize("name", ["deploy", "handover"])
def test_a_function_times_out_before_its_state(template: Template, name: str) -> None:
    text = (ROOT / "workflows" / "golden" / f"{name}.asl.json").read_text(encoding="utf-8")
    tasks = {
        state: body for state, body in json.loads(text)["States"].items() if type_of(body) == "Task"
    }
    for state, body in tasks.items():
        function = NAMES.function(body["Resource"].strip("${}"))
        assert functions(template)[function]["Timeout"] < body["TimeoutSeconds"], state


SAYS_WHY = 10
"""Seconds that a function needs besides a call that got no answer."""


def test_a_call_times_out_before_its_function(template: Template) -> None:
    """Except for a message during the deployment, which is given up sooner."""
    times = {function["Timeout"] for function in functions(template).values()}
    shortest = min(times - {NOTIFY_SECONDS})
    assert FUNCTION_LIMITS.longest + SAYS_WHY <= shortest


def test_no_two_functions_share_a_role(template: Template) -> None:
    roles = {template.target(each["Role"]) for each in functions(template).values()}
    assert len(roles) == len(FUNCTIONS)


def test_all_functions_read_the_same_settings(template: Template) -> None:
    environments = {
        json.dumps(each["Environment"]["Variables"], sort_keys=True)
        for name, each in functions(template).items()
        if name != NAMES.function(WAKE)  # it also knows its queue
    }
    (environment,) = environments
    variables = {name: template.text(value) for name, value in json.loads(environment).items()}
    settings = Settings.read(variables)
    configuration = load(ETCD)
    assert settings.service == "sample"
    assert settings.cluster == "sample-cluster"
    assert settings.policy == configuration.raft.policy
    assert settings.handover == (
        "arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"
    )
    assert settings.topic == "arn:aws:sns:us-east-1:123456789012:sample-deployments"
    assert settings.repository == "123456789012.dkr.ecr.us-east-1.amazonaws.com/sample"
    assert settings.test_url.endswith(":9090")
    assert settings.hook_prefix + "before-install" in functions(template)


def test_every_log_group_has_a_retention(template: Template) -> None:
    for name, group in template.of("AWS::Logs::LogGroup").items():
        assert group.get("RetentionInDays"), name


def test_only_actions_without_resource_types_are_granted_on_star(template: Template) -> None:
    seen = 0
    for name, statement in template.statements():
        for action in as_list(statement["Action"]):
            seen += 1
            assert "*" not in action, f"{name}: {action}"
            if "*" in map(template.text, as_list(statement["Resource"])):
                assert action in WITHOUT_RESOURCE or "Condition" in statement, f"{name}: {action}"
    assert seen > 200


# Granted without a call of its own name, each for a reason given in function_specs.py or grants.py.
NOT_CALLED = {
    "codedeploy:GetApplicationRevision",
    "codedeploy:GetDeploymentConfig",
    "codedeploy:RegisterApplicationRevision",
    "codedeploy:UpdateDeploymentGroup",
    "ecs:TagResource",
    "ecs:UpdateService",
    "iam:PassRole",
    PASS_TO_ECS,
}
CALLED_ELSEWHERE = {"codedeploy:GetDeploymentConfig", "ecs:UpdateService"}
"""Of those: the commands call the first, and the periodic reconciler the second."""


NOT_THE_FUNCTIONS = {"doctor", "executions", "history", "keep_revision", "listener_guard"}
"""Adapters of the commands, and of the custom resource."""


def test_what_the_adapters_call_is_granted_and_nothing_else() -> None:
    specs = EVERY_SPEC
    granted = {action for spec in specs for action in spec.actions} | set(READ_SECRET)
    granted.update(set().union(*COMPARE_METRICS.values()) - set(Need))
    assert {
        strip_grant_suffix(each) for each in granted - NOT_CALLED
    } == called_by_adapters() - CALLED_ELSEWHERE


def test_the_owner_table_needs_no_vpc_endpoint() -> None:
    users = [spec for spec in EVERY_SPEC if READ_OWNER in spec.actions]
    assert users
    assert [spec.name for spec in users if spec.reaches_nodes] == []


def called_by_adapters() -> set[str]:
    """IAM actions of the calls in the functions' adapters, read from the source."""
    services = {"autoscaling": "application-autoscaling", "elbv2": "elasticloadbalancing"}
    services |= {"stepfunctions": "states"}
    services |= {
        name: name
        for name in (
            *("cloudwatch", "codebuild", "codedeploy", "ecr", "ecs", "logs"),
            *("dynamodb", "secretsmanager", "sns", "sqs"),
        )
    }
    unbound = r"(?=cloudwatch\.|logs\.(?:put|get)_)"  # a function's parameter is the client
    calls = re.compile(rf"\b(?:self\._|{unbound})({'|'.join(services)})\.([a-z_]+)\b(?!\.)")
    found = set()
    folders = (ROOT / "quorumshift" / name for name in ("adapters", "engines", "guard", "servers"))
    for file in (file for folder in folders for file in folder.rglob("*.py")):
        if file.stem in NOT_THE_FUNCTIONS:
            continue
        for client, operation in calls.findall(file.read_text(encoding="utf-8")):
            name = "".join(word.title() for word in operation.split("_"))
            found.add(f"{services[client]}:{name}")
    return found


def test_no_managed_policy_is_attached(template: Template) -> None:
    # AWS's managed policies for CodeDeploy and Lambda allow their actions on *.
    for name, properties in template.of("AWS::IAM::Role").items():
        assert "ManagedPolicyArns" not in properties, name


def test_only_the_roles_of_the_tasks_may_be_passed_to_ecs(template: Template) -> None:
    seen = 0
    for name, statement in template.statements():
        if "iam:PassRole" in as_list(statement["Action"]):
            seen += 1
            assert statement["Condition"] == {
                "StringEquals": {"iam:PassedToService": "ecs-tasks.amazonaws.com"}
            }, name
    assert seen == 2


def test_only_functions_that_end_a_deployment_may_stop_one(template: Template) -> None:
    may = {
        state
        for state in FUNCTIONS
        if "codedeploy:StopDeployment" in template.granted(role(template, state))
    }
    assert may == {"MakeRoom", "StopDeployment", "NotifyFailed", WATCHDOG, KEEP}


def test_the_record_of_any_deployment_may_be_written_and_removed_and_no_other_tag(
    template: Template,
) -> None:
    tagging = {"application-autoscaling:TagResource", "application-autoscaling:UntagResource"}
    assert tagging <= {*template.granted(role(template, "CreateDeployment"))}
    for name, statement in template.statements():
        if tagging & {*as_list(statement["Action"])}:
            (keys,) = statement["Condition"]["ForAllValues:StringLike"]["aws:TagKeys"]
            assert fnmatchcase(Suspension("d-ABC123DEF").format_tag_key(), keys), name
            assert not fnmatchcase("team", keys), name


def test_the_records_of_locks_and_replacements_may_be_removed_and_no_other_tag(
    template: Template,
) -> None:
    ours = {"quorumshift:lock", "quorumshift:lock:1:renewed", "quorumshift:replace:1"}
    removals = [one for _, one in template.statements() if "ecs:UntagResource" in one["Action"]]
    assert removals
    for statement in removals:
        keys = statement["Condition"]["ForAllValues:StringLike"]["aws:TagKeys"]
        assert {key for key in (*ours, "team") for its in keys if fnmatchcase(key, its)} == ours


def test_who_suspends_scaling_passes_its_check_and_cannot_touch_an_alarm(
    template: Template,
) -> None:
    scaling = {
        name
        for name, statement in template.statements()
        if statement["Action"] == "application-autoscaling:RegisterScalableTarget"
    }
    checked = {
        name: statement
        for name, statement in template.statements()
        if {"cloudwatch:DeleteAlarms", "cloudwatch:PutMetricAlarm"}
        & {*as_list(statement["Action"])}
    }
    assert role(template, "CreateDeployment") in scaling
    assert set(checked) == scaling
    for statement in checked.values():
        assert "cloudwatch:DescribeAlarms" in statement["Action"]
        assert statement["Condition"] == {"Bool": {"aws:ViaAWSService": "true"}}


def test_only_handovers_are_started_and_the_deployments_for_due_nodes(template: Template) -> None:
    may = {
        state: resources
        for state in FUNCTIONS
        if (resources := template.granted(role(template, state)).get("states:StartExecution"))
    }
    handover = ["arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"]
    starts = ("MakeRoom", "AfterAllowTraffic", "PollRollback", *EVENT_HANDLERS, RECOVER)
    deploy = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
    assert {state: sorted(arns) for state, arns in may.items()} == {
        **dict.fromkeys(starts, handover),
        KEEP: [deploy, *handover],
    }


def test_only_handovers_are_resumed(template: Template) -> None:
    may = {
        state: resources
        for state in FUNCTIONS
        if (resources := template.granted(role(template, state)).get("states:RedriveExecution"))
    }
    executions = ["arn:aws:states:us-east-1:123456789012:execution:sample-handover:*"]
    assert may == dict.fromkeys(("MakeRoom", "PollRollback", WATCHDOG, KEEP), executions)


def test_only_functions_that_reach_nodes_are_in_the_vpc(template: Template) -> None:
    inside = {
        state for state in FUNCTIONS if "VpcConfig" in functions(template)[NAMES.function(state)]
    }
    assert inside == {spec.name for spec in SPECS if spec.reaches_nodes}
    assert inside >= {"VerifyRaft", "Observe", "Act", "BeforeInstall", "AfterAllowTestTraffic"}
    assert not inside & {"ValidateRequest", "CreateDeployment", "NotifySucceeded", "Plan"}
    may_join = {
        state
        for state in FUNCTIONS
        if "ec2:CreateNetworkInterface" in template.granted(role(template, state))
    }
    assert may_join == inside


def test_functions_that_wait_for_the_cluster_have_the_times_of_the_policy(
    template: Template,
) -> None:
    policy = load(ETCD).raft.policy
    waits = policy.settle_deadline_seconds + 2 * policy.stabilisation_seconds
    for spec in SPECS:
        timeout = functions(template)[NAMES.function(spec.name)]["Timeout"]
        assert timeout == spec.timeout_seconds + (waits if spec.settles else 0)


def test_the_watchdog_is_called_after_a_hook_has_died_three_times(
    template: Template,
) -> None:
    configurations = template.of("AWS::Lambda::EventInvokeConfig").values()
    logical_ids = template.of("AWS::Lambda::Function")
    watched = set()
    for each in configurations:
        name = logical_ids[template.target(each["FunctionName"])]["FunctionName"]
        if name in {NAMES.function(state) for state in (*EVENT_HANDLERS, WAKE)}:
            continue
        watched.add(name)
        assert each["MaximumRetryAttempts"] == 2
        assert 3 * logical_ids[template.target(each["FunctionName"])]["Timeout"] + 180 < 3000
        assert each["MaximumEventAgeInSeconds"] == 3600
        destination = each["DestinationConfig"]["OnFailure"]["Destination"]
        assert logical_ids[template.target(destination)]["FunctionName"] == "sample-watchdog"
        destination = each["DestinationConfig"]["OnSuccess"]["Destination"]
        assert logical_ids[template.target(destination)]["FunctionName"] == "sample-wake"
    assert watched == {NAMES.function(hook) for hook in HOOKS}
    for hook in HOOKS:
        granted = template.granted(role(template, hook))
        assert granted["lambda:InvokeFunction"] == [
            "arn:aws:lambda:us-east-1:123456789012:function:sample-wake",
            "arn:aws:lambda:us-east-1:123456789012:function:sample-watchdog",
        ]


def test_hooks_and_polls_use_the_same_log_group(template: Template) -> None:
    groups = template.of("AWS::Logs::LogGroup").values()
    assert evidence_group("sample") in {group["LogGroupName"] for group in groups}
    streams = f"arn:aws:logs:us-east-1:123456789012:log-group:{evidence_group('sample')}:*"
    for hook in HOOKS:
        assert streams in template.granted(role(template, hook))["logs:PutLogEvents"]
    assert template.granted(role(template, "PollDeployment"))["logs:GetLogEvents"] == [streams]


def test_code_deploy_may_call_the_hooks_and_nothing_else(template: Template) -> None:
    group = template.one("AWS::CodeDeploy::DeploymentGroup")
    granted = template.granted(template.target(group["ServiceRoleArn"]))
    assert granted["lambda:InvokeFunction"] == [
        f"arn:aws:lambda:us-east-1:123456789012:function:{NAMES.function(hook)}" for hook in HOOKS
    ]


def test_only_the_build_is_privileged(template: Template) -> None:
    project = template.one("AWS::CodeBuild::Project")
    assert project["Environment"]["PrivilegedMode"] is True
    definition = template.one("AWS::ECS::TaskDefinition")
    assert all("Privileged" not in each for each in definition["ContainerDefinitions"])
    assert "exported-variables" in project["Source"]["BuildSpec"]


@pytest.mark.extended
def test_a_handover_may_end_tasks_only_if_leadership_cannot_be_moved(template: Template) -> None:
    lacking = Template(merged(synthesized(ETCD, WITHOUT_TRANSFER)))
    assert "ecs:StopTask" in lacking.granted(role(lacking, "Act"))
    assert "ecs:StopTask" not in template.granted(role(template, "Act"))
