"""Creates and deletes the resources that support the *sandbox*, the probes' throwaway ECS service.

These are a load balancer, a Lambda function for the lifecycle hook, an alarm, an IAM role, a
security group and a task definition. Each is registered with ``Removals`` before it's created.
"""

import contextlib
import functools
import io
import json
import zipfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.account import one_line
from quorumshift.adapters.aws.client import (
    EcsClient,
    ElbClient,
    aws_error_code,
    aws_error_message,
    chunks,
    paginate,
)
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError, Transient
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import LeftoverResource
from quorumshift.probe.sandbox.functions import wait_until_ready
from quorumshift.probe.sandbox.port import HANDOVER

CLEANUP_TIMEOUT_SECONDS = 900.0
"""The timeout for all deletions. AWS frees a deleted load balancer's addresses minutes later."""
PAUSE_SECONDS = 5.0
_NOT_FOUND_CODES = (
    "AWS.SimpleQueueService.NonExistentQueue",
    "ApplicationDoesNotExistException",
    "ClusterNotFoundException",
    "LoadBalancerNotFound",
    "NoSuchEntity",
    "QueueDoesNotExist",
    "ResourceNotFound",
    "ResourceNotFoundException",
    "ServiceNotActiveException",
    "ServiceNotFoundException",
    "TargetGroupNotFound",
)
_AUTH_ERROR_CODES = (
    "AccessDenied",
    "AccessDeniedException",
    "UnauthorizedOperation",
    "ExpiredToken",
    "ExpiredTokenException",
    "RequestExpired",
)
_MAX_REVISIONS_PER_DELETE = 10
"""The limit for one DeleteTaskDefinitions call."""


class StillThere(Exception):
    """A resource is still being deleted; the message says what is left of it."""


@dataclass(frozen=True, slots=True)
class _TrackedResource:
    """A resource to delete. ``Removals.create_and_track`` describes the fields."""

    description: str
    command: str
    remove: Callable[[], object]


class Removals:
    """The resources to delete. The newest is deleted first, because it may use the others."""

    def __init__(self, clock: Clock, report_progress: Callable[[str], None]) -> None:
        self._clock = clock
        self._report_progress = report_progress
        self._resources: list[_TrackedResource] = []
        self.interrupted = False

    def create_and_track[T](
        self, description: str, command: str, remove: Callable[[], object], create: Callable[[], T]
    ) -> T:
        """Register a resource for cleanup, then call ``create`` and return its result.

        The resource stays registered after an interrupt or a lost reply, but not if AWS refused the
        first attempt to create it.

        ``description``: the resource's type and name, for messages.
        ``command``: a shell command with which the operator can delete it.
        ``remove``: deletes it. This may be retried, or called for a resource that doesn't exist.
        """
        self._resources.append(_TrackedResource(description, command, remove))
        try:
            return create()
        except ClientError as error:
            # A retry may be refused because the first attempt created the resource.
            if not error.response["ResponseMetadata"].get("RetryAttempts"):
                self._resources.pop()
            raise

    def delete_all(self) -> tuple[LeftoverResource, ...]:
        """Delete the resources, newest first, and return those that couldn't be deleted.

        Ctrl-C stops the cleanup and sets ``interrupted``.
        """
        leftovers: list[LeftoverResource] = []
        try:
            deadline = self._clock.now() + CLEANUP_TIMEOUT_SECONDS
            while self._resources:
                resource = self._resources[-1]
                if reason := self._delete_with_retries(resource, deadline):
                    leftovers.append(
                        LeftoverResource(resource.description, reason, resource.command)
                    )
                self._resources.pop()
        except KeyboardInterrupt:
            self.interrupted = True
            leftovers += self.list_remaining("interrupted before it was removed")
        return tuple(leftovers)

    def list_remaining(self, reason: str) -> tuple[LeftoverResource, ...]:
        """List the resources that still await deletion, as leftovers with the given ``reason``."""
        return tuple(
            LeftoverResource(resource.description, reason, resource.command)
            for resource in reversed(self._resources)
        )

    def _delete_with_retries(self, resource: _TrackedResource, deadline: float) -> str:
        """Delete one resource, retrying until ``deadline`` unless the error is permanent.

        Returns why the deletion failed, or an empty string if the resource is gone.
        """
        self._report_progress(f"removing {resource.description}")
        while True:
            try:
                resource.remove()
            except ClientError as error:
                if aws_error_code(error) in _NOT_FOUND_CODES:
                    return ""
                reason = one_line(error)
                if aws_error_code(error) in _AUTH_ERROR_CODES:
                    return reason
            except (BotoCoreError, StillThere, Transient) as error:
                reason = one_line(error)
            except QuorumshiftError as error:
                return one_line(error)
            else:
                return ""
            if self._clock.now() > deadline:
                return reason
            self._clock.sleep(PAUSE_SECONDS)


