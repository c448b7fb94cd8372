"""The SNS topic for messages to people, and its subscriptions."""

from __future__ import annotations

from aws_cdk import Aws, RemovalPolicy
from aws_cdk import aws_iam as iam
from aws_cdk import aws_kms as kms
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_sns as sns
from aws_cdk import aws_sns_subscriptions as subscriptions
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.names import Names

_USE = ("kms:Decrypt", "kms:GenerateDataKey*")


class NotificationTopic(Construct):
    """``topic``: functions and alarms publish to it."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
    ) -> None:
        super().__init__(scope, "Notifications")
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
