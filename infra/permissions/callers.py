"""The IAM actions that the caller of each command needs, for docs/reference/permissions.md."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CallerPermissions:
    """The IAM permissions that the caller of a command needs."""

    actions: str = ""
    """IAM actions, separated by spaces. One without a prefix inherits the previous prefix."""
    includes: tuple[str, ...] = ()
    """Other commands whose actions this command needs too."""
    note: str = ""
    """The resources or conditions that the actions apply to."""

    def list_actions(self) -> list[str]:
        """Return the actions, each with its service prefix, such as ``ecs:ListTasks``."""
        actions = []
        service = ""
        for word in self.actions.split():
            prefix, _, action = word.rpartition(":")
            service = prefix or service
            actions.append(f"{service}:{action}")
        return actions


COMMANDS: Mapping[tuple[str, ...], CallerPermissions] = {
    ("watch", "history"): CallerPermissions(
        "states:ListExecutions DescribeExecution GetExecutionHistory",
        note="Grant these on the `<name>-deploy` state machine and its executions. To list "
        "restores or `--actions`, `history` needs the same permissions as `status`.",
    ),
    ("report",): CallerPermissions(
        "ecs:DescribeTaskDefinition logs:GetLogEvents",
        ("watch",),
        "Grant the `watch` permissions on the `<name>-handover` state machine too, and grant "
        "`logs:GetLogEvents` on your tasks' log group.",
    ),
    ("logs",): CallerPermissions(
        "ecs:DescribeServices DescribeTaskDefinition ListTasks DescribeTasks logs:GetLogEvents "
        "DescribeLogStreams",
        ("watch",),
        "Grant `logs:GetLogEvents` on your tasks' log streams, and `DescribeLogStreams` on their "
        "log group. Without `DescribeLogStreams`, `logs` misses the tasks that ECS has forgotten. "
        "To select a blue/green node by a name such as `b1`, add the permissions for `status`.",
    ),
    ("verify",): CallerPermissions(
        "lambda:InvokeFunction", note="Grant this on the `<name>-observe` function."
    ),
    ("status", "plan"): CallerPermissions(
        "codedeploy:ListDeployments BatchGetDeployments GetDeployment GetDeploymentTarget "
        "GetDeploymentGroup ecs:DescribeServices DescribeTaskDefinition ListTasks DescribeTasks "
        "elasticloadbalancing:DescribeListeners DescribeRules DescribeTargetHealth "
        "logs:GetLogEvents ecr:DescribeImages sns:ListSubscriptionsByTopic dynamodb:GetItem "
        "cloudwatch:DescribeAlarms",
        ("watch", "verify"),
        "If the service saves snapshots, `status` and `recover` also list them, provided you grant "
        "`lambda:GetFunction` on `<name>-save-snapshot` and `s3:ListBucket` on their bucket.",
    ),
    ("list",): CallerPermissions(
        "cloudformation:DescribeStacks ListStacks lambda:GetFunction InvokeFunction "
        "ecs:ListClusters ListServices DescribeServices DescribeTaskDefinition ListTasks "
        "DescribeTasks dynamodb:GetItem logs:GetLogEvents",
        note="The only functions that `list` invokes are the `<name>-observe` functions. To show a "
        "pipeline's last result, it also needs the permissions for `watch`. A missing permission "
        "for a pipeline is reported, but doesn't change the exit code.",
    ),
    ("wait",): CallerPermissions("ecs:DescribeServices logs:GetLogEvents", ("watch",)),
    ("deploy", "rollback", "resume"): CallerPermissions(
        "states:StartExecution codedeploy:GetDeploymentConfig "
        "ecs:ListTaskDefinitions ecr:DescribeRepositories BatchGetImage "
        "cloudformation:GetTemplate",
        ("status",),
        "`GetTemplate`, on the `<name>-deployment` stack, is optional. Every command uses it for "
        "`--name` and to check the file's environment, and reads the stacks' version from it "
        "instead of invoking a function. These commands and `doctor` also "
        "compare your whole configuration file with the stacks. "
        "To deploy a task definition from a file, add `ecs:RegisterTaskDefinition`, "
        "`ecs:TagResource`, and `iam:PassRole` on the task's roles. `resume --accept-cluster` "
        "also needs the same log permissions as `stop`. `--dry-run` skips a check, with a warning, "
        "if you lack `states:ListExecutions` on `<name>-handover`, or `codebuild:BatchGetProjects` "
        "with `--source`.",
    ),
    ("stop",): CallerPermissions(
        "states:StopExecution codedeploy:ListDeployments BatchGetDeployments GetDeployment "
        "GetDeploymentTarget StopDeployment logs:CreateLogStream PutLogEvents",
        ("watch", "verify"),
        "Grant the log permissions on the evidence log group. Without them, `stop` still "
        "works, but can't record who ran it.",
    ),
    ("approve", "reject"): CallerPermissions(
        "codedeploy:ListDeployments BatchGetDeployments GetDeployment GetDeploymentTarget "
        "PutLifecycleEventHookExecutionStatus logs:GetLogEvents CreateLogStream PutLogEvents "
        "states:StartExecution DescribeExecution",
        note="Grant the log permissions on the evidence log group, and the Step Functions "
        "permissions on `<name>-handover`.",
    ),
    ("replace",): CallerPermissions(
        "ecs:DescribeServices UpdateService TagResource UntagResource StopTask "
        "application-autoscaling:DescribeScalableTargets ListTagsForResource "
        "RegisterScalableTarget TagResource UntagResource "
        "cloudwatch:DescribeAlarms PutMetricAlarm DeleteAlarms",
        ("verify",),
    ),
    ("unlock", "pause"): CallerPermissions(
        "ecs:DescribeServices DescribeTaskDefinition ListTasks DescribeTasks GetTaskProtection "
        "UpdateTaskProtection TagResource UntagResource dynamodb:GetItem PutItem "
        "logs:CreateLogStream PutLogEvents lambda:InvokeFunction",
        note="These commands apply only to the guard. `resume` needs the same permissions to undo "
        "`unlock` or `pause`. Grant them on the guarded services and their tasks, the guard's "
        "DynamoDB table, the evidence log group and the `<name>-reconcile` function. In an "
        "emergency, `unlock` works with just the ECS permissions.",
    ),
    ("snapshot",): CallerPermissions(
        "lambda:GetFunction InvokeFunction s3:ListBucket",
        ("verify",),
        "Grant these on the `<name>-save-snapshot` function and the snapshot bucket. Only `--save` "
        "invokes that function.",
    ),
    ("recover",): CallerPermissions(
        "lambda:InvokeFunction",
        note="Grant this on the `<name>-recover` and `<name>-save-snapshot` functions. Limit it "
        "to a few people, because a recovery can replace the cluster's data.",
    ),
    ("user",): CallerPermissions(
        "secretsmanager:GetSecretValue CreateSecret PutSecretValue",
        note="Grant these on the `<name>/etcd-*` secrets. Limit them to administrators, because "
        "they include the key of the cluster's certificate authority.",
    ),
    ("init",): CallerPermissions(
        "ecs:DescribeServices DescribeTaskDefinition ListServices ListTasks DescribeTasks "
        "DescribeContainerInstances ec2:DescribeSubnets DescribeInstances DescribeRouteTables "
        "DescribeNatGateways "
        "elasticloadbalancing:DescribeTargetGroups DescribeLoadBalancers DescribeListeners "
        "DescribeRules codedeploy:ListApplications ListDeploymentGroups GetDeploymentGroup "
        "GetDeploymentConfig GetApplicationRevision cloudformation:DescribeStacks GetTemplate",
        note="`init` needs these only for `--from-service` or an existing VPC.",
    ),
    # Each query of the doctor declares its own actions (`quorumshift.doctor.queries`).
    ("doctor",): CallerPermissions(
        includes=("status",),
        note="If a permission is missing, `doctor` skips the affected check and reports the "
        "action that was denied. To let it try etcd's client secret, also grant "
        "`secretsmanager:GetSecretValue` on that secret.",
    ),
    ("install", "uninstall"): CallerPermissions(
        "cloudformation:DescribeStacks ListStacks DescribeStackEvents ListStackResources "
        "CreateStack CreateChangeSet DescribeChangeSet ExecuteChangeSet DeleteChangeSet "
        "DeleteStack UpdateTerminationProtection GetTemplate s3:CreateBucket PutBucketTagging "
        "ListBucket PutObject GetObject DeleteObject DeleteBucket logs:DescribeLogGroups "
        "cloudwatch:GetDashboard ec2:DescribeNetworkInterfaces ecr:CreateRepository TagResource "
        "iam:CreateOpenIDConnectProvider",
        ("doctor", "unlock"),
        "The Lambda packages are uploaded to the `<name>-guard-<account>-<region>` bucket. "
        "CloudFormation creates the resources with your credentials, unless you set "
        "`environment.cloudformation_role` or the stack remembers the role from a `cdk deploy`. "
        "`install` uses the permissions for `doctor` to look for deleted resources too. "
        "For a guard, `quorumshift policy install` prints the whole policy.\n\nFor blue/green, use "
        "administrator credentials, because the stacks create IAM roles and networks. With a "
        "CloudFormation role, you also need the permissions for `deploy`, `iam:PassRole` for that "
        "role, `iam:CreateServiceLinkedRole`, `lambda:InvokeFunction`, `PutFunctionConcurrency` "
        "and `DeleteFunctionConcurrency`, `cloudwatch:DisableAlarmActions` and "
        "`EnableAlarmActions`, `states:StopExecution`, `logs:DeleteLogGroup`, "
        "`logs:GetLogEvents`, `secretsmanager:DeleteSecret`, `codebuild:StartBuild`, "
        "`BatchGetBuilds`, `ListBuildsForProject` and `StopBuild`, `ecr:PutImage` and "
        "`BatchDeleteImage`, "
        "`elasticloadbalancing:DescribeLoadBalancerAttributes` and `ModifyLoadBalancerAttributes`, "
        "and permission to update an adopted service and its auto scaling. We haven't tested a "
        "restricted policy for blue/green.",
    ),
    ("policy",): CallerPermissions(
        "cloudformation:GetTemplate ListStackResources ecs:DescribeServices DescribeTaskDefinition",
        note="`GetTemplate` is needed only for `--name`. Without the other permissions, the "
        "command still prints a policy, and warns you about the resources that it "
        "couldn't look up.",
    ),
    ("selftest",): CallerPermissions(
        "ecs:CreateCluster DeleteCluster ListClusters DescribeClusters CreateService UpdateService "
        "DeleteService DescribeServices ListServiceDeployments StopServiceDeployment ListTasks "
        "DescribeServiceDeployments "
        "DescribeTasks StopTask GetTaskProtection UpdateTaskProtection RegisterTaskDefinition "
        "DescribeTaskDefinition ListTaskDefinitions DeregisterTaskDefinition DeleteTaskDefinitions "
        "TagResource ec2:DescribeSubnets DescribeRouteTables DescribeSecurityGroups "
        "AuthorizeSecurityGroupIngress "
        "CreateSecurityGroup CreateTags DeleteSecurityGroup iam:CreateRole PutRolePolicy PassRole "
        "ListRolePolicies DeleteRolePolicy DeleteRole CreateServiceLinkedRole "
        "scheduler:CreateSchedule DeleteSchedule sqs:CreateQueue GetQueueUrl ReceiveMessage "
        "DeleteMessage DeleteQueue sns:Subscribe logs:DeleteLogGroup FilterLogEvents GetLogEvents "
        "states:ListExecutions GetExecutionHistory",
        ("init", "install"),
        "The self-test changes only resources named `qs-selftest-*`. The default test installs a "
        "guard, so its policy includes the permissions for `init` and `install`. You don't need "
        "those with `--quick`. With `--engine codedeploy` or `--engine ecs`, you need the "
        "permissions for `probe` instead. `quorumshift policy selftest` prints the whole policy.",
    ),
    ("probe",): CallerPermissions(
        "iam:CreateRole PutRolePolicy PassRole ListRolePolicies DeleteRolePolicy DeleteRole "
        "lambda:CreateFunction UpdateFunctionConfiguration GetFunctionConfiguration DeleteFunction "
        "logs:CreateLogGroup FilterLogEvents DeleteLogGroup "
        "ec2:CreateSecurityGroup AuthorizeSecurityGroupIngress DeleteSecurityGroup "
        "DescribeSubnets DescribeSecurityGroups "
        "elasticloadbalancing:CreateLoadBalancer CreateTargetGroup ModifyTargetGroupAttributes "
        "CreateListener CreateRule DeleteLoadBalancer DeleteTargetGroup DescribeLoadBalancers "
        "DescribeTargetGroups DescribeListeners DescribeRules "
        "codedeploy:CreateApplication CreateDeploymentGroup CreateDeployment GetDeploymentConfig "
        "RegisterApplicationRevision GetApplicationRevision GetDeployment StopDeployment "
        "UpdateDeploymentGroup DeleteApplication "
        "cloudwatch:PutMetricAlarm PutMetricData DeleteAlarms DescribeAlarms "
        "ecs:RegisterTaskDefinition DeregisterTaskDefinition DeleteTaskDefinitions CreateService "
        "UpdateService DeleteService StopServiceDeployment UpdateTaskProtection StopTask "
        "DescribeServices ListServiceDeployments DescribeServiceDeployments ListTasks "
        "DescribeTasks ListTaskDefinitions ListContainerInstances DescribeContainerInstances "
        "UpdateContainerInstancesState",
        note="A probe changes only resources named `quorumshift-probe-*`, and any container "
        "instance that you pass to `--instance`. Grant `codedeploy:StopDeployment` on `*`, because "
        "IAM lists no resource type for it.",
    ),
}
"""The permissions that each group of commands needs with the ``codedeploy`` engine."""

ECS_ENGINE = CallerPermissions(
    "ecs:DescribeServices ListServiceDeployments DescribeServiceDeployments StopServiceDeployment "
    "logs:GetLogEvents",
    note="Grant these on the ECS service, `service-deployment/<cluster>/<service>/*` and the "
    "evidence log group. Only `stop` needs `StopServiceDeployment`.",
)
"""Takes the place of CodeDeploy's actions if ECS deploys the service."""