# The sandbox's load balancer, with two target groups that share its traffic.


PORT = 28080
"""The port of the tasks, and the default port of the load balancer."""
_TEST_PORT_OFFSET = 100
"""The offset from the production listener's port to the test listener's."""


class LoadBalancerBuilder:
    """Creates the load balancer and its target groups, all named after ``name``.

    ``elb`` is the ELBv2 client, and ``port`` is the production listener's port.
    """

    def __init__(self, elb: ElbClient, name: str, removals: Removals, port: int) -> None:
        self._elb = elb
        self._name = name
        self._removals = removals
        self._port = port

    def build(
        self, vpc: str, subnets: Sequence[str], security_group: str, *, rules: bool
    ) -> tuple[tuple[str, str], str, str]:
        """Create the load balancer. Return the ARNs of both target groups, the production rule and
        the test rule.

        Each rule has its own listener and weights the groups 100 and 0, as in a real service. If
        ``rules`` is false, the listeners forward directly, as CodeDeploy requires, and their ARNs
        are returned instead.
        """
        groups = (self._create_target_group(vpc, "a"), self._create_target_group(vpc, "b"))
        balancer = self._create_load_balancer(subnets, security_group)
        weighted_groups = [
            {"TargetGroupArn": group, "Weight": weight}
            for group, weight in zip(groups, (100, 0), strict=True)
        ]
        forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": weighted_groups}}
        create_route = self._create_listener_with_rule if rules else self._create_listener
        production_route = create_route(balancer, forward, self._port)
        return (
            groups,
            production_route,
            create_route(balancer, forward, self._port + _TEST_PORT_OFFSET),
        )

    def _create_target_group(self, vpc: str, suffix: str) -> str:
        """Create a target group with quick health checks and draining, and return its ARN."""
        elb = self._elb
        name = f"{self._name}-{suffix}"
        remove = functools.partial(delete_target_group, elb, name)
        command = _format_elb_delete_command("target-group", name, "TargetGroups[0].TargetGroupArn")
        matcher: Any = {"HttpCode": "200-499"}
        create = functools.partial(
            elb.create_target_group,
            Name=name,
            Protocol="HTTP",
            Port=PORT,
            VpcId=vpc,
            TargetType="ip",
            HealthCheckIntervalSeconds=10,
            HealthyThresholdCount=2,
            Matcher=matcher,
        )
        response = self._removals.create_and_track(
            f"the target group {name}", command, remove, create
        )
        arn = str(response["TargetGroups"][0]["TargetGroupArn"])
        elb.modify_target_group_attributes(
            TargetGroupArn=arn,
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": "5"}],
        )
        return arn

    def _create_load_balancer(self, subnets: Sequence[str], security_group: str) -> str:
        elb = self._elb
        name = self._name
        remove = functools.partial(delete_load_balancer, elb, name)
        command = _format_elb_delete_command(
            "load-balancer", name, "LoadBalancers[0].LoadBalancerArn"
        )
        create = functools.partial(
            elb.create_load_balancer,
            Name=name,
            Subnets=list(subnets),
            SecurityGroups=[security_group],
            Scheme="internal",
            Type="application",
        )
        response = self._removals.create_and_track(
            f"the load balancer {name}", command, remove, create
        )
        return str(response["LoadBalancers"][0]["LoadBalancerArn"])

    def _create_listener(self, balancer: str, action: Any, port: int) -> str:
        """Create a listener, which is deleted together with the load balancer."""
        response = self._elb.create_listener(
            LoadBalancerArn=balancer, Protocol="HTTP", Port=port, DefaultActions=[action]
        )
        return str(response["Listeners"][0]["ListenerArn"])

    def _create_listener_with_rule(self, balancer: str, action: Any, port: int) -> str:
        """Create a listener with a rule that applies ``action`` to every path, and return the
        rule's ARN. Both are deleted together with the load balancer."""
        not_found = {"StatusCode": "404", "ContentType": "text/plain"}
        default_action = {"Type": "fixed-response", "FixedResponseConfig": not_found}
        response = self._elb.create_rule(
            ListenerArn=self._create_listener(balancer, default_action, port),
            Priority=1,
            Conditions=[{"Field": "path-pattern", "Values": ["/*"]}],
            Actions=[action],
        )
        return str(response["Rules"][0]["RuleArn"])


