"""Creates the alarm for a task that is running out of memory."""

from aws_cdk import Duration
from aws_cdk import aws_cloudwatch as cloudwatch
from aws_cdk import aws_cloudwatch_actions as actions
from aws_cdk import aws_sns as sns
from constructs import Construct

from quorumshift.config import Configuration

_PERCENT = 85


def add_memory_alarm(scope: Construct, configuration: Configuration, topic: sns.ITopic) -> None:
    """Add it if the stacks create the service, whose tasks lose their data when they stop. It never
    stops a deployment, which may be the one that adds memory."""
    if configuration.adopt.service:
        return
    names = configuration.names
    alarm = cloudwatch.Alarm(
        scope,
        "MemoryAlarm",
        alarm_name=names.memory_alarm,
        alarm_description=f"A task of {names.service} uses more than {_PERCENT}% of its memory, "
        "and may lose its copy of the data if it runs out. Raise service.memory, and run "
        f"`quorumshift install --apply-settings`. Environment: {configuration.environment.name}.",
        metric=cloudwatch.Metric(
            namespace="AWS/ECS",
            metric_name="MemoryUtilization",
            dimensions_map={"ClusterName": names.cluster, "ServiceName": names.service},
            statistic="Maximum",
            period=Duration.minutes(1),
        ),
        threshold=_PERCENT,
        evaluation_periods=1,
        comparison_operator=cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
        treat_missing_data=cloudwatch.TreatMissingData.NOT_BREACHING,
    )
    alarm.add_alarm_action(actions.SnsAction(topic))
