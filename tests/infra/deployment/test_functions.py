"""Tests the Lambda functions of a blue/green service: their handlers, timeouts and IAM roles.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
A template's ``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's
allowed actions to their resources (see ``tests/infra/template.py``).

Functions are identified by their state or hook, such as ``CreateDeployment``. ``KEEP`` is the
periodic reconciler, and the watchdog cleans up after failed executions and hooks.
"""

import json
import re
from fnmatch import fnmatchcase

import pytest

from infra.permissions.actions import WITHOUT_RESOURCE
from quorumshift import bundle
from quorumshift.adapters.aws.call_limits import FUNCTION_LIMITS
from quorumshift.config import load
from quorumshift.config.settings import Settings, evidence_group
from quorumshift.domain.deployment.scaling_suspension import Suspension
from quorumshift.function_specs import (
    COMPARE_METRICS,
    FUNCTIONS,
    NOTIFY_SECONDS,
    PASS_TO_ECS,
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
from tests.handlers import HANDLERS, name_deployed_module
from tests.infra.deployment.resources import NAMES, get_function_role, index_functions_by_name
from tests.infra.template import Template, as_list, merge_stacks
from tests.sample import EVERY_SPEC
from tests.source_files import list_product_modules
from tests.synthesized import ETCD, ROOT, WITHOUT_TRANSFER, synthesized
from tests.workflows.interpreter import get_state_type


def test_template_contains_exactly_the_declared_functions(template: Template) -> None:
    assert set(index_functions_by_name(template)) == {NAMES.function(state) for state in FUNCTIONS}
    assert len(FUNCTIONS) == 36


def test_recover_has_at_least_the_memory_and_timeout_of_save_snapshot(template: Template) -> None:
    """``Recover`` restores the snapshots that ``SaveSnapshot`` saves."""
    saves, restores = (
        index_functions_by_name(template)[NAMES.function(one)] for one in ("SaveSnapshot", RECOVER)
    )
    assert restores["MemorySize"] >= saves["MemorySize"]
    assert restores["Timeout"] >= saves["Timeout"]


def test_declared_handlers_match_the_files_that_define_a_handler() -> None:
    files = {
        path
        for path, file in bundle.list_lambda_sources(ROOT, with_guard=True).items()
        if path.startswith("tasks/")
        if re.search(r"^(def handler\(|handler = )", file.read_text(encoding="utf-8"), re.M)
    }
    assert files == {
        name_deployed_module(module).replace(".", "/") + ".py"
        for module in (*HANDLERS, "tasks.check_update", "tasks.fill_secrets")
    }


@pytest.mark.parametrize("state", FUNCTIONS)
def test_function_has_its_handler_runtime_tracing_and_own_log_group(
    template: Template, state: str
) -> None:
    name = NAMES.function(state)
    function = index_functions_by_name(template)[name]
    folder = "tasks.hooks" if state in HOOKS else "tasks"
    assert function["Handler"] == f"{folder}.{to_snake_case(state)}.handler"
    assert function["Runtime"] == "python3.14"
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
        state: body
        for state, body in json.loads(text)["States"].items()
        if get_state_type(body) == "Task"
    }
    for state, body in tasks.items():
        function = NAMES.function(body["Resource"].strip("${}"))
        assert index_functions_by_name(template)[function]["Timeout"] < body["TimeoutSeconds"], (
            state
        )


ERROR_REPORTING_SECONDS = 10
"""The time that a function needs in addition to an AWS call that times out."""


def test_an_aws_call_times_out_before_its_function(template: Template) -> None:
    """The exception is a notification during a deployment, whose function gives up sooner."""
    times = {function["Timeout"] for function in index_functions_by_name(template).values()}
    shortest = min(times - {NOTIFY_SECONDS})
    assert FUNCTION_LIMITS.longest + ERROR_REPORTING_SECONDS <= shortest


