"""Creates the EventBridge rules and schedules that invoke functions and start executions.

``Reconcile``, ``Watchdog``, ``Wake`` and ``Keep`` (the periodic reconciler) are Lambda functions.
``deploy``, ``handover`` and ``pings`` are state machines. ``accept`` suppresses a cdk-nag rule.
``names.root`` is the prefix of the resources' names. Here, the *canary* isn't a node: it's a
scheduled redeployment of the current revision.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from aws_cdk import Duration, Stack
from aws_cdk import aws_events as events
from aws_cdk import aws_events_targets as targets
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_scheduler as scheduler
from aws_cdk import aws_sns as sns
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.domain.maintenance.notices import DRAINING, HEALTH, INSTANCE_CHANGED, RETIREMENT
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.request.request import SCHEDULE
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.names import KEEP, Names
from quorumshift.states import SAVE_SNAPSHOT

from ..permissions.grants import Arns, allow
from ..permissions.roles import accept, exact_role
from .monitoring import explain_firing_alarm

_TASK_STATES = ("RUNNING", "DEACTIVATING", "DEPROVISIONING", "STOPPED")
"""The task states that trigger ``Reconcile``. A task that ECS stops is DEACTIVATING until it has
left its target groups, and still responds. A task whose container exits is DEPROVISIONING first."""
SERVICE_ACTION = "ECS Service Action"
_UPDATE_END_STATUSES = (
    "UPDATE_COMPLETE",
    "UPDATE_FAILED",
    "UPDATE_ROLLBACK_COMPLETE",
    "UPDATE_ROLLBACK_FAILED",
)
_MIN_RETENTION_SECONDS = 60
"""The shortest retention that SQS, Lambda and EventBridge allow."""
_TWICE_A_WEEK = "cron(17 3 ? * MON,THU *)"
CANARY_REQUEST = {
    "taskDefinition": "current",
    "deploymentConfig": "CodeDeployDefault.ECSCanary10Percent5Minutes",
    "description": "scheduled canary",
    "initiator": SCHEDULE,
    "whenBusy": "skip",
    "approval": False,
}
"""The input of the scheduled canary deployment."""
_Schedule = scheduler.CfnSchedule


def match_ended_executions(
    arns: Arns, machine: str, statuses: Iterable[str]
) -> events.EventPattern:
    """Match the executions of a state machine that end in one of these statuses."""
    return events.EventPattern(
        source=["aws.states"],
        detail_type=["Step Functions Execution Status Change"],
        detail={"stateMachineArn": [arns.state_machine(machine)], "status": list(statuses)},
    )


def match_firing_alarms(names: Iterable[str]) -> events.EventPattern:
    """Match these alarms when they start firing. CloudWatch guarantees the delivery of such events
    (CloudWatch User Guide, "Alarm events and EventBridge")."""
    return events.EventPattern(
        source=["aws.cloudwatch"],
        detail_type=["CloudWatch Alarm State Change"],
        detail={"alarmName": list(names), "state": {"value": ["ALARM"]}},
    )


def forward_own_alarms(
    scope: Construct, configuration: Configuration, topic: sns.ITopic, dead_letters: sqs.IQueue
) -> None:
    """Notify the topic when one of ``alarms.own`` starts firing. Those alarms aren't ours, so we
    can't add an action to them. The CDK adds EventBridge to the topic's and its key's policies."""
    if not (configuration.alarms.own and configuration.notifications.alarms):
        return
    root = configuration.names.root
    message = f"{root}: alarm {events.EventField.from_path('$.detail.alarmName')} is firing. "
    target = targets.SnsTopic(
        topic,
        dead_letter_queue=dead_letters,
        message=events.RuleTargetInput.from_text(message + explain_firing_alarm(configuration)),
    )
    events.Rule(
        scope,
        "OwnAlarms",
        rule_name=f"{root}-own-alarms",
        description="One of the alarms in alarms.own started firing",
        event_pattern=match_firing_alarms(configuration.alarms.own),
        targets=[target],
    )


