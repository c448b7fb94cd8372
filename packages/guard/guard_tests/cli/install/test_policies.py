"""Tests the IAM policies that ``quorumshift policy`` prints.

The sample guard is named ``keeper``, and protects ``zk-1`` to ``zk-3`` in the ECS cluster
``shared``. ``tests/rehearsal/accounts/test_restricted_account.py`` runs commands under these
policies.

The nodes' own security group is ``sg-0123456789abcdef0``, and the guard's stack is
``keeper-deployment``. ``run_in_account`` returns the exit code, stdout and stderr.
"""

import fnmatch
import json
import tomllib
from dataclasses import replace

import pytest
import tomli_w
from policy_sentry.shared.iam_data import get_service_prefix_data

from guard_tests.cli.guarded_account import GuardedAccount
from guard_tests.infra.synthesis import synthesize_guard_stack
from infra.permissions.callers import ROLLING
from quorumshift.config import load, override
from quorumshift.install.kms_key import grant_keys_to_creator
from quorumshift.install.lookups import DiscoveredResources
from quorumshift.install.permissions import list_denied_actions
from quorumshift.install.policies import Policies
from quorumshift.install.policy_splitting import split_policy
from quorumshift.install.service_stacks import list_properties
from quorumshift_guard.model import unlocking
from tests import synthesized
from tests.adapters.aws.api import Api, make_client_error
from tests.cli.accounts import ACCOUNT
from tests.cli.running import run_in_account
from tests.install.policy_checks import PREFIX, allows, build_resource_arn, list_required_actions

pytestmark = pytest.mark.extended
CONFIGURATION_OVERRIDES = [
    {},
    synthesized.SINGLE_SERVICE_GUARD,
    synthesized.NINE_SERVICE_GUARD,
    synthesized.IN_A_COMPANY,
]
SOMEONE_ELSE = "arn:aws:iam::123456789012:user/second"
ROLE = {"adopt.task_role": "arn:aws:iam::123456789012:role/task"}
CREATE_PERMISSIONS = {
    "FunctionName": ("lambda:CreateFunction", "function:{}"),
    "LogGroupName": ("logs:CreateLogGroup", "log-group:{}:*"),
    "StateMachineName": ("states:CreateStateMachine", "stateMachine:{}"),
    "QueueName": ("sqs:CreateQueue", "{}"),
    "TopicName": ("sns:CreateTopic", "{}"),
    "TableName": ("dynamodb:CreateTable", "table/{}"),
    "AlarmName": ("cloudwatch:PutMetricAlarm", "alarm:{}"),
    "DashboardName": ("cloudwatch:PutDashboard", "dashboard/{}"),
    "RoleName": ("iam:CreateRole", "role/{}"),
    "Project": ("codebuild:CreateProject", "project/{}"),
    "Rule": ("events:PutRule", "rule/{}"),
    "Schedule": ("scheduler:CreateSchedule", "schedule/default/{}"),
}
"""The IAM action and ARN pattern that create a resource, by its name property, or by its type if
that property is just ``Name``."""


KINDS = ["install", "on-call", "cloudformation"]
# The guard's KMS key, the task definition families, and the nodes' log streams.
LOOKED_UP = DiscoveredResources(("ours",), ("zk-1", "zk-2"), ("/ecs/shared:log-stream:zk/app/*",))
STACK_TAG = "ec2:ResourceTag/aws:cloudformation:stack-name"
SERVICE_TAG = "aws:ResourceTag/aws:ecs:serviceName"


def build_policies(keys, looked_up=LOOKED_UP):
    return Policies(load(synthesized.ROLLING, keys), PREFIX, looked_up)


def list_grants(*documents):
    """Flatten the policies into one statement per resource."""
    statements = (statement for policy in documents for statement in policy["Statement"])
    return [
        statement | {"Resource": arn} for statement in statements for arn in statement["Resource"]
    ]


@pytest.mark.parametrize("keys", CONFIGURATION_OVERRIDES)
@pytest.mark.parametrize("kind", KINDS)
def test_every_action_exists_and_each_policy_part_fits_the_iam_size_limit(kind, keys):
    policy = build_policies(keys).build_document(kind)
    parts = split_policy(policy)
    assert max(len(json.dumps(one, separators=(",", ":"))) for one in parts) <= 6144
    assert list_grants(*parts) == list_grants(policy)
    for action in {one for statement in policy["Statement"] for one in statement["Action"]}:
        service, _, name = action.partition(":")
        assert fnmatch.filter(get_service_prefix_data(service)["privileges"], name), action