def test_no_two_functions_share_a_role(template: Template) -> None:
    roles = {template.target(each["Role"]) for each in index_functions_by_name(template).values()}
    assert len(roles) == len(FUNCTIONS)


def test_all_functions_read_the_same_settings(template: Template) -> None:
    environments = {
        json.dumps(each["Environment"]["Variables"], sort_keys=True)
        for name, each in index_functions_by_name(template).items()
        if name not in map(NAMES.function, (WAKE, "Keep"))  # each has one extra variable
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
    assert settings.test_url.endswith(":9090")  # the test listener's port
    assert settings.hook_prefix + "before-install" in index_functions_by_name(template)


def test_every_log_group_has_a_retention(template: Template) -> None:
    for name, group in template.of("AWS::Logs::LogGroup").items():
        assert group.get("RetentionInDays"), name


def test_wildcard_resource_is_granted_only_with_a_condition_or_where_aws_requires(
    template: Template,
) -> None:
    seen = 0
    for name, statement in template.statements():
        for action in as_list(statement["Action"]):
            seen += 1
            assert "*" not in action, f"{name}: {action}"
            if "*" in map(template.text, as_list(statement["Resource"])):
                assert action in WITHOUT_RESOURCE or "Condition" in statement, f"{name}: {action}"
    assert seen > 200  # the loop really checked the statements


# Actions that AWS requires for other API calls. function_specs.py and grants.py give the reasons.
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
"""Actions in ``NOT_CALLED`` that are also called directly: the first by the CLI, and the second by
the periodic reconciler."""
ONLY_IN_CLI = {
    "elasticloadbalancing:DescribeLoadBalancers",
    "elasticloadbalancing:DescribeTargetGroups",
    "states:StopExecution",
}


EXCLUDED_ADAPTERS = {"doctor", "history", "keep_revision", "listener_guard"}
"""Adapters that only the CLI and the custom resources use."""


def test_granted_actions_match_the_aws_calls_in_the_adapters_source() -> None:
    specs = EVERY_SPEC
    granted = {action for spec in specs for action in spec.actions} | set(READ_SECRET)
    granted.update(set().union(*COMPARE_METRICS.values()) - set(Need))
    granted.add("ecs:DescribeServiceRevisions")  # from the ecs engine's ``extra_actions``
    assert {
        strip_grant_suffix(each) for each in granted - NOT_CALLED
    } == scan_adapters_for_actions() - CALLED_ELSEWHERE - ONLY_IN_CLI


def scan_adapters_for_actions() -> set[str]:
    """Return the IAM action of every AWS call in the source of the functions' adapters."""
    services = {"autoscaling": "application-autoscaling", "elbv2": "elasticloadbalancing"}
    services |= {"stepfunctions": "states"}
    services |= {
        name: name
        for name in (
            *("cloudwatch", "codebuild", "codedeploy", "ecr", "ecs", "logs"),
            *("dynamodb", "secretsmanager", "sns", "sqs"),
        )
    }
    # In these calls, a function's parameter is the client.
    unbound = r"(?=cloudwatch\.|logs\.(?:put|get)_|(?:ecs|elbv2)\.(?:describe_|list_tasks))"
    calls = re.compile(rf"\b(?:self\._|{unbound})({'|'.join(services)})\.([a-z_]+)\b(?!\.)")
    actions = set()
    packages = (f"quorumshift.{name}" for name in ("adapters", "engines", "servers"))
    for file in list_product_modules(*packages, "quorumshift_guard").values():
        if file.stem in EXCLUDED_ADAPTERS:
            continue
        for client, operation in calls.findall(file.read_text(encoding="utf-8")):
            name = "".join(word.title() for word in operation.split("_"))
            actions.add(f"{services[client]}:{name}")
    return actions


def test_no_managed_policy_is_attached(template: Template) -> None:
    # AWS's managed policies for CodeDeploy and Lambda allow their actions on *.
    for name, properties in template.of("AWS::IAM::Role").items():
        assert "ManagedPolicyArns" not in properties, name


def test_roles_may_be_passed_only_to_ecs_tasks(template: Template) -> None:
    seen = 0
    for name, statement in template.statements():
        if "iam:PassRole" in as_list(statement["Action"]):
            seen += 1
            assert statement["Condition"] == {
                "StringEquals": {"iam:PassedToService": "ecs-tasks.amazonaws.com"}
            }, name
    assert seen == 2  # RegisterTaskDefinition's role and CodeDeploy's role


def test_only_functions_that_end_a_deployment_may_stop_one(template: Template) -> None:
    may = {
        state
        for state in FUNCTIONS
        if "codedeploy:StopDeployment" in template.granted(get_function_role(template, state))
    }
    assert may == {"MakeRoom", "StopDeployment", "NotifyFailed", WATCHDOG, KEEP}


def test_auto_scaling_tag_permissions_are_limited_to_the_suspension_tag(
    template: Template,
) -> None:
    """A deployment records in this tag that it suspended auto scaling. ``team`` is a user's tag."""
    tagging = {"application-autoscaling:TagResource", "application-autoscaling:UntagResource"}
    assert tagging <= {*template.granted(get_function_role(template, "CreateDeployment"))}
    for name, statement in template.statements():
        if tagging & {*as_list(statement["Action"])}:
            (keys,) = statement["Condition"]["ForAllValues:StringLike"]["aws:TagKeys"]
            assert fnmatchcase(Suspension("d-ABC123DEF").format_tag_key(), keys), name
            assert not fnmatchcase("team", keys), name


def test_only_the_lock_and_replacement_tags_may_be_removed_from_ecs_resources(
    template: Template,
) -> None:
    ours = {"quorumshift:lock", "quorumshift:lock:1:renewed", "quorumshift:replace:1"}
    removals = [one for _, one in template.statements() if "ecs:UntagResource" in one["Action"]]
    assert removals
    for statement in removals:
        keys = statement["Condition"]["ForAllValues:StringLike"]["aws:TagKeys"]
        assert {key for key in (*ours, "team") for its in keys if fnmatchcase(key, its)} == ours


def test_roles_that_suspend_scaling_may_change_alarms_only_through_an_aws_service(
    template: Template,
) -> None:
    """RegisterScalableTarget fails unless its caller has these CloudWatch permissions."""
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
    assert get_function_role(template, "CreateDeployment") in scaling
    assert set(checked) == scaling
    for statement in checked.values():
        assert "cloudwatch:DescribeAlarms" in statement["Action"]
        assert statement["Condition"] == {"Bool": {"aws:ViaAWSService": "true"}}


def test_functions_may_start_only_handovers_but_the_periodic_reconciler_may_deploy(
    template: Template,
) -> None:
    """The periodic reconciler starts a deployment when nodes are due for replacement."""
    may = {
        state: resources
        for state in FUNCTIONS
        if (
            resources := template.granted(get_function_role(template, state)).get(
                "states:StartExecution"
            )
        )
    }
    handover = ["arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"]
    starts = ("MakeRoom", "AfterAllowTraffic", "PollRollback", *EVENT_HANDLERS, RECOVER)
    deploy = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
    assert {state: sorted(arns) for state, arns in may.items()} == {
        **dict.fromkeys(starts, handover),
        KEEP: [deploy, *handover],
    }


def test_only_handover_executions_may_be_redriven(template: Template) -> None:
    may = {
        state: resources
        for state in FUNCTIONS
        if (
            resources := template.granted(get_function_role(template, state)).get(
                "states:RedriveExecution"
            )
        )
    }
    executions = ["arn:aws:states:us-east-1:123456789012:execution:sample-handover:*"]
    assert may == dict.fromkeys(("MakeRoom", "PollRollback", WATCHDOG, KEEP), executions)


def test_only_functions_that_reach_nodes_are_in_the_vpc(template: Template) -> None:
    inside = {
        state
        for state in FUNCTIONS
        if "VpcConfig" in index_functions_by_name(template)[NAMES.function(state)]
    }
    assert inside == {spec.name for spec in SPECS if spec.reaches_nodes}
    assert inside >= {"VerifyRaft", "Observe", "Act", "BeforeInstall", "AfterAllowTestTraffic"}
    assert not inside & {"ValidateRequest", "CreateDeployment", "NotifySucceeded", "Plan"}
    may_join = {
        state
        for state in FUNCTIONS
        if "ec2:CreateNetworkInterface" in template.granted(get_function_role(template, state))
    }
    assert may_join == inside


def test_timeout_includes_the_settle_deadline_if_a_function_waits_for_the_cluster(
    template: Template,
) -> None:
    policy = load(ETCD).raft.policy
    waits = policy.settle_deadline_seconds + 2 * policy.stabilisation_seconds
    for spec in SPECS:
        timeout = index_functions_by_name(template)[NAMES.function(spec.name)]["Timeout"]
        assert timeout == spec.timeout_seconds + (waits if spec.settles else 0)


def test_hook_invokes_the_watchdog_after_three_failures_and_wake_after_a_success(
    template: Template,
) -> None:
    """Both are Lambda destinations. ``Wake`` ends the execution's wait for its next poll."""
    configurations = template.of("AWS::Lambda::EventInvokeConfig").values()
    logical_ids = template.of("AWS::Lambda::Function")
    watched = set()
    for each in configurations:
        name = logical_ids[template.target(each["FunctionName"])]["FunctionName"]
        if name in {NAMES.function(state) for state in (*EVENT_HANDLERS, WAKE)}:
            continue
        watched.add(name)
        assert each["MaximumRetryAttempts"] == 2
        # Three attempts and Lambda's three minutes of retry delays must leave the watchdog time to
        # respond within CodeDeploy's one-hour limit.
        assert 3 * logical_ids[template.target(each["FunctionName"])]["Timeout"] + 180 < 3000
        assert each["MaximumEventAgeInSeconds"] == 3600
        destination = each["DestinationConfig"]["OnFailure"]["Destination"]
        assert logical_ids[template.target(destination)]["FunctionName"] == "sample-watchdog"
        destination = each["DestinationConfig"]["OnSuccess"]["Destination"]
        assert logical_ids[template.target(destination)]["FunctionName"] == "sample-wake"
    assert watched == {NAMES.function(hook) for hook in HOOKS}
    for hook in HOOKS:
        granted = template.granted(get_function_role(template, hook))
        assert granted["lambda:InvokeFunction"] == [
            "arn:aws:lambda:us-east-1:123456789012:function:sample-wake",
            "arn:aws:lambda:us-east-1:123456789012:function:sample-watchdog",
        ]


def test_hooks_may_write_the_evidence_log_and_poll_deployment_may_read_it(
    template: Template,
) -> None:
    groups = template.of("AWS::Logs::LogGroup").values()
    assert evidence_group("sample") in {group["LogGroupName"] for group in groups}
    streams = f"arn:aws:logs:us-east-1:123456789012:log-group:{evidence_group('sample')}:*"
    for hook in HOOKS:
        assert streams in template.granted(get_function_role(template, hook))["logs:PutLogEvents"]
    assert template.granted(get_function_role(template, "PollDeployment"))["logs:GetLogEvents"] == [
        streams
    ]


def test_codedeploy_may_invoke_only_the_hook_functions(template: Template) -> None:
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
def test_handover_may_stop_tasks_only_if_the_server_cannot_transfer_leadership(
    template: Template,
) -> None:
    """``Act`` is the function that performs a handover's steps."""
    lacking = Template(merge_stacks(synthesized(ETCD, WITHOUT_TRANSFER)))
    assert "ecs:StopTask" in lacking.granted(get_function_role(lacking, "Act"))
    assert "ecs:StopTask" not in template.granted(get_function_role(template, "Act"))
