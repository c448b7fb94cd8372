"""Creates the topic, the alarms and the dashboard of a service."""

from __future__ import annotations

from urllib.parse import quote

from aws_cdk import Aws, Duration, RemovalPolicy, Stack
from aws_cdk import aws_cloudwatch as cloudwatch
from aws_cdk import aws_cloudwatch_actions as actions
from aws_cdk import aws_iam as iam
from aws_cdk import aws_kms as kms
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_sns as sns
from aws_cdk import aws_sns_subscriptions as subscriptions
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from infra.permissions.grants import Arns
from infra.resources import TargetGroupNames, TrafficResources
from quorumshift.config import Configuration
from quorumshift.config.settings import evidence_group
from quorumshift.domain.deployment import poll as polled
from quorumshift.domain.deployment.poll import DIMENSION, NAMESPACE
from quorumshift.domain.recovery.gaps import METRIC
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.names import KEEP, Names

_USE = ("kms:Decrypt", "kms:GenerateDataKey*")
_STOPS = (
    "Any deployment in progress is stopped and rolled back. Run `quorumshift status` to see which "
    "version is serving traffic."
)
_ENDS = {"ExecutionsFailed": ("failed", "failed"), "ExecutionsTimedOut": ("late", "timed out")}
_DEPLOY = (
    "Run `quorumshift watch` to see what happened, and `quorumshift status` to see which version "
    "is running. A rolled-back deployment also counts as failed. If you received no other "
    "notification, the Lambda functions are unable to run."
)
_HANDOVER = (
    "Run `quorumshift plan` to see which nodes are voters, and `quorumshift status` for the "
    "deployment's progress. An unfinished deployment rolls back automatically. Do not stop a "
    "voter's task."
)
_PERIOD = Duration.minutes(1)


def target_metric(
    traffic: TrafficResources,
    group: TargetGroupNames,
    name: str,
    statistic: str,
    period: Duration,
    label: str | None = None,
) -> cloudwatch.Metric:
    """Return a target group's metric. ``name``: as in the User Guide for Application Load
    Balancers, "CloudWatch metrics". The dimensions are the last parts of ARNs."""
    return cloudwatch.Metric(
        namespace="AWS/ApplicationELB",
        metric_name=name,
        dimensions_map={"TargetGroup": group.full_name, "LoadBalancer": traffic.balancer},
        statistic=statistic,
        period=period,
        label=label,
    )


