"""Helpers for a simulated account whose user has only the policy that ``policy selftest``
prints."""

import contextlib
import json
import re
from pathlib import Path

from awsstage.core.world import ACCOUNT

TESTER = "tester"
"""The name of the role that runs the self-test, which is also its access key ID."""
_SIMULATOR_BUCKET = "cloudformation-custom-resource-response"
"""The bucket in which the simulated CloudFormation receives the responses of custom resources."""
_LIST_OPERATIONS = (
    ("iam", "list_roles", "Roles[].RoleName"),
    ("lambda", "list_functions", "Functions[].FunctionName"),
    ("logs", "describe_log_groups", "logGroups[].logGroupName"),
    ("ec2", "describe_security_groups", "SecurityGroups[].GroupName"),
    ("ecs", "list_task_definitions", "taskDefinitionArns"),
    ("elbv2", "describe_load_balancers", "LoadBalancers[].LoadBalancerName"),
    ("elbv2", "describe_target_groups", "TargetGroups[].TargetGroupName"),
    ("codedeploy", "list_applications", "applications"),
    ("scheduler", "list_schedules", "Schedules[].Name"),
    ("events", "list_rules", "Rules[].Name"),
    ("sqs", "list_queues", "QueueUrls"),
    ("sns", "list_topics", "Topics[].TopicArn"),
    ("sns", "list_subscriptions", "Subscriptions[].SubscriptionArn"),
    ("s3", "list_buckets", "Buckets[].Name"),
    ("dynamodb", "list_tables", "TableNames"),
    ("stepfunctions", "list_state_machines", "stateMachines[].name"),
    ("cloudwatch", "describe_alarms", "MetricAlarms[].AlarmName"),
    ("cloudwatch", "list_dashboards", "DashboardEntries[].DashboardName"),
    ("cloudformation", "describe_stacks", "Stacks[?StackStatus!='DELETE_COMPLETE'].StackName"),
)


def grant_policy(world, policy, name="selftest"):
    """Attach a policy to the tester's role. The simulated account enforces it."""
    iam = world.client("iam")
    with contextlib.suppress(iam.exceptions.EntityAlreadyExistsException):
        iam.create_role(RoleName=TESTER, AssumeRolePolicyDocument="{}")
    iam.put_role_policy(RoleName=TESTER, PolicyName=name, PolicyDocument=policy)
    world.task_roles[TESTER] = f"arn:aws:iam::{ACCOUNT}:role/{TESTER}", "ada@example.com"


def list_account_resources(world):
    """Return a (kind, name) pair for every resource of the kinds that a self-test creates."""
    resources = {
        (operation, name)
        for service, operation, names in _LIST_OPERATIONS
        for name in world.client(service).get_paginator(operation).paginate().search(names)
        if name not in (None, _SIMULATOR_BUCKET)
    }
    ecs, kms = world.client("ecs"), world.client("kms")
    for arn in ecs.list_clusters()["clusterArns"]:
        if ecs.describe_clusters(clusters=[arn])["clusters"][0]["status"] != "INACTIVE":
            resources.add(("cluster", arn))
        resources |= {("task", task) for task in ecs.list_tasks(cluster=arn)["taskArns"]}
    inactive = ecs.list_task_definitions(status="INACTIVE")["taskDefinitionArns"]
    keys = (kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"] for key in kms.list_keys()["Keys"])
    resources |= {("key", key["Arn"]) for key in keys if key["KeyState"] != "PendingDeletion"}
    return resources | {("revision", arn) for arn in inactive}


def deny_action(world, action):
    """Deny the tester an IAM action, replacing any earlier denial. Pass ``none:None`` to deny
    nothing."""
    statement = {"Effect": "Deny", "Action": action, "Resource": "*"}
    grant_policy(world, json.dumps({"Version": "2012-10-17", "Statement": [statement]}), "denied")


def read_selftest_report():
    """Return the Markdown report that the self-test wrote to the current folder."""
    (file,) = Path().glob("*.md")
    return file.read_text()


def find_suggested_command(printed):
    """Return the arguments of the last quorumshift command that the output quotes."""
    return re.findall(r"`quorumshift ([^`]+)`", printed)[-1]
