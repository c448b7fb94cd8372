"""The rules and schedules that invoke functions and start executions."""

from __future__ import annotations

import json
from collections.abc import Mapping

from aws_cdk import Duration
from aws_cdk import aws_events as events
from aws_cdk import aws_events_targets as targets
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_scheduler as scheduler
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from infra.permissions.grants import Arns, allow
from infra.permissions.roles import accept, exact_role
from quorumshift.config import Configuration
from quorumshift.config.keys import CODEDEPLOY
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.function_specs import PINGED
from quorumshift.names import KEEP, PING, Names


class UndeliveredEvents(Construct):
    """``queue``: for EventBridge, the schedules and the functions. An alarm watches it."""

    def __init__(self, scope: Construct, names: Names) -> None:
        super().__init__(scope, "DeadLetters")
        self.queue = sqs.Queue(
            self,
            "Queue",
            queue_name=names.undelivered,
            # With SQS's own key, EventBridge needs no permission for a key.
            encryption=sqs.QueueEncryption.SQS_MANAGED,
            enforce_ssl=True,
            retention_period=Duration.days(14),
        )
        accept(self.queue, "SQS3", "this is itself a dead-letter queue")


# The rules that move votes to where the tasks are, between deployments.
#
# When a task ends, ECS starts another one, but nobody gives the vote to it. When fewer tasks are
# wanted, ECS can end none that votes. So EventBridge calls the function `Reconcile` when a task has
# started, was told to stop or has stopped, when ECS tells something of the service, and when an
# execution has ended, because during an execution these events are ignored.


_TELLING = ("RUNNING", "DEACTIVATING", "DEPROVISIONING", "STOPPED")
"""A task that was told to stop is DEACTIVATING until it has left its target groups, and still
answers. One whose container has ended by itself is DEPROVISIONING first."""
_ENDED = ("SUCCEEDED", "FAILED", "TIMED_OUT", "ABORTED")


class ReconcileRules(Construct):
    """The events → the function ``Reconcile``. Of ``handover`` only a successful end counts: after
    a failure, another try would fail too until something changes.

    ``reconciles``: ``False`` leaves only the events of tasks, which the bootstrap needs.
    """

    def __init__(
        self,
        scope: Construct,
        names: Names,
        arns: Arns,
        function: lambda_.IFunction,
        undelivered: sqs.IQueue,
        reconciles: bool,
    ) -> None:
        super().__init__(scope, "Reconciliation")
        self._target = targets.LambdaFunction(function, dead_letter_queue=undelivered)
        self._rule(
            "Tasks",
            f"{names.root}-tasks",
            f"A task of {names.service} has started or stopped",
            source=["aws.ecs"],
            detail_type=["ECS Task State Change"],
            detail={
                "clusterArn": [arns.cluster()],
                "group": [f"service:{names.service}"],
                "lastStatus": list(_TELLING),
            },
        )
        if not reconciles:
            return
        self._rule(
            "Service",
            f"{names.root}-service",
            f"ECS tells how {names.service} stands: it scales, is steady, or cannot end tasks",
            source=["aws.ecs"],
            detail_type=["ECS Service Action"],
            resources=[arns.service()],
        )
        for construct, machine, ends in (
            ("Deploy", names.deploy, _ENDED),
            ("Handover", names.handover, _ENDED[:1]),
        ):
            self._rule(
                construct,
                f"{machine}-ended",
                f"An execution of {machine} has ended; tasks may have changed meanwhile",
                source=["aws.states"],
                detail_type=["Step Functions Execution Status Change"],
                detail={"stateMachineArn": [arns.state_machine(machine)], "status": list(ends)},
            )

    def _rule(
        self,
        construct: str,
        name: str,
        description: str,
        *,
        source: list[str],
        detail_type: list[str],
        detail: dict[str, object] | None = None,
        resources: list[str] | None = None,
    ) -> None:
        events.Rule(
            self,
            construct,
            rule_name=name,
            description=description,
            event_pattern=events.EventPattern(
                source=source, detail_type=detail_type, detail=detail, resources=resources
            ),
            targets=[self._target],
        )


# The rules that call the watchdog after an execution that did not succeed.
#
# When an execution is stopped or times out, no Catch runs. And an execution that fails because its
# functions cannot run has cleaned up nothing. Either way, CodeDeploy may still wait for an answer.


_UNSUCCESSFUL = ("ABORTED", "TIMED_OUT", "FAILED")