def _format_elb_delete_command(kind: str, name: str, arn_query: str) -> str:
    """Return a shell command that looks up a load balancer or target group, and deletes it by
    ARN."""
    lookup_command = (
        f"aws elbv2 describe-{kind}s --names {name} --query '{arn_query}' --output text"
    )
    return f'aws elbv2 delete-{kind} --{kind}-arn "$({lookup_command})"'


# The Lambda function that ECS invokes as the sandbox's hook. It holds a deployment at the
# configured stages, and logs each invocation.


STAGES = (HANDOVER, "PRODUCTION_TRAFFIC_SHIFT", "TEST_TRAFFIC_SHIFT")
HOOK_SOURCE = """
import json, os

def handler(event, context):
    details, stage = event["executionDetails"], event["lifecycleStage"]
    target = details["targetServiceRevisionArn"]
    users = details.get("productionTrafficWeights") or {}
    tests = details.get("testTrafficWeights") or {}
    moments = [stage]
    if stage == "PRODUCTION_TRAFFIC_SHIFT" and {**tests, **users}.get(target) == 0:
        moments = ["back"]
    if stage == "TEST_TRAFFIC_SHIFT" and not {**users, **tests}.get(target):
        moments = ["back", "guard"]
    for moment in moments:
        print("asked " + json.dumps([event["resourceArn"], moment]))
    held = set(moments) & set(os.environ["HELD"].split())
    return {"hookStatus": "IN_PROGRESS" if held else "SUCCEEDED", "callBackDelay": 10}
"""
"""The hook's code. It recognizes a rollback by the target revision getting no traffic, and then
uses the pseudo-stages from ``port.py``. ``HELD`` lists the stages at which it stays pending."""
_INVOCATION_LOG_PREFIX = "asked "


def build_hook_package() -> bytes:
    """Return the hook function's ZIP file."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr("hook.py", HOOK_SOURCE)
    return buffer.getvalue()


def read_hook_invocations(logs: Any, log_group: str) -> set[tuple[str, str]]:
    """Read the deployment ARN and stage of each invocation from the hook function's log."""
    events = paginate(logs.filter_log_events, "events", logGroupName=log_group)
    messages = [str(event["message"]) for event in events]
    return {
        tuple(json.loads(message.removeprefix(_INVOCATION_LOG_PREFIX)))
        for message in messages
        if message.startswith(_INVOCATION_LOG_PREFIX)
    }


# The resources that the service needs, each with its deletion. All have the same name.


IMAGE = "public.ecr.aws/docker/library/busybox:stable"
CONTAINER = "httpd"
_HTTPD = ("httpd", "-f", "-p", str(PORT))
NAMESPACE = "quorumshift/probe"
"""The CloudWatch namespace of the alarm's metric."""
ROLE_PROPAGATION_SECONDS = 60.0
"""How long a new IAM role may take to propagate."""
_TRUSTED_SERVICES = ("codedeploy.amazonaws.com", "ecs.amazonaws.com", "lambda.amazonaws.com")
_TASK_SET_ACTIONS = ("DescribeServices", "DeleteTaskSet", "UpdateServicePrimaryTaskSet")
_LOAD_BALANCER_ACTIONS = (
    "DescribeListeners",
    "DescribeRules",
    "DescribeTargetGroups",
    "DescribeTargetHealth",
    "ModifyListener",
    "ModifyRule",
    "RegisterTargets",
    "DeregisterTargets",
)