class UndeliveredEvents(Construct):
    """The dead-letter ``queue`` of rules, schedules and functions. An alarm watches it."""

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "DeadLetters")
        self.queue = sqs.Queue(
            self,
            "Queue",
            queue_name=names.undelivered,
            # The SQS-managed key, for which EventBridge needs no key permission.
            encryption=sqs.QueueEncryption.SQS_MANAGED,
            enforce_ssl=True,
            retention_period=Duration.days(14),
        )
        accept(self.queue, "SQS3", "this is itself a dead-letter queue")


class ReconcileRules(Construct):
    """Invokes ``Reconcile``, which updates the voters to match the tasks between deployments.

    ECS replaces a stopped task but doesn't make the new task a voter, and it can't scale in a
    locked voter, so task and service events trigger the function. Those events are ignored during
    an execution, so the end of an execution triggers it too. A failed handover doesn't, because a
    retry would also fail.

    If ``reconciles`` is false, only the rule for task events is created, which the bootstrap needs.
    ``service_events`` lists the ``detail-type`` values of the ECS service events to match.
    """

    def __init__(
        self,
        scope: Construct,
        arns: Arns,
        function: lambda_.IFunction,
        dead_letters: sqs.IQueue,
        reconciles: bool,
        *,
        service_events: Sequence[str] = (SERVICE_ACTION,),
    ) -> None:
        super().__init__(scope, "Reconciliation")
        names = arns.names
        target = targets.LambdaFunction(function, dead_letter_queue=dead_letters)
        events.Rule(
            self,
            "Tasks",
            rule_name=f"{names.root}-tasks",
            description=f"A task in {names.service} started or stopped",
            event_pattern=events.EventPattern(
                source=["aws.ecs"],
                detail_type=["ECS Task State Change"],
                detail={
                    "clusterArn": [arns.cluster()],
                    "group": [f"service:{name}" for name in arns.service_names],
                    "lastStatus": list(_TASK_STATES),
                },
            ),
            targets=[target],
        )
        if not reconciles:
            return
        events.Rule(
            self,
            "Service",
            rule_name=f"{names.root}-service",
            description=f"{names.service} scaled, reached a steady state, or could not stop tasks",
            event_pattern=events.EventPattern(
                source=["aws.ecs"], detail_type=list(service_events), resources=arns.services()
            ),
            targets=[target],
        )
        end_statuses = [
            ("Deploy", names.deploy, ["SUCCEEDED", "FAILED", "TIMED_OUT", "ABORTED"]),
            ("Handover", names.handover, ["SUCCEEDED"]),
        ]
        for construct_id, machine, statuses in end_statuses:
            events.Rule(
                self,
                construct_id,
                rule_name=f"{machine}-ended",
                description=f"A {machine} execution ended, so tasks may have changed",
                event_pattern=match_ended_executions(arns, machine, statuses),
                targets=[target],
            )


class MaintenanceRules(Construct):
    """Invokes ``Reconcile`` when AWS announces that it will stop tasks.

    A retirement notice can identify its services in several formats, so the rule matches every
    notice and the function filters them. ``draining`` adds a rule for draining container instances,
    which the periodic reconciler would otherwise find on its next run.
    """

    def __init__(
        self,
        scope: Construct,
        arns: Arns,
        function: lambda_.IFunction,
        dead_letters: sqs.IQueue,
        *,
        draining: bool = True,
    ) -> None:
        super().__init__(scope, "Maintenance")
        root = arns.names.root
        target = targets.LambdaFunction(function, dead_letter_queue=dead_letters)
        events.Rule(
            self,
            "Retirement",
            rule_name=f"{root}-retirement",
            description="AWS Health scheduled Fargate tasks for retirement",
            event_pattern=events.EventPattern(
                source=[HEALTH], detail={"eventTypeCode": [RETIREMENT]}
            ),
            targets=[target],
        )
        if not draining:
            return
        events.Rule(
            self,
            "Draining",
            rule_name=f"{root}-draining",
            description=f"A container instance in {arns.names.cluster} is draining",
            event_pattern=events.EventPattern(
                source=["aws.ecs"],
                detail_type=[INSTANCE_CHANGED],
                detail={"clusterArn": [arns.cluster()], "status": [DRAINING]},
            ),
            targets=[target],
        )


