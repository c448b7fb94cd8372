"""Creates what the sandbox's service needs around it, and removes all of it again."""

from __future__ import annotations

import contextlib
import functools
import io
import json
import zipfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.account import one_line
from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, chunks, paginate
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError, Transient
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import LeftoverResource
from quorumshift.probe.sandbox import infrastructure as hook
from quorumshift.probe.sandbox.functions import wait_until_ready
from quorumshift.probe.sandbox.port import HANDOVER

T = TypeVar("T")

LONGEST_SECONDS = 900.0
"""The timeout for all deletions. AWS frees a deleted load balancer's addresses minutes later."""
PAUSE_SECONDS = 5.0
_GONE = (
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
_FORBIDDEN = (
    *("AccessDenied", "AccessDeniedException", "UnauthorizedOperation"),
    *("ExpiredToken", "ExpiredTokenException", "RequestExpired"),
)
_MOST_DELETED = 10
"""Revisions in one call of DeleteTaskDefinitions."""


class StillThere(Exception):
    """A resource is still being deleted; the message says what is left of it."""


@dataclass(frozen=True, slots=True)
class _Made:
    what: str
    command: str
    remove: Callable[[], object]


class Removals:
    """The resources to delete. The newest is deleted first, because it may use the others."""

    def __init__(self, clock: Clock, tell: Callable[[str], None]) -> None:
        self._clock = clock
        self._tell = tell
        self._made: list[_Made] = []
        self.interrupted = False

    def made(
        self, what: str, command: str, remove: Callable[[], object], make: Callable[[], T]
    ) -> T:
        """Create a resource with ``make``, and register its deletion. It is deleted even after an
        interrupt or a lost reply, but not if AWS refused the first attempt.

        ``command``: what the operator can run instead. ``remove``: is called until it raises
        nothing; it may find nothing to remove.
        """
        self._made.append(_Made(what, command, remove))
        try:
            return make()
        except ClientError as error:
            # A retry may be refused because the first attempt created the resource.
            if not error.response["ResponseMetadata"].get("RetryAttempts"):
                self._made.pop()
            raise

    def carry_out(self) -> tuple[LeftoverResource, ...]:
        """Delete all resources, and return those that are left. Another interrupt aborts this."""
        left: list[LeftoverResource] = []
        try:
            deadline = self._clock.now() + LONGEST_SECONDS
            while self._made:
                if why := self._remove(self._made[-1], deadline):
                    left.append(LeftoverResource(self._made[-1].what, why, self._made[-1].command))
                self._made.pop()
        except KeyboardInterrupt:
            self.interrupted = True
            left += self.remaining("interrupted before it was removed")
        return tuple(left)

    def remaining(self, why: str) -> tuple[LeftoverResource, ...]:
        """Return the resources whose deletion has not been tried to its end."""
        return tuple(
            LeftoverResource(made.what, why, made.command) for made in reversed(self._made)
        )

    def _remove(self, made: _Made, deadline: float) -> str:
        """Delete one resource; return why that failed, or empty if it is gone."""
        self._tell(f"removing {made.what}")
        while True:
            try:
                made.remove()
            except ClientError as error:
                if aws_error_code(error) in _GONE:
                    return ""
                why = one_line(error)
                if aws_error_code(error) in _FORBIDDEN:
                    return why
            except (BotoCoreError, StillThere, Transient) as error:
                why = one_line(error)
            except QuorumshiftError as error:
                return one_line(error)
            else:
                return ""
            if self._clock.now() > deadline:
                return why
            self._clock.sleep(PAUSE_SECONDS)


# The sandbox's load balancer, with two target groups that share its traffic.


PORT = 28080
"""The port of the tasks, and the default port of the load balancer."""
_TO_TESTS = 100
"""The offset from the production listener's port to the test listener's."""


class Balancing:
    """Creates the load balancer. ``elb``: the ELBv2 client. ``name``: given to every resource."""

    def __init__(self, elb: Any, name: str, removals: Removals, port: int) -> None:
        self._elb = elb
        self._name = name
        self._removals = removals
        self._port = port

    def build(
        self, vpc: str, subnets: Sequence[str], security_group: str, *, rules: bool
    ) -> tuple[tuple[str, str], str, str]:
        """Create both target groups, the production rule and the test rule; return their ARNs. Each
        rule weights the groups 100 and 0 on its own listener, as in a real service. Without
        ``rules`` the listeners take their place, as CodeDeploy needs."""
        groups = (self._target_group(vpc, "a"), self._target_group(vpc, "b"))
        balancer = self._balancer(subnets, security_group)
        weighed = [
            {"TargetGroupArn": group, "Weight": weight}
            for group, weight in zip(groups, (100, 0), strict=True)
        ]
        forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": weighed}}
        route = self._rule if rules else self._listener
        production = route(balancer, forward, self._port)
        return groups, production, route(balancer, forward, self._port + _TO_TESTS)

    def _target_group(self, vpc: str, side: str) -> str:
        elb, name = self._elb, f"{self._name}-{side}"
        remove = functools.partial(delete_target_group, elb, name)
        command = _by_arn("target-group", name, "TargetGroups[0].TargetGroupArn")
        create = functools.partial(
            elb.create_target_group,
            Name=name,
            Protocol="HTTP",
            Port=PORT,
            VpcId=vpc,
            TargetType="ip",
            HealthCheckIntervalSeconds=10,
            HealthyThresholdCount=2,
            Matcher={"HttpCode": "200-499"},
        )
        made = self._removals.made(f"the target group {name}", command, remove, create)
        arn = str(made["TargetGroups"][0]["TargetGroupArn"])
        elb.modify_target_group_attributes(
            TargetGroupArn=arn,
            Attributes=[{"Key": "deregistration_delay.timeout_seconds", "Value": "5"}],
        )
        return arn

    def _balancer(self, subnets: Sequence[str], group: str) -> str:
        elb, name = self._elb, self._name
        remove = functools.partial(delete_load_balancer, elb, name)
        command = _by_arn("load-balancer", name, "LoadBalancers[0].LoadBalancerArn")
        create = functools.partial(
            elb.create_load_balancer,
            Name=name,
            Subnets=list(subnets),
            SecurityGroups=[group],
            Scheme="internal",
            Type="application",
        )
        made = self._removals.made(f"the load balancer {name}", command, remove, create)
        return str(made["LoadBalancers"][0]["LoadBalancerArn"])

    def _listener(self, balancer: str, action: dict[str, Any], port: int) -> str:
        """Create a listener, which is deleted together with the load balancer."""
        made = self._elb.create_listener(
            LoadBalancerArn=balancer, Protocol="HTTP", Port=port, DefaultActions=[action]
        )
        return str(made["Listeners"][0]["ListenerArn"])

    def _rule(self, balancer: str, action: dict[str, Any], port: int) -> str:
        """Create a rule, which is deleted together with its listener."""
        nothing = {"StatusCode": "404", "ContentType": "text/plain"}
        otherwise = {"Type": "fixed-response", "FixedResponseConfig": nothing}
        made = self._elb.create_rule(
            ListenerArn=self._listener(balancer, otherwise, port),
            Priority=1,
            Conditions=[{"Field": "path-pattern", "Values": ["/*"]}],
            Actions=[action],
        )
        return str(made["Rules"][0]["RuleArn"])


def _by_arn(kind: str, name: str, query: str) -> str:
    find = f"aws elbv2 describe-{kind}s --names {name} --query '{query}' --output text"
    return f'aws elbv2 delete-{kind} --{kind}-arn "$({find})"'


# The Lambda function that ECS invokes as the sandbox's hook. It holds a deployment at the
# configured stages, and logs each invocation.


STAGES = (HANDOVER, "PRODUCTION_TRAFFIC_SHIFT", "TEST_TRAFFIC_SHIFT")
SOURCE = """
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
_ASKED = "asked "


def package() -> bytes:
    """The function's package: ``hook.py`` with ``handler``."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("hook.py", SOURCE)
    return packed.getvalue()


def asked(logs: Any, group: str) -> set[tuple[str, str]]:
    """List (deployment ARN, stage) for each invocation of the hook function."""
    lines = paginate(logs.filter_log_events, "events", logGroupName=group)
    said = [str(line["message"]) for line in lines]
    return {tuple(json.loads(one.removeprefix(_ASKED))) for one in said if one.startswith(_ASKED)}


# The resources that the service needs, each with its deletion. All have the same name.


IMAGE = "public.ecr.aws/docker/library/busybox:stable"
CONTAINER = "httpd"
NAMESPACE = "quorumshift/probe"
"""The CloudWatch namespace of the alarm's metric."""
ROLE_SECONDS = 60.0
"""How long a new IAM role may take to propagate."""
_TRUSTED = ("codedeploy.amazonaws.com", "ecs.amazonaws.com", "lambda.amazonaws.com")
_OF_TASK_SETS = ("DescribeServices", "DeleteTaskSet", "UpdateServicePrimaryTaskSet")
_OF_THE_TRAFFIC = (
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
class Surroundings:
    """The ARNs of the sandbox's resources, and its service's ``network`` configuration. ``rule``,
    ``test_rule``: weight both ``groups`` for users and tests; listeners if there are no rules.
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
    """Creates the sandbox's resources. ``ask``: AWS service → client. ``port``: the listener's."""

    def __init__(
        self,
        ask: Callable[[str], Any],
        name: str,
        removals: Removals,
        clock: Clock,
        port: int = PORT,
        workload: Workload | None = None,
    ) -> None:
        self._workload = workload or Workload()
        self._ask = ask
        self._name = name
        self._removals = removals
        self._clock = clock
        self._port = port

    def build(self, subnets: Sequence[str], *, rules: bool = True) -> Surroundings:
        """Create all resources. Raises ``InvalidRequest`` for subnets that cannot be used."""
        found = self._ask("ec2").describe_subnets(SubnetIds=list(subnets))["Subnets"]
        by_zone = {one["AvailabilityZone"]: one for one in found}  # one subnet per zone
        if len(by_zone) < 2:
            raise InvalidRequest(
                "the probe's load balancer needs subnets in two Availability Zones"
            )
        used = [str(one["SubnetId"]) for one in by_zone.values()]
        vpc = str(found[0]["VpcId"])
        role = self._role()
        function = self._function(role)
        group = self._security_group(vpc)
        balancing = Balancing(self._ask("elbv2"), self._name, self._removals, self._port)
        groups, rule, test_rule = balancing.build(vpc, used, group, rules=rules)
        self._make_alarm()
        # Without a public address, tasks in a public subnet would not reach the image.
        public = all(one.get("MapPublicIpOnLaunch") for one in by_zone.values())
        network = {
            "subnets": used,
            "securityGroups": [group],
            "assignPublicIp": "ENABLED" if public or self._workload.public else "DISABLED",
        }
        return Surroundings(role, function, groups, rule, test_rule, self._define(), network)

    def _role(self) -> str:
        iam, name = self._ask("iam"), self._name
        remove = functools.partial(delete_role, iam, name)
        command = (
            f"aws iam delete-role-policy --role-name {name} --policy-name {name}; "
            f"aws iam delete-role --role-name {name}"
        )
        trust = allowing({"Action": "sts:AssumeRole", "Principal": {"Service": list(_TRUSTED)}})
        made = self._removals.made(
            f"the role {name}",
            command,
            remove,
            lambda: iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust),
        )
        partition = str(made["Role"]["Arn"]).split(":")[1]
        ours = f"arn:{partition}:lambda:*:*:function:{name}"
        log = f"arn:{partition}:logs:*:*:log-group:/aws/lambda/{name}:*"
        service = [
            f"arn:{partition}:ecs:*:*:{kind}"
            for kind in (f"service/*/{name}", f"task-set/*/{name}/*")
        ]
        pull_role = self._workload.execution_role
        grants = allowing(
            *([{"Action": "iam:PassRole", "Resource": pull_role}] if pull_role else []),
            {"Action": [f"ecs:{verb}" for verb in _OF_TASK_SETS], "Resource": service},
            {"Action": "ecs:CreateTaskSet", "Resource": "*"},
            {"Action": "lambda:InvokeFunction", "Resource": [ours, f"{ours}:*"]},
            {"Action": ["logs:CreateLogStream", "logs:PutLogEvents"], "Resource": log},
            {
                "Action": [f"elasticloadbalancing:{verb}" for verb in _OF_THE_TRAFFIC],
                "Resource": "*",
            },
        )
        iam.put_role_policy(RoleName=name, PolicyName=name, PolicyDocument=grants)
        return str(made["Role"]["Arn"])

    def _function(self, role: str) -> str:
        logs, lambdas, name = self._ask("logs"), self._ask("lambda"), self._name
        group = f"/aws/lambda/{name}"
        self._removals.made(
            f"the log group {group}",
            f"aws logs delete-log-group --log-group-name {group}",
            lambda: logs.delete_log_group(logGroupName=group),
            lambda: logs.create_log_group(logGroupName=group),
        )
        create = functools.partial(
            lambdas.create_function,
            FunctionName=name,
            Role=role,
            Runtime="python3.13",
            Handler="hook.handler",
            Code={"ZipFile": hook.package()},
            Environment={"Variables": {"HELD": ""}},
        )
        made = self._removals.made(
            f"the function {name}",
            f"aws lambda delete-function --function-name {name}",
            lambda: lambdas.delete_function(FunctionName=name),
            lambda: self.once_known(create),
        )
        wait_until_ready(lambdas, made, self._clock)
        return str(made["FunctionArn"])

    def once_known(self, make: Callable[[], Any]) -> Any:
        """Retry a call that AWS refuses because a new IAM role has not propagated yet."""
        return once_role_is_known(make, self._clock)

    def _security_group(self, vpc: str) -> str:
        ec2, name = self._ask("ec2"), self._name
        remove = functools.partial(delete_security_group, ec2, name)
        find = (
            f"aws ec2 describe-security-groups --filters Name=group-name,Values={name} "
            "--query 'SecurityGroups[0].GroupId' --output text"
        )
        command = f'aws ec2 delete-security-group --group-id "$({find})"'
        create = functools.partial(
            ec2.create_security_group, GroupName=name, Description=name, VpcId=vpc
        )
        if tags := [{"Key": key, "Value": value} for key, value in self._workload.group_tags]:
            tagged = [{"ResourceType": "security-group", "Tags": tags}]
            create = functools.partial(create, TagSpecifications=tagged)
        made = self._removals.made(f"the security group {name}", command, remove, create)["GroupId"]
        itself = {"IpProtocol": "tcp", "FromPort": PORT, "ToPort": PORT}
        pairs = [{"GroupId": made}]
        ec2.authorize_security_group_ingress(
            GroupId=made, IpPermissions=[{**itself, "UserIdGroupPairs": pairs}]
        )
        return str(made)

    def _make_alarm(self) -> None:
        watch, name = self._ask("cloudwatch"), self._name
        create = functools.partial(
            watch.put_metric_alarm,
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
        self._removals.made(
            f"the alarm {name}",
            f"aws cloudwatch delete-alarms --alarm-names {name}",
            lambda: watch.delete_alarms(AlarmNames=[name]),
            create,
        )

    def _define(self) -> str:
        ecs, name = self._ask("ecs"), self._name
        remove = functools.partial(delete_family, ecs, name)
        command = (
            f"aws ecs deregister-task-definition --task-definition {name}:1; "
            f"aws ecs delete-task-definitions --task-definitions {name}:1"
        )
        container = {
            "name": CONTAINER,
            "image": self._workload.image,
            "command": ["httpd", "-f", "-p", str(PORT)],
            "portMappings": [{"containerPort": PORT}],
            "stopTimeout": 2,
        }
        create = functools.partial(
            ecs.register_task_definition,
            family=name,
            networkMode="awsvpc",
            requiresCompatibilities=["FARGATE"],
            cpu="256",
            memory="512",
            containerDefinitions=[container],
        )
        if self._workload.execution_role:
            create = functools.partial(create, executionRoleArn=self._workload.execution_role)
        made = self._removals.made(f"the task definition {name}", command, remove, create)
        return str(made["taskDefinition"]["taskDefinitionArn"])


def once_role_is_known(make: Callable[[], T], clock: Clock) -> T:
    """Retry a call that AWS refuses because a new IAM role has not propagated yet."""
    deadline = clock.now() + ROLE_SECONDS
    while True:
        try:
            return make()
        except ClientError as error:
            is_invalid = aws_error_code(error).startswith(
                ("InvalidParameter", "ValidationException")
            )
            if not (is_invalid and "assume" in aws_error_message(error)) or clock.now() > deadline:
                raise
        clock.sleep(PAUSE_SECONDS)


def delete_service(ecs: Any, cluster: str, name: str) -> None:
    """Delete a service. Unlock its tasks first, in case a lock would prevent the deletion."""
    with contextlib.suppress(ClientError):
        if tasks := ecs.list_tasks(cluster=cluster, family=name)["taskArns"]:
            ecs.update_task_protection(cluster=cluster, tasks=tasks, protectionEnabled=False)
    ecs.delete_service(cluster=cluster, service=name, force=True)


def delete_load_balancer(elb: Any, name: str) -> None:
    """Delete a load balancer with its listeners and rules."""
    for balancer in elb.describe_load_balancers(Names=[name])["LoadBalancers"]:
        elb.delete_load_balancer(LoadBalancerArn=balancer["LoadBalancerArn"])


def delete_target_group(elb: Any, name: str) -> None:
    """Delete a target group by name."""
    for group in elb.describe_target_groups(Names=[name])["TargetGroups"]:
        elb.delete_target_group(TargetGroupArn=group["TargetGroupArn"])


def delete_role(iam: Any, name: str) -> None:
    """Delete a role with its inline policies."""
    for policy in iam.list_role_policies(RoleName=name)["PolicyNames"]:
        iam.delete_role_policy(RoleName=name, PolicyName=policy)
    iam.delete_role(RoleName=name)


def delete_security_group(ec2: Any, name: str) -> None:
    """Delete the security group of this name, if there is one."""
    named = [{"Name": "group-name", "Values": [name]}]
    for group in ec2.describe_security_groups(Filters=named)["SecurityGroups"]:
        ec2.delete_security_group(GroupId=group["GroupId"])


def delete_family(ecs: Any, family: str) -> None:
    """Deregister and delete all revisions of a family."""
    revisions = functools.partial(
        paginate, ecs.list_task_definitions, "taskDefinitionArns", familyPrefix=family
    )
    active = list(revisions(status="ACTIVE"))
    for arn in active:
        ecs.deregister_task_definition(taskDefinition=arn)
    for some in chunks(sorted({*active, *revisions(status="INACTIVE")}), _MOST_DELETED):
        ecs.delete_task_definitions(taskDefinitions=some)


def allowing(*statements: dict[str, Any]) -> str:
    """Return a policy document that allows these statements."""
    allowed = [{"Effect": "Allow", **statement} for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": allowed})