@dataclass(frozen=True, slots=True)
class SandboxResources:
    """The ARNs of the sandbox's resources, and its service's ``network`` configuration.

    ``groups``: the two target groups.
    ``rule``, ``test_rule``: the listener rules for production and test traffic, or the listeners
    themselves if there are no rules.
    ``definition``: the task definition.
    """

    role: str
    function: str
    groups: tuple[str, str]
    rule: str
    test_rule: str
    definition: str
    network: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Workload:
    """How the sandbox's tasks run.

    ``execution_role``: the role that pulls a private ``image``.
    ``public``: assign public IPs even if the subnets don't do so by default.
    ``group_tags``: the security group's tags, which a caller's policy may require.
    """

    image: str = IMAGE
    execution_role: str = ""
    public: bool = False
    group_tags: tuple[tuple[str, str], ...] = ()


class Builder:
    """Creates the sandbox's supporting resources, all named after ``name``.

    ``get_client`` returns the client for an AWS service, and ``port`` is the production listener's
    port.
    """

    def __init__(
        self,
        get_client: Callable[[str], Any],
        name: str,
        removals: Removals,
        clock: Clock,
        port: int = PORT,
        workload: Workload | None = None,
    ) -> None:
        self._workload = workload or Workload()
        self._get_client = get_client
        self._name = name
        self._removals = removals
        self._clock = clock
        self._port = port

    def build(self, subnets: Sequence[str], *, rules: bool = True) -> SandboxResources:
        """Create all resources. Raises ``InvalidRequest`` unless the subnets span at least two
        zones.

        ``rules`` routes traffic with listener rules, rather than the listeners' default actions.
        """
        subnet_details = self._get_client("ec2").describe_subnets(SubnetIds=list(subnets))[
            "Subnets"
        ]
        # A load balancer takes one subnet per zone.
        by_zone = {subnet["AvailabilityZone"]: subnet for subnet in subnet_details}
        if len(by_zone) < 2:
            raise InvalidRequest(
                "the probe's load balancer needs subnets in two Availability Zones"
            )
        subnet_ids = [str(subnet["SubnetId"]) for subnet in by_zone.values()]
        vpc = str(subnet_details[0]["VpcId"])
        role = self._create_role()
        function = self._create_hook_function(role)
        security_group = self._create_security_group(vpc)
        balancer_builder = LoadBalancerBuilder(
            self._get_client("elbv2"), self._name, self._removals, self._port
        )
        groups, rule, test_rule = balancer_builder.build(
            vpc, subnet_ids, security_group, rules=rules
        )
        self._create_alarm()
        # Without a public address, tasks in a public subnet would not reach the image.
        public = all(subnet.get("MapPublicIpOnLaunch") for subnet in by_zone.values())
        network = {
            "subnets": subnet_ids,
            "securityGroups": [security_group],
            "assignPublicIp": "ENABLED" if public or self._workload.public else "DISABLED",
        }
        return SandboxResources(
            role, function, groups, rule, test_rule, self._register_task_definition(), network
        )

    def _create_role(self) -> str:
        """Create the role that ECS, CodeDeploy and the hook function share, and return its ARN."""
        iam = self._get_client("iam")
        name = self._name
        remove = functools.partial(delete_role, iam, name)
        command = (
            f"aws iam delete-role-policy --role-name {name} --policy-name {name}; "
            f"aws iam delete-role --role-name {name}"
        )
        trust_policy = build_allow_policy(
            {"Action": "sts:AssumeRole", "Principal": {"Service": list(_TRUSTED_SERVICES)}}
        )
        response = self._removals.create_and_track(
            f"the role {name}",
            command,
            remove,
            lambda: iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust_policy),
        )
        partition = str(response["Role"]["Arn"]).split(":")[1]
        function_arn = f"arn:{partition}:lambda:*:*:function:{name}"
        log_group_arn = f"arn:{partition}:logs:*:*:log-group:/aws/lambda/{name}:*"
        service_arns = [
            f"arn:{partition}:ecs:*:*:{resource}"
            for resource in (f"service/*/{name}", f"task-set/*/{name}/*")
        ]
        pull_role = self._workload.execution_role
        permissions = build_allow_policy(
            *([{"Action": "iam:PassRole", "Resource": pull_role}] if pull_role else []),
            {"Action": [f"ecs:{verb}" for verb in _TASK_SET_ACTIONS], "Resource": service_arns},
            {"Action": "ecs:CreateTaskSet", "Resource": "*"},
            {"Action": "lambda:InvokeFunction", "Resource": [function_arn, f"{function_arn}:*"]},
            {"Action": ["logs:CreateLogStream", "logs:PutLogEvents"], "Resource": log_group_arn},
            {
                "Action": [f"elasticloadbalancing:{verb}" for verb in _LOAD_BALANCER_ACTIONS],
                "Resource": "*",
            },
        )
        iam.put_role_policy(RoleName=name, PolicyName=name, PolicyDocument=permissions)
        return str(response["Role"]["Arn"])

    def _create_hook_function(self, role: str) -> str:
        """Create the hook's Lambda function and log group, and return the function's ARN once it's
        ready."""
        logs = self._get_client("logs")
        lambda_client = self._get_client("lambda")
        name = self._name
        log_group = f"/aws/lambda/{name}"
        self._removals.create_and_track(
            f"the log group {log_group}",
            f"aws logs delete-log-group --log-group-name {log_group}",
            lambda: logs.delete_log_group(logGroupName=log_group),
            lambda: logs.create_log_group(logGroupName=log_group),
        )
        create = functools.partial(
            lambda_client.create_function,
            FunctionName=name,
            Role=role,
            Runtime="python3.14",
            Handler="hook.handler",
            Code={"ZipFile": build_hook_package()},
            Environment={"Variables": {"HELD": ""}},
        )
        response = self._removals.create_and_track(
            f"the function {name}",
            f"aws lambda delete-function --function-name {name}",
            lambda: lambda_client.delete_function(FunctionName=name),
            lambda: self.call_when_role_ready(create),
        )
        wait_until_ready(lambda_client, response, self._clock)
        return str(response["FunctionArn"])

    def call_when_role_ready(self, call: Callable[[], Any]) -> Any:
        """Retry a call that AWS refuses because a new IAM role has not propagated yet."""
        return retry_until_role_propagates(call, self._clock)

    def _create_security_group(self, vpc: str) -> str:
        """Create the security group that the load balancer and tasks share, and return its ID. Its
        members can reach each other on the tasks' port."""
        ec2 = self._get_client("ec2")
        name = self._name
        remove = functools.partial(delete_security_group, ec2, name)
        lookup_command = (
            f"aws ec2 describe-security-groups --filters Name=group-name,Values={name} "
            "--query 'SecurityGroups[0].GroupId' --output text"
        )
        command = f'aws ec2 delete-security-group --group-id "$({lookup_command})"'
        create = functools.partial(
            ec2.create_security_group, GroupName=name, Description=name, VpcId=vpc
        )
        if tags := [{"Key": key, "Value": value} for key, value in self._workload.group_tags]:
            tag_specifications = [{"ResourceType": "security-group", "Tags": tags}]
            create = functools.partial(create, TagSpecifications=tag_specifications)
        group_id = self._removals.create_and_track(
            f"the security group {name}", command, remove, create
        )["GroupId"]
        task_port = {"IpProtocol": "tcp", "FromPort": PORT, "ToPort": PORT}
        same_group = [{"GroupId": group_id}]
        ec2.authorize_security_group_ingress(
            GroupId=group_id, IpPermissions=[{**task_port, "UserIdGroupPairs": same_group}]
        )
        return str(group_id)

    def _create_alarm(self) -> None:
        """Create an alarm that a probe can fire by publishing 1, and clear by publishing 0."""
        cloudwatch = self._get_client("cloudwatch")
        name = self._name
        create = functools.partial(
            cloudwatch.put_metric_alarm,
            AlarmName=name,
            Namespace=NAMESPACE,
            MetricName=name,
            Statistic="Maximum",
            Period=60,
            EvaluationPeriods=1,
            Threshold=0.5,
            ComparisonOperator="GreaterThanThreshold",
            TreatMissingData="ignore",
        )
        self._removals.create_and_track(
            f"the alarm {name}",
            f"aws cloudwatch delete-alarms --alarm-names {name}",
            lambda: cloudwatch.delete_alarms(AlarmNames=[name]),
            create,
        )

    def _register_task_definition(self) -> str:
        """Register a Fargate task definition for a minimal web server, and return its ARN."""
        name = self._name
        remove = functools.partial(delete_family, self._get_client("ecs"), name)
        command = (
            f"aws ecs deregister-task-definition --task-definition {name}:1; "
            f"aws ecs delete-task-definitions --task-definitions {name}:1"
        )
        return self._removals.create_and_track(
            f"the task definition {name}", command, remove, lambda: self._register(_HTTPD)
        )

    def register_fragile_revision(self, address: str) -> str:
        """Register a revision whose container exits at once unless the task at ``address`` is
        listening, and return its ARN. It's deleted together with the first revision."""
        script = f"nc -z -w 5 {address} {PORT} && exec {' '.join(_HTTPD)}"
        return self._register(("sh", "-c", script))

    def _register(self, command: Sequence[str]) -> str:
        container = {
            "name": CONTAINER,
            "image": self._workload.image,
            "command": list(command),
            "portMappings": [{"containerPort": PORT}],
            "stopTimeout": 2,
        }
        create = functools.partial(
            self._get_client("ecs").register_task_definition,
            family=self._name,
            networkMode="awsvpc",
            requiresCompatibilities=["FARGATE"],
            cpu="256",
            memory="512",
            containerDefinitions=[container],
        )
        if self._workload.execution_role:
            create = functools.partial(create, executionRoleArn=self._workload.execution_role)
        return str(create()["taskDefinition"]["taskDefinitionArn"])