ROLLING = CallerPermissions(
    "ecs:DescribeServices DescribeTaskDefinition ListTaskDefinitions RegisterTaskDefinition "
    "TagResource UpdateService ListServiceDeployments StopServiceDeployment iam:PassRole "
    "logs:GetLogEvents states:ListExecutions DescribeExecution ecs:DescribeContainerInstances "
    "ListTasks DescribeTasks GetTaskProtection ec2:DescribeInstances ecr:DescribeImages "
    "dynamodb:GetItem PutItem cloudformation:GetTemplate lambda:GetFunction s3:ListBucket",
    note="Grant these on the guarded services and their roles, the `<name>-deploy` state machine, "
    "the evidence log group, the `quorumshift-*-guard` table and the `<name>-deployment` stack. "
    "Only `stop` needs all the write actions, because it starts the rollback itself. `approve`, "
    "`reject` and `resume --accept-cluster` need `PutItem`.\n\nWithout `GetTemplate`, `--name` "
    "doesn't work, and commands use your local `quorumshift.toml` instead of the installed "
    "configuration. `status` and `recover` use `GetFunction` and `ListBucket` to find snapshots, "
    "and `recover` also needs the permissions for `status`. With one service per node, `replace` "
    "redeploys the node's service, so it needs the permissions listed under `deploy` instead of "
    "those under `replace`.",
)
"""Takes the place of CodeDeploy's and the load balancer's actions for rolling deployments."""

WITHOUT_AWS = ("raft", "synth", "package", "schema", "complete", "manual", "rehearse")
"""Commands that need no account."""