def share_invoke_permission(function: lambda_.IFunction, arns: Arns, *scopes: Construct) -> None:
    """Replace the permissions that the CDK adds to each rule in ``scopes`` with a single permission
    that lets all of the service's rules invoke ``function``."""
    stack = Stack.of(function)
    shared_permission = lambda_.CfnPermission(
        stack,
        "RulesMayInvoke",
        action="lambda:InvokeFunction",
        function_name=function.function_arn,
        principal="events.amazonaws.com",
        source_arn=stack.format_arn(
            service="events", resource="rule", resource_name=f"{arns.names.root}-*"
        ),
    )
    for rule in (construct for scope in scopes for construct in scope.node.children):
        for child in rule.node.children:
            if isinstance(child, lambda_.CfnPermission):
                rule.node.try_remove_child(child.node.id)
        rule.node.add_dependency(shared_permission)


class StackUpdateRule(Construct):
    """Invokes ``Keep`` when an update of the service's stack ends, to repair the listeners."""

    def __init__(
        self, scope: Construct, arns: Arns, function: lambda_.IFunction, dead_letters: sqs.IQueue
    ) -> None:
        super().__init__(scope, "StackUpdates")
        stack = f"{arns.names.root}-service"
        events.Rule(
            self,
            "Rule",
            rule_name=f"{stack}-updated",
            description=f"An update of {stack} ended, and may have reset the listeners",
            event_pattern=events.EventPattern(
                source=["aws.cloudformation"],
                detail_type=["CloudFormation Stack Status Change"],
                detail={
                    "stack-id": [{"prefix": arns.of("cloudformation", "stack", f"{stack}/")}],
                    "status-details": {"status": list(_UPDATE_END_STATUSES)},
                },
            ),
            targets=[targets.LambdaFunction(function, dead_letter_queue=dead_letters)],
        )


class WatchdogRules(Construct):
    """Invokes ``Watchdog`` to clean up after an execution that didn't succeed.

    When an execution is stopped or times out, no Catch runs. An execution that fails because its
    functions can't run hasn't cleaned up either. The engine may still be waiting for a hook's
    result.
    """

    def __init__(
        self, scope: Construct, arns: Arns, function: lambda_.IFunction, dead_letters: sqs.IQueue
    ) -> None:
        super().__init__(scope, "WatchdogRules")
        for construct_id, machine in (
            ("Deploy", arns.names.deploy),
            ("Handover", arns.names.handover),
        ):
            events.Rule(
                self,
                construct_id,
                rule_name=f"{machine}-watchdog",
                description=f"A {machine} execution failed and may need cleanup",
                event_pattern=match_ended_executions(
                    arns, machine, ("ABORTED", "TIMED_OUT", "FAILED")
                ),
                targets=[targets.LambdaFunction(function, dead_letter_queue=dead_letters)],
            )


class WakeRules(Construct):
    """Ends a ``deploy`` execution's wait between polls early, when there's something new to see.

    ``queue`` holds each wait's task token. Events and tokens expire quickly, because the next poll
    happens anyway.
    """

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(scope, "Waking")
        self._names = configuration.names
        retention = Duration.seconds(
            max(_MIN_RETENTION_SECONDS, configuration.deployment.poll_seconds)
        )
        self.queue = sqs.Queue(
            self,
            "Queue",
            queue_name=self._names.waits,
            encryption=sqs.QueueEncryption.SQS_MANAGED,
            enforce_ssl=True,
            retention_period=retention,
            visibility_timeout=retention,
        )
        accept(
            self.queue,
            "SQS3",
            "the queue holds short-lived task tokens that are not worth redelivering",
        )

    def add_rules(
        self, function: lambda_.IFunction, patterns: Mapping[str, events.EventPattern]
    ) -> None:
        """Add a rule that invokes the ``Wake`` function for each pattern, keyed by its subject.

        The patterns include the start of a deployment. That warms the function up, so the first
        hook's result doesn't wait for two cold starts.
        """
        max_event_age = Duration.seconds(_MIN_RETENTION_SECONDS)
        function.configure_async_invoke(retry_attempts=0, max_event_age=max_event_age)
        for subject, pattern in patterns.items():
            events.Rule(
                self,
                subject,
                rule_name=f"{self._names.root}-wake-{subject}",
                description=f"Triggers an immediate poll of {self._names.service} after each "
                f"{subject} event",
                event_pattern=pattern,
                targets=[targets.LambdaFunction(function, max_event_age=max_event_age)],
            )