def retry_until_role_propagates[T](call: Callable[[], T], clock: Clock) -> T:
    """Retry a call that AWS refuses because a new IAM role has not propagated yet."""
    deadline = clock.now() + ROLE_PROPAGATION_SECONDS
    while True:
        try:
            return call()
        except ClientError as error:
            code = aws_error_code(error)
            is_invalid = code.startswith(("InvalidParameter", "ValidationException"))
            cannot_assume_role = is_invalid and "assume" in aws_error_message(error)
            if not cannot_assume_role or clock.now() > deadline:
                raise
        clock.sleep(PAUSE_SECONDS)


def delete_service(ecs: EcsClient, cluster: str, name: str) -> None:
    """Delete a service. Unlock its tasks first, in case a lock would prevent the deletion."""
    with contextlib.suppress(ClientError):
        if tasks := ecs.list_tasks(cluster=cluster, family=name)["taskArns"]:
            ecs.update_task_protection(cluster=cluster, tasks=tasks, protectionEnabled=False)
    ecs.delete_service(cluster=cluster, service=name, force=True)


def delete_load_balancer(elb: ElbClient, name: str) -> None:
    """Delete a load balancer with its listeners and rules."""
    for balancer in elb.describe_load_balancers(Names=[name])["LoadBalancers"]:
        elb.delete_load_balancer(LoadBalancerArn=balancer["LoadBalancerArn"])