class WatchdogRules(Construct):
    """Status changes of executions → the function ``Watchdog``."""

    def __init__(
        self,
        scope: Construct,
        names: Names,
        arns: Arns,
        function: lambda_.IFunction,
        undelivered: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "WatchdogRules")
        self._arns = arns
        self._function = function
        self._undelivered = undelivered
        self._rule("Deploy", names.deploy)
        self._rule("Handover", names.handover)

    def _rule(self, construct: str, machine: str) -> None:
        events.Rule(
            self,
            construct,
            rule_name=f"{machine}-watchdog",
            description=f"An execution of {machine} did not succeed and may not have cleaned up",
            event_pattern=events.EventPattern(
                source=["aws.states"],
                detail_type=["Step Functions Execution Status Change"],
                detail={
                    "stateMachineArn": [self._arns.state_machine(machine)],
                    "status": list(_UNSUCCESSFUL),
                },
            ),
            targets=[targets.LambdaFunction(self._function, dead_letter_queue=self._undelivered)],
        )


# What wakes an execution of `deploy` between two looks.
#
# No event is kept or tried again for long: the next look comes anyway.


_SHORTEST_SECONDS = 60
"""SQS, Lambda and EventBridge keep nothing for a shorter time."""
_STATES_OF_ECS = ("IN_PROGRESS", "COMPLETED", "FAILED")


class Waking(Construct):
    """``queue``: holds the task token of each wait."""

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(scope, "Waking")
        self._configuration = configuration
        kept = Duration.seconds(max(_SHORTEST_SECONDS, configuration.deployment.poll_seconds))
        self.queue = sqs.Queue(
            self,
            "Queue",
            queue_name=configuration.names.waits,
            encryption=sqs.QueueEncryption.SQS_MANAGED,
            enforce_ssl=True,
            retention_period=kept,
            visibility_timeout=kept,
        )
        accept(self.queue, "SQS3", "most tokens are never used, and none is of use later")

    def by(self, function: lambda_.IFunction, arns: Arns) -> None:
        """Have EventBridge call the function ``Wake``. It does so at the start of a deployment too:
        then the first hook's answer does not wait for two cold starts."""
        soon = Duration.seconds(_SHORTEST_SECONDS)
        function.configure_async_invoke(retry_attempts=0, max_event_age=soon)
        by_codedeploy = self._configuration.deployment.engine == CODEDEPLOY
        for what, pattern in (_of_codedeploy if by_codedeploy else _of_ecs)(arns).items():
            events.Rule(
                self,
                what,
                rule_name=f"{arns.names.root}-wake-{what}",
                description=f"A {what} of {arns.names.service} has news: look at it now",
                event_pattern=pattern,
                targets=[targets.LambdaFunction(function, max_event_age=soon)],
            )


def _of_codedeploy(arns: Arns) -> dict[str, events.EventPattern]:
    """It sends no event when a hook answers. So Lambda tells of the hooks
    (``infra/deployment/functions.py``), and Step Functions of the handover, which answers last."""
    names = arns.names
    return {
        "deployment": events.EventPattern(
            source=["aws.codedeploy"],
            detail_type=["CodeDeploy Deployment State-change Notification"],
            detail={
                "application": [names.application],
                "deploymentGroup": [names.deployment_group],
                "state": ["START", "SUCCESS", "FAILURE", "STOP"],
            },
        ),
        "handover": events.EventPattern(
            source=["aws.states"],
            detail_type=["Step Functions Execution Status Change"],
            detail={
                "stateMachineArn": [arns.state_machine(names.handover)],
                "status": ["SUCCEEDED", "FAILED"],
            },
        ),
    }


def _of_ecs(arns: Arns) -> dict[str, events.EventPattern]:
    return {
        "deployment": events.EventPattern(
            source=["aws.ecs"],
            detail_type=["ECS Deployment State Change"],
            resources=[arns.service()],
            detail={"eventName": [f"SERVICE_DEPLOYMENT_{state}" for state in _STATES_OF_ECS]},
        ),
        "hook": events.EventPattern(
            source=["aws.ecs"],
            detail_type=["ECS Hook State Change"],
            detail={
                "serviceArn": [arns.service()],
                "eventName": ["HOOK_SUCCEEDED", "HOOK_FAILED", "HOOK_TIMED_OUT"],
            },
        ),
    }


# The schedule that calls the keeper every ten minutes.