class NotificationTopic(Construct):
    """The SNS ``topic`` to which functions and alarms publish, with its subscriptions. Nothing is
    created for a topic of the team's own."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
    ) -> None:
        super().__init__(scope, "Notifications")
        if configuration.notifications.topic:
            arn = Stack.of(self).format_arn(service="sns", resource=names.topic)
            self.topic = sns.Topic.from_topic_arn(self, "Topic", arn)
            return
        self.topic = sns.Topic(
            self,
            "Topic",
            topic_name=names.topic,
            display_name=f"Deployments of {names.service}"[:100],  # the limit of SNS
            enforce_ssl=True,
            master_key=self._key(names),
        )
        # A policy of our own replaces the default policy, which lets the account's alarms publish.
        self.topic.add_to_resource_policy(
            iam.PolicyStatement(
                sid="Alarms",
                principals=[iam.ServicePrincipal("cloudwatch.amazonaws.com")],
                actions=["sns:Publish"],
                resources=[self.topic.topic_arn],
                conditions={"StringEquals": {"aws:SourceAccount": Aws.ACCOUNT_ID}},
            )
        )
        if configuration.notifications.email:
            self.topic.add_subscription(
                subscriptions.EmailSubscription(configuration.notifications.email)
            )

    def post_to(self, function: lambda_.IFunction, undelivered: sqs.IQueue) -> None:
        """Call ``function`` for every message. ``undelivered``: keeps a message if that fails."""
        self.topic.add_subscription(
            subscriptions.LambdaSubscription(function, dead_letter_queue=undelivered)
        )

    def _key(self, names: Names) -> kms.Key:
        """The topic's own key, which costs a dollar a month. The policy of AWS's key for SNS does
        not allow CloudWatch to use it, and cannot be changed (Amazon SNS Developer Guide, "Enable
        compatibility between event sources from AWS services and encrypted topics")."""
        key = kms.Key(
            self,
            "Key",
            description=f"Messages in the topic {names.topic}",
            enable_key_rotation=True,
            removal_policy=RemovalPolicy.DESTROY,  # a topic stores no messages
        )
        key.add_to_resource_policy(
            iam.PolicyStatement(
                sid="Publishers",
                principals=[iam.ServicePrincipal("cloudwatch.amazonaws.com")],
                actions=list(_USE),
                # Without a condition, as on that page. The policy of the topic decides whose alarms
                # may publish.
                resources=["*"],
            )
        )
        # As in AWS's key for SNS: whoever may publish to the topic needs no permission for the key.
        key.add_to_resource_policy(
            iam.PolicyStatement(
                sid="ThroughTheTopic",
                principals=[iam.AnyPrincipal()],
                actions=list(_USE),
                resources=["*"],
                conditions={
                    "StringEquals": {
                        "kms:CallerAccount": Aws.ACCOUNT_ID,
                        "kms:ViaService": f"sns.{Aws.REGION}.amazonaws.com",
                    }
                },
            )
        )
        return key


class DeploymentAlarms(Construct):
    """The alarms that stop a deployment: response time, failed requests and unhealthy hosts.

    Each colour has its own. The two target groups swap roles with every deployment, so alarms
    for one group would watch an empty one half of the time. An empty group sends no data, and
    missing data fires no alarm.

    ``names``: the names of these alarms and of the team's own alarms.
    """

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        traffic: TrafficResources,
        topic: sns.ITopic,
    ) -> None:
        super().__init__(scope, "Alarms")
        self._configuration, self._traffic = configuration, traffic
        self._made: list[cloudwatch.Alarm] = []
        for colour, group in (("blue", traffic.blue), ("green", traffic.green)):
            self._add_those_of(colour, group)
        if configuration.notifications.alarms:
            for alarm in self._made:
                alarm.add_alarm_action(actions.SnsAction(topic))
        self.names = [*(alarm.alarm_name for alarm in self._made), *configuration.alarms.own]

    def _add_those_of(self, colour: str, group: TargetGroupNames) -> None:
        settings = self._configuration.alarms
        period = Duration.seconds(settings.period_seconds)
        self._add(
            f"{colour}-response-time",
            target_metric(self._traffic, group, "TargetResponseTime", "Average", period),
            settings.response_time_seconds,
            f"The {colour} target group's average response time is above "
            f"{settings.response_time_seconds:g} s.",
        )
        self._add(
            f"{colour}-failed-requests",
            self._failed_percent(group, period),
            settings.failed_percent,
            f"More than {settings.failed_percent:g}% of requests to the {colour} target group "
            "returned a 5xx error.",
        )
        self._add(
            f"{colour}-unhealthy-hosts",
            target_metric(self._traffic, group, "UnHealthyHostCount", "Maximum", period),
            settings.unhealthy_hosts,
            f"The {colour} target group has more than {settings.unhealthy_hosts} unhealthy hosts.",
        )

    def _failed_percent(self, group: TargetGroupNames, period: Duration) -> cloudwatch.IMetric:
        """Return the percentage of 5xx responses. Fewer than three count as none: they do not prove
        a bad version. A period without any has no data, as the load balancer reports no zero."""
        return cloudwatch.MathExpression(
            expression="IF(failed > 2, 100 * failed / requests, 0)",
            using_metrics={
                name: target_metric(self._traffic, group, metric, "Sum", period)
                for name, metric in (
                    ("failed", "HTTPCode_Target_5XX_Count"),
                    ("requests", "RequestCount"),
                )
            },
            label="failed requests, percent",
            period=period,
        )

    def _add(
        self, name: str, metric: cloudwatch.IMetric, threshold: float, description: str
    ) -> None:
        self._made.append(
            cloudwatch.Alarm(
                self,
                "".join(word.title() for word in name.split("-")),
                alarm_name=f"{self._configuration.service.name}-{name}",
                alarm_description=f"{description} {_STOPS}",
                metric=metric,
                threshold=threshold,
                evaluation_periods=self._configuration.alarms.evaluation_periods,
                comparison_operator=cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
                treat_missing_data=cloudwatch.TreatMissingData.NOT_BREACHING,
            )
        )