def test_on_call_policy_covers_the_operating_commands_but_cannot_change_the_guard():
    more = {"raft.snapshot_days": 1, "build.repository": "https://github.com/owner/name"}
    policy = build_policies(synthesized.SINGLE_SERVICE_GUARD | ROLE | more).build_document(
        "on-call"
    )
    verbs = ("watch", "report", "status", "list", "deploy", "stop", "approve", "replace", "unlock")
    assert [
        action
        for action in {*list_required_actions(*verbs), *ROLLING.list_actions()}
        if not allows(policy, action)
    ] == []
    assert not any(
        allows(policy, action) for action in ("cloudformation:DeleteStack", "iam:CreateRole")
    )


@pytest.mark.parametrize("keys", [{}, {"environment.cloudformation_role": synthesized.HOOK_ROLE}])
def test_install_policy_allows_every_action_that_its_commands_need(keys):
    policy = build_policies(synthesized.NINE_SERVICE_GUARD | keys).build_document("install")
    assert [
        action
        for action in list_required_actions("init", "install", "status", "unlock")
        if not allows(policy, action)
    ] == []


@pytest.mark.parametrize("keys", CONFIGURATION_OVERRIDES)
def test_cloudformation_policy_can_create_only_the_stacks_own_resources(keys):
    policy = build_policies(keys).build_document("cloudformation")
    for one in synthesize_guard_stack(keys).template["Resources"].values():
        _, service, kind = one["Type"].split("::")
        prefix = {"StepFunctions": "states", "CloudFormation": "lambda"}.get(
            service, service.lower()
        )
        assert any(a.startswith(f"{prefix}:") for s in policy["Statement"] for a in s["Action"]), (
            kind
        )
        for key, name in one.get("Properties", {}).items():
            if isinstance(name, dict) and key in ("DashboardName", "RoleName"):
                name = name["Fn::Join"][1][0] + "us-east-1"
            if (known := CREATE_PERMISSIONS.get(kind if key == "Name" else key)) and isinstance(
                name, str
            ):
                action, form = known
                assert allows(policy, action, form.format(name)), name
                assert not allows(policy, action, form.format(f"{name}-theirs"))


@pytest.mark.parametrize(
    ("action", "resource", "context"),
    [
        *(
            (f"kms:{verb}", "key/theirs", {"aws:ResourceTag/service": "keeper"})
            for verb in ("Decrypt", "PutKeyPolicy", "ScheduleKeyDeletion")
        ),
        ("kms:Decrypt", "key/upload", {"kms:EncryptionContext:aws:s3:arn": "arn:aws:s3:::data"}),
        ("ec2:DeleteSecurityGroup", "security-group/sg-0123456789abcdef0", {}),
        ("ec2:RevokeSecurityGroupEgress", "security-group/sg-1", {STACK_TAG: "keeper-service"}),
        ("ec2:AuthorizeSecurityGroupIngress", "security-group/sg-1", {}),
        ("ec2:CreateTags", "instance/i-1", {}),
        ("ec2:DescribeInstanceAttribute", "instance/i-1", {}),
        ("iam:DeleteRole", "role/keeper-task", {}),
        ("iam:DeleteRole", "role/keeper-deployment-role", {}),
        ("cloudformation:DeleteStack", "stack/keeper-service/1", {}),
        ("cloudformation:DeleteStack", "stack/keeper-staging-deployment/1", {}),
        ("lambda:GetFunction", "function:keeper-backup", {}),
        ("logs:GetLogEvents", "log-group:/ecs/shared:log-stream:billing/app/1", {}),
        ("logs:DeleteLogGroup", "log-group:/aws/ecs/keeper:*", {}),
        ("dynamodb:PutItem", "table/quorumshift-keeper-staging-guard", {}),
        ("s3:DeleteBucket", "keeper-deployment-artifacts", {}),
        ("ecr:BatchGetImage", "repository/billing", {}),
        ("ecs:StopTask", "task/shared/1", {SERVICE_TAG: "billing"}),
        ("ecs:UpdateTaskProtection", "task/shared/1", {SERVICE_TAG: "billing"}),
        ("ecs:TagResource", "service/shared/billing", {"aws:TagKeys": "quorumshift:unlocked"}),
        ("ecs:UntagResource", "service/shared/zk-1", {"aws:TagKeys": "team"}),
        ("ecs:StopServiceDeployment", "service-deployment/shared/billing/1", {}),
        ("ecs:RegisterTaskDefinition", "task-definition/billing:*", {}),
        ("application-autoscaling:DeregisterScalableTarget", "scalable-target/1", {}),
    ],
)
def test_no_policy_grants_access_to_resources_unrelated_to_the_guard(action, resource, context):
    keys = {
        "raft.snapshot_days": 1,
        "environment.upload_key": build_resource_arn("kms", "key/upload"),
    }
    for guard in (build_policies(keys), build_policies(keys | {"cluster.services": []})):
        assert [
            kind for kind in KINDS if allows(guard.build_document(kind), action, resource, context)
        ] == []