class KeeperSchedule(Construct):
    """EventBridge Scheduler → the function ``Keep``. A call that cannot be delivered is dropped
    when the next one is due."""

    def __init__(
        self,
        scope: Construct,
        names: Names,
        arns: Arns,
        function: lambda_.IFunction,
        undelivered: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "Keeper")
        role = exact_role(
            self,
            "Role",
            service="scheduler",
            source=arns.schedule_group(),
            description=f"Calls {names.function(KEEP)} on a schedule",
            statements=[
                allow("lambda:InvokeFunction", arns.function(KEEP)),
                allow("sqs:SendMessage", arns.undelivered()),
            ],
        )
        scheduler.CfnSchedule(
            self,
            "Schedule",
            name=names.keeper,
            description=f"Looks after {names.service} when no execution does: its locks, votes, "
            "scaling, and deployments",
            schedule_expression=f"rate({EVERY_SECONDS // 60} minutes)",
            flexible_time_window=scheduler.CfnSchedule.FlexibleTimeWindowProperty(mode="OFF"),
            state="ENABLED",
            target=scheduler.CfnSchedule.TargetProperty(
                arn=function.function_arn,
                role_arn=role.role_arn,
                input="{}",
                dead_letter_config=scheduler.CfnSchedule.DeadLetterConfigProperty(
                    arn=undelivered.queue_arn
                ),
                retry_policy=scheduler.CfnSchedule.RetryPolicyProperty(
                    maximum_event_age_in_seconds=EVERY_SECONDS, maximum_retry_attempts=3
                ),
            ),
        )


# The schedules that keep the functions active.
#
# Lambda deactivates a function that nobody has called for 14 days. The next call fails, and the
# function needs minutes to return (Lambda Developer Guide, "Lambda function states"). Nothing
# promises that the engines try a hook again, and an urgent rollback cannot wait for each function.


_TWICE_A_WEEK = "cron(17 3 ? * MON,THU *)"
"""Two pings in a row may be lost, so none is kept for people to look at."""


class PingSchedules(Construct):
    """EventBridge Scheduler → each function. ``functions``: by their states' names."""

    def __init__(
        self, scope: Construct, arns: Arns, functions: Mapping[str, lambda_.IFunction]
    ) -> None:
        super().__init__(scope, "Pings")
        names, pinged = arns.names, [name for name in PINGED if name in functions]
        role = exact_role(
            self,
            "Role",
            service="scheduler",
            source=arns.schedule_group(),
            description=f"Keeps the functions of {names.service} active",
            statements=[allow("lambda:InvokeFunction", *map(arns.function, pinged))],
        )
        for name in pinged:
            scheduler.CfnSchedule(
                self,
                name,
                name=names.ping(name),
                description="Keeps the function active; the call does nothing",
                schedule_expression=_TWICE_A_WEEK,
                flexible_time_window=scheduler.CfnSchedule.FlexibleTimeWindowProperty(mode="OFF"),
                state="ENABLED",
                target=scheduler.CfnSchedule.TargetProperty(
                    arn=functions[name].function_arn, role_arn=role.role_arn, input=json.dumps(PING)
                ),
            )


# The schedule that deploys the current revision again, as a canary.


REQUEST = {
    "taskDefinition": "current",
    "deploymentConfig": "CodeDeployDefault.ECSCanary10Percent5Minutes",
    "description": "scheduled canary",
    "initiator": "schedule",
    "whenBusy": "skip",
    "approval": False,
}


class CanarySchedule(Construct):
    """EventBridge Scheduler → the state machine ``deploy``.

    Scheduler chooses the names of the executions, so no two are the same. If a start fails, it is
    tried again for an hour. Then the request goes to the queue ``undelivered``.
    """

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        arns: Arns,
        undelivered: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "Schedule")
        settings = configuration.schedule
        role = exact_role(
            self,
            "Role",
            service="scheduler",
            source=arns.schedule_group(),
            description=f"Starts {names.deploy} on a schedule",
            statements=[
                allow("states:StartExecution", arns.state_machine(names.deploy)),
                allow("sqs:SendMessage", arns.undelivered()),
            ],
        )
        scheduler.CfnSchedule(
            self,
            "Canary",
            name=names.canary,
            description=f"Deploys the current revision of {names.service} again, as a canary, "
            "unless another deployment is under way. See [schedule] in quorumshift.toml",
            schedule_expression=settings.expression,
            schedule_expression_timezone=settings.time_zone,
            flexible_time_window=_window(settings.window_minutes),
            state="ENABLED" if settings.enabled else "DISABLED",
            target=scheduler.CfnSchedule.TargetProperty(
                arn=arns.state_machine(names.deploy),
                role_arn=role.role_arn,
                input=json.dumps(REQUEST),
                dead_letter_config=scheduler.CfnSchedule.DeadLetterConfigProperty(
                    arn=undelivered.queue_arn
                ),
                retry_policy=scheduler.CfnSchedule.RetryPolicyProperty(
                    maximum_event_age_in_seconds=3600, maximum_retry_attempts=10
                ),
            ),
        )


def _window(minutes: int) -> scheduler.CfnSchedule.FlexibleTimeWindowProperty:
    if not minutes:
        return scheduler.CfnSchedule.FlexibleTimeWindowProperty(mode="OFF")
    return scheduler.CfnSchedule.FlexibleTimeWindowProperty(
        mode="FLEXIBLE", maximum_window_in_minutes=minutes
    )