def delete_target_group(elb: ElbClient, name: str) -> None:
    for group in elb.describe_target_groups(Names=[name])["TargetGroups"]:
        elb.delete_target_group(TargetGroupArn=group["TargetGroupArn"])


def delete_role(iam: Any, name: str) -> None:
    """Delete a role with its inline policies."""
    for policy in iam.list_role_policies(RoleName=name)["PolicyNames"]:
        iam.delete_role_policy(RoleName=name, PolicyName=policy)
    iam.delete_role(RoleName=name)


def delete_security_group(ec2: Any, name: str) -> None:
    """Delete the security group of this name, if there is one."""
    filters = [{"Name": "group-name", "Values": [name]}]
    for group in ec2.describe_security_groups(Filters=filters)["SecurityGroups"]:
        ec2.delete_security_group(GroupId=group["GroupId"])


def delete_family(ecs: EcsClient, family: str) -> None:
    """Deregister and delete all revisions of a task definition family."""
    list_revisions = functools.partial(
        paginate, ecs.list_task_definitions, "taskDefinitionArns", familyPrefix=family
    )
    active_arns = list(list_revisions(status="ACTIVE"))
    for arn in active_arns:
        ecs.deregister_task_definition(taskDefinition=arn)
    for batch in chunks(
        sorted({*active_arns, *list_revisions(status="INACTIVE")}), _MAX_REVISIONS_PER_DELETE
    ):
        ecs.delete_task_definitions(taskDefinitions=batch)


def build_allow_policy(*statements: dict[str, Any]) -> str:
    """Return a policy document that allows these statements."""
    allowed = [{"Effect": "Allow", **statement} for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": allowed})