class PeriodicSchedule(Construct):
    """Invokes ``Keep``, the periodic reconciler. An undelivered invocation is dropped when the next
    one is due."""

    def __init__(
        self, scope: Construct, arns: Arns, function: lambda_.IFunction, dead_letters: sqs.IQueue
    ) -> None:
        super().__init__(scope, "Keeper")
        names = arns.names
        role = create_scheduler_role(
            self,
            arns,
            f"Invokes {names.function(KEEP)} on a schedule",
            allow("lambda:InvokeFunction", arns.function(KEEP)),
            allow("sqs:SendMessage", arns.undelivered()),
        )
        schedule_periodic_reconciler(self, names, function, role, dead_letters)


class SnapshotSchedule(Construct):
    """Invokes ``SaveSnapshot`` every minute, which saves a snapshot if one is due."""

    def __init__(self, scope: Construct, arns: Arns, dead_letters: sqs.IQueue) -> None:
        super().__init__(scope, "SnapshotSchedule")
        role = create_scheduler_role(
            self,
            arns,
            f"Invokes {arns.names.function(SAVE_SNAPSHOT)} on a schedule",
            allow("lambda:InvokeFunction", arns.function(SAVE_SNAPSHOT)),
            allow("sqs:SendMessage", arns.undelivered()),
        )
        schedule_daily_snapshot(self, arns, role, dead_letters)


class PingSchedule(Construct):
    """Starts the ``pings`` state machine twice a week, to keep every function active.

    Lambda deactivates a function that nobody has invoked for 14 days. The next invocation fails,
    and the function needs minutes to return (Lambda Developer Guide, "Lambda function states").
    Nothing promises that the engines retry a hook, and an urgent rollback cannot wait.
    """

    def __init__(self, scope: Construct, arns: Arns) -> None:
        super().__init__(scope, "Pings")
        role = create_scheduler_role(
            self,
            arns,
            f"Keeps the Lambda functions for {arns.names.service} active",
            allow("states:StartExecution", arns.state_machine(arns.names.pings)),
        )
        schedule_pings(self, arns, role)


class CanarySchedule(Construct):
    """Redeploys the current revision on a schedule, to show whether deployments still work.

    Scheduler gives each execution a unique name. A failed start is retried for an hour, and then
    the request goes to the dead-letter queue.
    """

    def __init__(
        self, scope: Construct, configuration: Configuration, arns: Arns, dead_letters: sqs.IQueue
    ) -> None:
        super().__init__(scope, "Schedule")
        names = arns.names
        deploy_arn = arns.state_machine(names.deploy)
        role = create_scheduler_role(
            self,
            arns,
            f"Starts {names.deploy} on a schedule",
            allow("states:StartExecution", deploy_arn),
            allow("sqs:SendMessage", arns.undelivered()),
        )
        schedule_canary(self, configuration, deploy_arn, CANARY_REQUEST, role, dead_letters)


