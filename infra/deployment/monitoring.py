"""Creates the topic, the alarms and the dashboard of a service.

``names.root`` is the prefix of the resources' names. ``names.store`` identifies the service in
quorumshift's own metrics and in the evidence log's name.
"""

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

from quorumshift.config import Configuration
from quorumshift.config.settings import evidence_group
from quorumshift.domain.deployment import poll
from quorumshift.domain.deployment.poll import DIMENSION, NAMESPACE
from quorumshift.domain.messages.commands import add_name_to_commands
from quorumshift.domain.reconciler.gaps import GAPS_METRIC
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.names import KEEP, Names

from ..permissions.grants import Arns
from ..resources import TargetGroupNames, TrafficResources

_KEY_ACTIONS = ("kms:Decrypt", "kms:GenerateDataKey*")
_FAILURE_METRICS = {
    "ExecutionsFailed": ("failed", "failed"),
    "ExecutionsTimedOut": ("late", "timed out"),
}
"""Step Functions metric → the suffix of its alarm's name, and the wording in its description."""
_DEPLOY_ADVICE = (
    "Run `quorumshift watch` to see what happened, and `quorumshift status` to see which version "
    "is running. A rolled-back deployment also counts as failed. If you received no other "
    "notification, the Lambda functions are unable to run."
)
_HANDOVER_ADVICE = (
    "Run `quorumshift plan` to see which nodes are voters, and `quorumshift status` for the "
    "deployment's progress. An unfinished deployment rolls back automatically. Do not stop a "
    "voter's task."
)
_GRAPH_PERIOD = Duration.minutes(1)


def build_target_metric(
    traffic: TrafficResources,
    group: TargetGroupNames,
    name: str,
    statistic: str,
    period: Duration,
    label: str | None = None,
) -> cloudwatch.Metric:
    """Build a target group's metric. The User Guide for Application Load Balancers lists the names
    under "CloudWatch metrics". Each dimension is the last part of an ARN."""
    return cloudwatch.Metric(
        namespace="AWS/ApplicationELB",
        metric_name=name,
        dimensions_map={"TargetGroup": group.full_name, "LoadBalancer": traffic.balancer},
        statistic=statistic,
        period=period,
        label=label,
    )