class OperatingAlarms(Construct):
    """The alarms for the operator: an execution has failed, an event was lost, or the guard has
    a gap. They work even if our functions cannot run, and always publish to the topic. None of
    them stops a deployment. ``cleans_up``: the function that acts after a failed execution."""

    def __init__(
        self,
        scope: Construct,
        names: Names,
        arns: Arns,
        queue: sqs.IQueue,
        topic: sns.ITopic,
        *,
        cleans_up: str = "the watchdog function",
    ) -> None:
        super().__init__(scope, "OperatingAlarms")
        self._topic = topic
        machines = (("Deploy", names.deploy, _DEPLOY), ("Handover", names.handover, _HANDOVER))
        for construct, machine, next_ in machines:
            for metric, (word, said) in _ENDS.items():
                self._add(
                    f"{construct}{word.title()}",
                    f"{machine}-{word}",
                    f"An execution of {machine} {said}. {next_}",
                    cloudwatch.Metric(
                        namespace="AWS/States",
                        metric_name=metric,
                        dimensions_map={"StateMachineArn": arns.state_machine(machine)},
                        statistic="Sum",
                        period=Duration.minutes(1),
                    ),
                )
        self._add(
            "Undelivered",
            names.undelivered,
            "An event or notification could not be delivered, and will stay in the dead-letter "
            "queue for 14 days. To read it, run: aws sqs receive-message --queue-url $(aws sqs "
            f"get-queue-url --queue-name {names.undelivered} --query QueueUrl --output text). If "
            f"{cleans_up} failed, check `quorumshift status` for leftover locks or voters.",
            queue.metric_approximate_number_of_messages_visible(
                statistic="Maximum", period=Duration.minutes(1)
            ),
        )
        unguarded = self._add(
            "Unguarded",
            names.unguarded,
            "The cluster has lost its quorum, or quorumshift cannot protect it. With blue/green, "
            "traffic may be going to the wrong tasks instead. "
            "Run `quorumshift status` and `quorumshift doctor` to find the cause. "
            "If this alarm has no data, the "
            f"{names.function(KEEP)} function is not running, so check its logs and the "
            f"{names.reconciler} schedule. Existing locks last for at least half of "
            "raft.lock_minutes after the function stops.",
            cloudwatch.Metric(
                namespace=NAMESPACE,
                metric_name=METRIC,
                dimensions_map={DIMENSION: names.store},
                statistic="Maximum",
                period=Duration.seconds(EVERY_SECONDS),
            ),
            cloudwatch.TreatMissingData.MISSING,
        )
        # Not BREACHING, which would fire in each new stack. An alarm begins without data, and acts
        # only when its state changes.
        unguarded.add_insufficient_data_action(actions.SnsAction(topic))
        unguarded.add_ok_action(actions.SnsAction(topic))  # resolves the pager's incident
        self._unguarded = unguarded

    def send_all_clears(self) -> None:
        """Have each alarm publish its return to OK too."""
        for alarm in self.node.children:
            if isinstance(alarm, cloudwatch.Alarm) and alarm is not self._unguarded:
                alarm.add_ok_action(actions.SnsAction(self._topic))

    def _add(
        self,
        construct: str,
        name: str,
        said: str,
        metric: cloudwatch.Metric,
        missing: cloudwatch.TreatMissingData = cloudwatch.TreatMissingData.NOT_BREACHING,
    ) -> cloudwatch.Alarm:
        alarm = cloudwatch.Alarm(
            self,
            construct,
            alarm_name=name,
            alarm_description=said,
            metric=metric,
            threshold=0,
            evaluation_periods=1,
            comparison_operator=cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
            treat_missing_data=missing,
        )
        alarm.add_alarm_action(actions.SnsAction(self._topic))
        return alarm


