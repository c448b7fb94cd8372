"""Secrets, the topic and its subscriptions, and the schedule of the canary."""

from __future__ import annotations

from quorumshift.adapters.aws.client import every
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Canary, Topic
from quorumshift.doctor.lookup import Clients, look_up


def secret(clients: Clients, name: str) -> Fact[bool]:
    """Whether the secret can be used. Its value is not read."""

    def ask() -> bool:
        found = clients("secretsmanager").describe_secret(SecretId=name)
        return found.get("DeletedDate") is None

    return look_up(ask, "ResourceNotFoundException")


def topic(clients: Clients, arn: str) -> Fact[Topic]:
    """How many subscriptions the topic has. A subscription without an ARN was not confirmed yet
    (Amazon SNS API Reference, "ListSubscriptionsByTopic")."""

    def ask() -> Topic:
        sns = clients("sns")
        sns.get_topic_attributes(TopicArn=arn)
        found = [
            str(one["SubscriptionArn"]).startswith("arn:")
            for one in every(
                sns.list_subscriptions_by_topic, "Subscriptions", "NextToken", TopicArn=arn
            )
        ]
        return Topic(sum(found), len(found) - sum(found))

    return look_up(ask, "NotFound", "NotFoundException")


def schedule(clients: Clients, expected: Expected) -> Fact[Canary]:
    """The canary's schedule."""

    def ask() -> Canary:
        found = clients("scheduler").get_schedule(Name=expected.names.canary)
        return Canary(
            found["State"] == "ENABLED", str(found["ScheduleExpression"]), found["Target"]["Arn"]
        )

    return look_up(ask, "ResourceNotFoundException")