@pytest.mark.parametrize(
    ("kind", "action", "resource", "context"),
    [
        ("install", "kms:ScheduleKeyDeletion", "key/ours", {}),
        (
            "install",
            "ec2:DeleteSecurityGroup",
            "security-group/1",
            {STACK_TAG: "keeper-deployment"},
        ),
        ("install", "ec2:RevokeSecurityGroupIngress", "security-group/sg-0123456789abcdef0", {}),
        ("install", "iam:PassRole", "role/keeper-deployment-KeeperRoleEFECB23C-1a2B3c4D5e6F", {}),
        ("install", "s3:CreateBucket", "keeper-deployment-snapshotbucketef976a51-1a2b3c4d5e6f", {}),
        ("install", "lambda:PutFunctionEventInvokeConfig", "function:keeper-keep:$LATEST", {}),
        # Other guards are discovered through their Observe functions.
        ("install", "lambda:GetFunction", "function:another-guard-observe", {}),
        ("on-call", "logs:GetLogEvents", "log-group:/ecs/shared:log-stream:zk/app/1", {}),
        ("on-call", "logs:DescribeLogStreams", "log-group:/ecs/shared:log-stream:", {}),
        ("on-call", "logs:GetLogEvents", "log-group:/quorumshift/keeper/evidence:log-stream:a", {}),
        ("on-call", "ecs:UpdateTaskProtection", "task/shared/1", {}),
        ("on-call", "ecs:StopTask", "task/shared/1", {SERVICE_TAG: "zk-2"}),
        ("on-call", "ecs:TagResource", "service/shared/zk-3", {"aws:TagKeys": unlocking.TAG}),
        ("on-call", "ecs:StopServiceDeployment", "service-deployment/shared/zk-2/1", {}),
        ("on-call", "ecs:RegisterTaskDefinition", "task-definition/zk-2:*", {}),
        ("on-call", "states:StopExecution", "execution:keeper-deploy:1", {}),
    ],
)
def test_policies_grant_access_to_the_guards_own_resources(kind, action, resource, context):
    assert allows(
        build_policies({"raft.snapshot_days": 1}).build_document(kind), action, resource, context
    )


@pytest.mark.parametrize(
    ("creator", "principal"),
    [
        ("iam::123456789012:user/ada", "user/ada"),
        ("sts::123456789012:assumed-role/admin/ada", "role/admin"),
        ("sts::123456789012:assumed-role/admin/ada", "role/aws-reserved/sso/admin"),
    ],
)
def test_new_kms_key_policy_lets_its_creator_manage_it_and_survives_updates(creator, principal):
    stack = synthesize_guard_stack({})
    created = grant_keys_to_creator(stack, {}, f"arn:aws:{creator}")
    (kept,) = list_creator_statements(json.loads(created.objects[created.key]))

    def may(who, verb):
        context = {
            "aws:PrincipalArn": build_resource_arn("iam", who),
            "kms:CallerAccount": "123456789012",
        }
        return allows({"Statement": [kept]}, f"kms:{verb}", "key/new", context)

    for verb in ("PutKeyPolicy", "EnableKeyRotation", "ScheduleKeyDeletion"):
        assert (may(principal, verb), may("role/not-admin", verb)) == (True, False)
    assert grant_keys_to_creator(stack, created.template, SOMEONE_ELSE) == created
    assert grant_keys_to_creator(stack, stack.template, SOMEONE_ELSE) == stack