class Dashboard(Construct):
    """The service's dashboard: executions, the Raft cluster during deployments, and the traffic
    if deployments shift it."""

    def __init__(
        self, scope: Construct, names: Names, arns: Arns, traffic: TrafficResources | None
    ) -> None:
        super().__init__(scope, "Dashboard")
        self._names, self._arns = names, arns
        words = self._words(has_hooks=traffic is not None)
        executions = _graph("Deployment executions", self._executions())
        tolerance = _graph(
            "Failure tolerance (nodes)",
            [self._polled(polled.TOLERANCE, "Minimum", Duration.seconds(EVERY_SECONDS))],
        )
        beside = self._traffic_graphs(traffic) if traffic else [tolerance]
        cloudwatch.Dashboard(
            self,
            "Page",
            dashboard_name=names.dashboard(Aws.REGION),
            widgets=[
                [cloudwatch.TextWidget(markdown=words, width=24, height=3)],
                [executions, *beside],  # three graphs fill a row
                [
                    _graph("Raft voters", [self._polled(polled.VOTERS, "Minimum")]),
                    _graph("Leader changes", [self._polled(polled.LEADER_CHANGES, "Sum")]),
                    _graph("Replication lag (log entries)", [self._polled(polled.LAG, "Maximum")]),
                ],
            ],
        )

    def _traffic_graphs(self, traffic: TrafficResources) -> list[cloudwatch.IWidget]:
        colours = {"blue": traffic.blue, "green": traffic.green}

        def of_both(metric: str, statistic: str) -> list[cloudwatch.IMetric]:
            return [
                target_metric(traffic, group, metric, statistic, _PERIOD, label=colour)
                for colour, group in colours.items()
            ]

        green = self._polled(polled.GREEN_TRAFFIC, "Maximum")
        return [
            _graph("Traffic to green tasks (%)", [green]),
            _graph("5xx responses", of_both("HTTPCode_Target_5XX_Count", "Sum")),
            _graph("Requests", of_both("RequestCount", "Sum")),
            _graph("Response time (seconds)", of_both("TargetResponseTime", "Average")),
            _graph("Healthy hosts", of_both("HealthyHostCount", "Minimum")),
        ]

    def _words(self, *, has_hooks: bool) -> str:
        """Write the dashboard's text. Its links stay in CloudWatch, so any partition works."""
        group = quote(evidence_group(self._names.store), safe="").replace("%", "$25")
        machines = f"State machine: `{self._names.deploy}`. [Evidence log]"
        if has_hooks:
            both = f"`{self._names.deploy}`, `{self._names.handover}`"
            machines = f"State machines: {both}. [Hook results]"
        return (
            f"**{self._names.service}**: Show the current state with `quorumshift status`. Follow "
            "a deployment with `quorumshift watch`, or cancel it and roll back with `quorumshift "
            "stop`. Return to the previous revision with `quorumshift rollback`. Preview a "
            "deployment's steps with `quorumshift plan`. "
            f"{machines}(#logsV2:log-groups/log-group/{group}), "
            f"[alarms](#alarmsV2:?search={self._names.root})"
        )

    def _executions(self) -> list[cloudwatch.IMetric]:
        machine = self._arns.state_machine(self._names.deploy)
        return [
            cloudwatch.Metric(
                namespace="AWS/States",
                metric_name=f"Executions{end}",
                dimensions_map={"StateMachineArn": machine},
                statistic="Sum",
                period=_PERIOD,
                label=end.lower(),
            )
            for end in ("Started", "Succeeded", "Failed", "TimedOut", "Aborted")
        ]

    def _polled(
        self, metric: str, statistic: str, period: Duration = _PERIOD
    ) -> cloudwatch.IMetric:
        return cloudwatch.Metric(
            namespace=polled.NAMESPACE,
            metric_name=metric,
            dimensions_map={polled.DIMENSION: self._names.store},
            statistic=statistic,
            period=period,
        )


def _graph(title: str, metrics: list[cloudwatch.IMetric]) -> cloudwatch.IWidget:
    return cloudwatch.GraphWidget(title=title, left=metrics, width=8)