def schedule_daily_snapshot(
    scope: Construct, arns: Arns, role: iam.IRole, dead_letters: sqs.IQueue
) -> None:
    _Schedule(
        scope,
        "DailySnapshot",
        name=arns.names.backup,
        description="Saves a snapshot if one is due",
        schedule_expression="rate(1 minute)",  # the function decides whether one is due
        flexible_time_window=_build_time_window(minutes=0),
        state="ENABLED",
        target=_build_retrying_target(
            arns.function(SAVE_SNAPSHOT),
            role,
            {DAILY: True},  # asks for the daily snapshot, not a pre-deployment one
            dead_letters,
            max_age_seconds=60,
            max_retries=0,
        ),
    )


def schedule_pings(scope: Construct, arns: Arns, role: iam.IRole) -> None:
    """Schedule the pings, without a dead-letter queue: losing two in a row does no harm."""
    pings_arn = arns.state_machine(arns.names.pings)
    _Schedule(
        scope,
        "Pings",
        name=arns.names.pings,
        description="Pings the Lambda functions so that they do not become inactive",
        schedule_expression=_TWICE_A_WEEK,
        flexible_time_window=_build_time_window(minutes=0),
        state="ENABLED",
        target=_Schedule.TargetProperty(arn=pings_arn, role_arn=role.role_arn, input="{}"),
    )


def schedule_periodic_reconciler(
    scope: Construct,
    names: Names,
    keep_function: lambda_.IFunction,
    role: iam.IRole,
    dead_letters: sqs.IQueue,
) -> None:
    _Schedule(
        scope,
        "Schedule",
        name=names.reconciler,
        description=f"Reconciles locks, voters, scaling and deployments for {names.service} when "
        "no execution is managing them",
        schedule_expression=f"rate({RECONCILER_INTERVAL_SECONDS // 60} minutes)",
        flexible_time_window=_build_time_window(minutes=0),
        state="ENABLED",
        target=_build_retrying_target(
            keep_function.function_arn,
            role,
            payload={},
            dead_letters=dead_letters,
            max_age_seconds=RECONCILER_INTERVAL_SECONDS,
            max_retries=3,
        ),
    )


def schedule_canary(
    scope: Construct,
    configuration: Configuration,
    deploy_arn: str,
    request: Mapping[str, object],
    role: iam.IRole,
    dead_letters: sqs.IQueue,
) -> None:
    names = configuration.names
    settings = configuration.schedule
    _Schedule(
        scope,
        "Canary",
        name=names.canary,
        description=f"Redeploys the current revision of {names.service} as a canary, unless "
        "another deployment is in progress. See [schedule] in quorumshift.toml",
        schedule_expression=settings.expression,
        schedule_expression_timezone=settings.time_zone,
        flexible_time_window=_build_time_window(settings.window_minutes),
        state="ENABLED" if settings.enabled else "DISABLED",
        target=_build_retrying_target(
            deploy_arn, role, request, dead_letters, max_age_seconds=3600, max_retries=10
        ),
    )


def create_scheduler_role(
    scope: Construct, arns: Arns, description: str, *statements: dict[str, Any]
) -> iam.IRole:
    return exact_role(
        scope,
        "Role",
        service="scheduler",
        source=arns.schedule_group(),  # only for schedules in the default group
        description=description,
        statements=statements,
    )


def _build_retrying_target(
    arn: str,
    role: iam.IRole,
    payload: object,
    dead_letters: sqs.IQueue,
    max_age_seconds: int,
    max_retries: int,
) -> scheduler.CfnSchedule.TargetProperty:
    return _Schedule.TargetProperty(
        arn=arn,
        role_arn=role.role_arn,
        input=json.dumps(payload),
        dead_letter_config=_Schedule.DeadLetterConfigProperty(arn=dead_letters.queue_arn),
        retry_policy=_Schedule.RetryPolicyProperty(
            maximum_event_age_in_seconds=max_age_seconds, maximum_retry_attempts=max_retries
        ),
    )


def _build_time_window(minutes: int) -> scheduler.CfnSchedule.FlexibleTimeWindowProperty:
    """Let Scheduler start up to ``minutes`` late, or exactly on time if that is 0."""
    return _Schedule.FlexibleTimeWindowProperty(
        mode="FLEXIBLE" if minutes else "OFF", maximum_window_in_minutes=minutes or None
    )