def test_a_key_that_an_update_adds_is_granted_to_whoever_runs_that_update():
    first = "arn:aws:iam::123456789012:user/first"
    installed = grant_keys_to_creator(synthesize_guard_stack({}), {}, first).template
    with_snapshots = synthesize_guard_stack({})
    key = {"Type": "AWS::KMS::Key", "Properties": {"KeyPolicy": {"Statement": []}}}
    resources = with_snapshots.template["Resources"] | {"SnapshotKey": key}
    with_snapshots = replace(with_snapshots, template={"Resources": resources})
    updated = grant_keys_to_creator(with_snapshots, installed, SOMEONE_ELSE).template
    assert sorted(
        statement["Condition"]["ArnLike"]["aws:PrincipalArn"]
        for statement in list_creator_statements(updated)
    ) == [[first], [SOMEONE_ELSE]]


def list_creator_statements(template):
    return [
        statement
        for key in list_properties(template, "AWS::KMS::Key")
        for statement in key["KeyPolicy"]["Statement"]
        if statement.get("Sid") == "Creator"
    ]


def test_policy_command_looks_up_the_tasks_log_streams_and_families(tmp_path):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    options = {"awslogs-group": "/ecs/db", "awslogs-stream-prefix": "two"}
    container = account.app_of("db-2")
    container["logConfiguration"] = {"logDriver": "awslogs", "options": options}
    account.draft(file)
    code, printed, said = run_in_account(account, file, "policy", "on-call")
    policy = json.loads(printed.replace(ACCOUNT, "123456789012"))
    stream = f"log-group:/ecs/db:log-stream:two/{container['name']}/1"
    assert (code, said) == (0, "")
    assert allows(policy, "logs:GetLogEvents", stream)
    assert allows(policy, "ecs:RegisterTaskDefinition", "task-definition/db-3:*")
    account.gone.add("main")  # the services no longer exist
    assert (
        "Could not look up the log groups" in run_in_account(account, file, "policy", "on-call")[2]
    )


@pytest.mark.parametrize("kind", KINDS)
def test_policy_command_says_if_the_policy_cannot_create_the_configured_service(tmp_path, kind):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    assert "administrator" not in run_in_account(account, file, "policy", kind)[2]
    tables = tomllib.loads(synthesized.SMALLEST.read_text())
    override(tables, synthesized.CREATED_ROLLING)
    file.write_text(tomli_w.dumps(tables))
    code, _, stderr = run_in_account(account, file, "policy", kind)
    assert (code, "administrator" in stderr) == (0, kind != "on-call")


def test_policy_command_explains_how_to_attach_a_large_policy_in_parts(tmp_path):
    account, file = GuardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    code, whole, said = run_in_account(account, file, "policy", "install")
    assert code == 0
    assert "--part 1 to --part 2" in said
    assert "an inline policy" in said
    assert "Could not look up the installed guard's KMS key" in said
    each = [
        run_in_account(account, file, "policy", "install", "--part", number) for number in "0123"
    ]
    assert [code for code, *_ in each] == [2, 0, 0, 2]  # parts 0 and 3 don't exist
    assert list_grants(*(json.loads(part) for _, part, _ in each[1:3])) == list_grants(
        json.loads(whole)
    )


@pytest.mark.parametrize(
    ("result", "is_denied"),
    [
        ({}, True),
        ({"EvalDecision": "allowed"}, False),
        ({"MissingContextValues": ["aws:RequestTag/team"]}, False),
        ({"OrganizationsDecisionDetail": {"AllowedByOrganizations": False}}, False),
        (None, False),  # the simulation itself is denied
    ],
)
def test_only_a_conclusive_iam_simulation_result_counts_as_denied(result, is_denied):
    results = [{"EvalActionName": "any", "EvalDecision": "implicitDeny", **(result or {})}]
    answer = make_client_error("AccessDenied") if result is None else {"EvaluationResults": results}
    iam = Api("iam", simulate_principal_policy=answer)
    denied = list_denied_actions(iam, "arn:aws:iam::123456789012:user/ada", build_policies({}))
    assert ("scheduler:CreateSchedule" in denied) is is_denied