class NotificationTopic(Construct):
    """The SNS ``topic`` to which functions and alarms publish, with its subscriptions. If the
    configuration names an existing topic, nothing is created."""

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
            master_key=self._create_key(names),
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

    def subscribe_function(self, function: lambda_.IFunction, dead_letters: sqs.IQueue) -> None:
        """Invoke ``function`` for every message, and queue the messages that can't be delivered."""
        self.topic.add_subscription(
            subscriptions.LambdaSubscription(function, dead_letter_queue=dead_letters)
        )

    def _create_key(self, names: Names) -> kms.Key:
        """Create the topic's KMS key, which costs a dollar a month.

        CloudWatch can't use the AWS managed key for SNS, whose policy can't be changed (Amazon SNS
        Developer Guide, "Enable compatibility between event sources from AWS services and encrypted
        topics").
        """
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
                actions=list(_KEY_ACTIONS),
                # There's no condition, as in that guide. The topic's policy decides whose alarms
                # may publish.
                resources=["*"],
            )
        )
        # As in AWS's key for SNS: whoever may publish to the topic needs no permission for the key.
        key.add_to_resource_policy(
            iam.PolicyStatement(
                sid="ThroughTheTopic",
                principals=[iam.AnyPrincipal()],
                actions=list(_KEY_ACTIONS),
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


def explain_firing_alarm(configuration: Configuration) -> str:
    """Return the advice for a firing alarm, with commands that need no configuration file."""
    advice = (
        "Run `quorumshift status` to see the service's state and any deployment, and "
        "`quorumshift logs` to see the tasks' logs."
    )
    return _add_environment(_add_name(advice, configuration.names), configuration.environment.name)


def _add_name(text: str, names: Names) -> str:
    """Make each quoted command work without a configuration file, if it can."""
    return add_name_to_commands(text, names.root, Aws.REGION)


def _add_environment(description: str, environment: str) -> str:
    """Name the environment in an alarm's description, which CloudWatch includes in its
    notifications. The alarm's name can't have it, because pagers filter on that."""
    return f"{description} Environment: {environment}."


class DeploymentAlarms(Construct):
    """The alarms that stop a deployment: response time, failed requests and unhealthy hosts.

    Each target group has its own alarms. The groups swap roles with every deployment, so alarms for
    only one would watch an empty group half of the time. An empty group sends no data, and missing
    data fires no alarm.

    ``names`` lists these alarms and the user's existing alarms from ``alarms.own``.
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
        self._alarms: list[cloudwatch.Alarm] = []
        for colour, group in (("blue", traffic.blue), ("green", traffic.green)):
            self._add_target_group_alarms(colour, group)
        if configuration.notifications.alarms:
            for alarm in self._alarms:
                alarm.add_alarm_action(actions.SnsAction(topic))
        self.names = [*(alarm.alarm_name for alarm in self._alarms), *configuration.alarms.own]

    def _add_target_group_alarms(self, colour: str, group: TargetGroupNames) -> None:
        settings = self._configuration.alarms
        period = Duration.seconds(settings.period_seconds)
        self._add_alarm(
            f"{colour}-response-time",
            build_target_metric(self._traffic, group, "TargetResponseTime", "Average", period),
            settings.response_time_seconds,
            f"The {colour} target group's average response time is above "
            f"{settings.response_time_seconds:g} s.",
        )
        self._add_alarm(
            f"{colour}-failed-requests",
            self._build_failed_percent_metric(group, period),
            settings.failed_percent,
            f"More than {settings.failed_percent:g}% of requests to the {colour} target group "
            "returned a 5xx error.",
        )
        self._add_alarm(
            f"{colour}-unhealthy-hosts",
            build_target_metric(self._traffic, group, "UnHealthyHostCount", "Maximum", period),
            settings.unhealthy_hosts,
            f"The {colour} target group has more than {settings.unhealthy_hosts} unhealthy hosts.",
        )

    def _build_failed_percent_metric(
        self, group: TargetGroupNames, period: Duration
    ) -> cloudwatch.IMetric:
        """Build the metric for the percentage of 5xx responses.

        Fewer than three errors count as 0%, because they don't prove that a version is bad. A
        period without errors has no data, because the load balancer doesn't report zeros.
        """
        return cloudwatch.MathExpression(
            expression="IF(failed > 2, 100 * failed / requests, 0)",
            using_metrics={
                name: build_target_metric(self._traffic, group, metric, "Sum", period)
                for name, metric in (
                    ("failed", "HTTPCode_Target_5XX_Count"),
                    ("requests", "RequestCount"),
                )
            },
            label="failed requests, percent",
            period=period,
        )

    def _add_alarm(
        self, name: str, metric: cloudwatch.IMetric, threshold: float, description: str
    ) -> None:
        self._alarms.append(
            cloudwatch.Alarm(
                self,
                "".join(word.title() for word in name.split("-")),
                alarm_name=f"{self._configuration.service.name}-{name}",
                alarm_description=f"{description} Any deployment in progress is rolled back. "
                f"{explain_firing_alarm(self._configuration)}",
                metric=metric,
                threshold=threshold,
                evaluation_periods=self._configuration.alarms.evaluation_periods,
                comparison_operator=cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
                treat_missing_data=cloudwatch.TreatMissingData.NOT_BREACHING,
            )
        )


class OperatingAlarms(Construct):
    """The alarms for the operator: an execution failed, an event was lost, or the quorum is lost or
    unprotected.

    They work even if our functions can't run, always publish to the topic, and never stop a
    deployment. ``cleanup_function`` names the function that cleans up after a failed execution, for
    use in an alarm's description.
    """

    def __init__(
        self,
        scope: Construct,
        names: Names,
        arns: Arns,
        dead_letters: sqs.IQueue,
        topic: sns.ITopic,
        *,
        environment: str,
        cleanup_function: str = "the watchdog function",
    ) -> None:
        super().__init__(scope, "OperatingAlarms")
        self._names, self._environment = names, environment
        self._topic = topic
        machines = (
            ("Deploy", names.deploy, _DEPLOY_ADVICE),
            ("Handover", names.handover, _HANDOVER_ADVICE),
        )
        for construct_id, machine, advice in machines:
            for metric, (suffix, outcome) in _FAILURE_METRICS.items():
                self._add_alarm(
                    f"{construct_id}{suffix.title()}",
                    f"{machine}-{suffix}",
                    f"An execution of {machine} {outcome}. {advice}",
                    cloudwatch.Metric(
                        namespace="AWS/States",
                        metric_name=metric,
                        dimensions_map={"StateMachineArn": arns.state_machine(machine)},
                        statistic="Sum",
                        period=Duration.minutes(1),
                    ),
                )
        self._add_alarm(
            "Undelivered",
            names.undelivered,
            "An event or notification could not be delivered, and will stay in the dead-letter "
            "queue for 14 days. To read it, run: aws sqs receive-message --queue-url $(aws sqs "
            f"get-queue-url --queue-name {names.undelivered} --query QueueUrl --output text). If "
            f"{cleanup_function} failed, check `quorumshift status` for leftover locks or voters.",
            dead_letters.metric_approximate_number_of_messages_visible(
                statistic="Maximum", period=Duration.minutes(1)
            ),
        )
        unguarded = self._add_alarm(
            "Unguarded",
            names.unguarded,
            "The cluster has lost its quorum, or quorumshift cannot protect it. With blue/green, "
            "traffic may be going to the wrong tasks instead. "
            "Run `quorumshift status`, `quorumshift logs` and `quorumshift doctor` to find the "
            "cause. "
            "If this alarm has no data, the "
            f"{names.function(KEEP)} function is not running, so check its logs and the "
            f"{names.reconciler} schedule. Existing locks last for at least half of "
            "raft.lock_minutes after the function stops.",
            cloudwatch.Metric(
                namespace=NAMESPACE,
                # Counts the problems that remain after each run of the periodic reconciler.
                metric_name=GAPS_METRIC,
                dimensions_map={DIMENSION: names.store},
                statistic="Maximum",
                period=Duration.seconds(RECONCILER_INTERVAL_SECONDS),
            ),
            cloudwatch.TreatMissingData.MISSING,
        )
        # Treating missing data as BREACHING would fire in every new stack. This action doesn't,
        # because an alarm starts in INSUFFICIENT_DATA and acts only when its state changes.
        unguarded.add_insufficient_data_action(actions.SnsAction(topic))
        unguarded.add_ok_action(actions.SnsAction(topic))  # resolves the pager's incident
        self._unguarded = unguarded

    def add_ok_notifications(self) -> None:
        """Make each alarm also notify the topic when it returns to OK. ``Unguarded`` already
        does."""
        for alarm in self.node.children:
            if isinstance(alarm, cloudwatch.Alarm) and alarm is not self._unguarded:
                alarm.add_ok_action(actions.SnsAction(self._topic))

    def _add_alarm(
        self,
        construct_id: str,
        name: str,
        description: str,
        metric: cloudwatch.Metric,
        missing_data: cloudwatch.TreatMissingData = cloudwatch.TreatMissingData.NOT_BREACHING,
    ) -> cloudwatch.Alarm:
        """Add an alarm that notifies the topic as soon as ``metric`` is above zero."""
        alarm = cloudwatch.Alarm(
            self,
            construct_id,
            alarm_name=name,
            alarm_description=_add_environment(
                _add_name(description, self._names), self._environment
            ),
            metric=metric,
            threshold=0,
            evaluation_periods=1,
            comparison_operator=cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
            treat_missing_data=missing_data,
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
        header = _add_name(self._format_header(has_hooks=traffic is not None), names)
        executions = _build_graph("Deployment executions", self._build_execution_metrics())
        tolerance = _build_graph(
            "Failure tolerance (nodes)",
            [
                self._build_custom_metric(
                    poll.TOLERANCE, "Minimum", Duration.seconds(RECONCILER_INTERVAL_SECONDS)
                )
            ],
        )
        engine_graphs = self._build_traffic_graphs(traffic) if traffic else [tolerance]
        cloudwatch.Dashboard(
            self,
            "Page",
            dashboard_name=names.dashboard(Aws.REGION),
            widgets=[
                [cloudwatch.TextWidget(markdown=header, width=24, height=3)],
                [executions, *engine_graphs],  # three graphs fill a row
                [
                    _build_graph(
                        "Raft voters", [self._build_custom_metric(poll.VOTERS, "Minimum")]
                    ),
                    _build_graph(
                        "Leader changes", [self._build_custom_metric(poll.LEADER_CHANGES, "Sum")]
                    ),
                    _build_graph(
                        "Replication lag (log entries)",
                        [self._build_custom_metric(poll.LAG, "Maximum")],
                    ),
                ],
            ],
        )

    def _build_traffic_graphs(self, traffic: TrafficResources) -> list[cloudwatch.IWidget]:
        groups = {"blue": traffic.blue, "green": traffic.green}

        def build_metrics(metric: str, statistic: str) -> list[cloudwatch.IMetric]:
            return [
                build_target_metric(traffic, group, metric, statistic, _GRAPH_PERIOD, label=colour)
                for colour, group in groups.items()
            ]

        green_share = self._build_custom_metric(poll.GREEN_TRAFFIC, "Maximum")
        return [
            _build_graph("Traffic to green tasks (%)", [green_share]),
            _build_graph("5xx responses", build_metrics("HTTPCode_Target_5XX_Count", "Sum")),
            _build_graph("Requests", build_metrics("RequestCount", "Sum")),
            _build_graph("Response time (seconds)", build_metrics("TargetResponseTime", "Average")),
            _build_graph("Healthy hosts", build_metrics("HealthyHostCount", "Minimum")),
        ]

    def _format_header(self, *, has_hooks: bool) -> str:
        """Return the Markdown above the graphs: useful commands, and links to the log and alarms.

        The links are relative to the CloudWatch console, so they work in any AWS partition.
        ``has_hooks`` is true for blue/green, whose hooks write their results to the evidence log.
        """
        # The console's URL fragments write the % of an escape as $25.
        encoded_group = quote(evidence_group(self._names.store), safe="").replace("%", "$25")
        machines_and_link_label = f"State machine: `{self._names.deploy}`. [Evidence log]"
        if has_hooks:
            machine_names = f"`{self._names.deploy}`, `{self._names.handover}`"
            machines_and_link_label = f"State machines: {machine_names}. [Hook results]"
        return (
            f"**{self._names.service}**: Show the current state with `quorumshift status`. Follow "
            "a deployment with `quorumshift watch`, or cancel it and roll back with `quorumshift "
            "stop`. Return to the previous revision with `quorumshift rollback`. Preview a "
            "deployment's steps with `quorumshift plan`. "
            f"{machines_and_link_label}(#logsV2:log-groups/log-group/{encoded_group}), "
            f"[alarms](#alarmsV2:?search={self._names.root})"
        )

    def _build_execution_metrics(self) -> list[cloudwatch.IMetric]:
        machine = self._arns.state_machine(self._names.deploy)
        return [
            cloudwatch.Metric(
                namespace="AWS/States",
                metric_name=f"Executions{status}",
                dimensions_map={"StateMachineArn": machine},
                statistic="Sum",
                period=_GRAPH_PERIOD,
                label=status.lower(),
            )
            for status in ("Started", "Succeeded", "Failed", "TimedOut", "Aborted")
        ]

    def _build_custom_metric(
        self, metric: str, statistic: str, period: Duration = _GRAPH_PERIOD
    ) -> cloudwatch.IMetric:
        """Build one of the metrics that quorumshift's own functions publish for this service."""
        return cloudwatch.Metric(
            namespace=poll.NAMESPACE,
            metric_name=metric,
            dimensions_map={poll.DIMENSION: self._names.store},
            statistic=statistic,
            period=period,
        )


def _build_graph(title: str, metrics: list[cloudwatch.IMetric]) -> cloudwatch.IWidget:
    return cloudwatch.GraphWidget(title=title, left=metrics, width=8)
