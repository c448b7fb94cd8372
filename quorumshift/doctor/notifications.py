"""Checks that somebody receives the notifications, and that the canary is scheduled."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.adapters.aws.client import every
from quorumshift.doctor.checks import REDEPLOY, Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query, read_identity


@dataclass(frozen=True, slots=True)
class Topic:
    """The number of confirmed and of pending subscriptions of the topic."""

    confirmed: int
    pending: int
    key: str = ""


@dataclass(frozen=True, slots=True)
class Canary:
    """The schedule of the canary. ``target``: the ARN of what it starts."""

    enabled: bool
    expression: str
    target: str


@query(
    "sns:GetTopicAttributes",
    "sns:ListSubscriptionsByTopic",
    absent=["NotFound", "NotFoundException"],
)
def read_topic(aws: Aws) -> Topic:
    """Count the topic's subscriptions. One without an ARN was not confirmed yet (Amazon SNS API
    Reference, "ListSubscriptionsByTopic")."""
    sns, arn = aws("sns"), aws[read_identity].required.arn_of("sns", aws.expected.names.topic)
    key = sns.get_topic_attributes(TopicArn=arn).get("Attributes", {}).get("KmsMasterKeyId", "")
    found = every(sns.list_subscriptions_by_topic, "Subscriptions", "NextToken", TopicArn=arn)
    confirmed = [str(one["SubscriptionArn"]).startswith("arn:") for one in found]
    return Topic(confirmed.count(True), confirmed.count(False), key)


@query("scheduler:GetSchedule", absent=["ResourceNotFoundException"])
def read_schedule(aws: Aws) -> Canary | None:
    """Read the canary's schedule, if it is configured."""
    if not aws.expected.configuration.schedule.enabled:
        return None
    found = aws("scheduler").get_schedule(Name=aws.expected.names.canary)
    enabled = found["State"] == "ENABLED"
    return Canary(enabled, str(found["ScheduleExpression"]), found["Target"]["Arn"])


@check("notifications")
def check_notifications(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the topic has a confirmed subscription."""
    missing = f"there is no {expected.names.topic}"
    if expected.configuration.notifications.topic:
        fix = "create it in this account and region, or correct notifications.topic"
        topic = checks.value(facts[read_topic], "topic", missing, fix)
    else:
        topic = checks.value(facts[read_topic], "topic", missing, REDEPLOY, pending.deployment)
    if topic is None:
        checks.skip(because("the topic is not known"), "subscriptions")
        return
    if topic.key.endswith("alias/aws/sns"):
        seen = f"{expected.names.topic} has AWS's key for SNS, so no alarm can publish to it"
        checks.fail("topic", seen, "give it a key that cloudwatch.amazonaws.com may use")
    else:
        checks.ok("topic", expected.names.topic)
    name, seen = "subscriptions", f"{topic.confirmed} confirmed, {topic.pending} pending"
    email = expected.configuration.notifications.email
    if topic.confirmed or topic.pending or email:
        effect = "" if topic.confirmed else ": nobody gets messages"
        fix = (
            f"open the e-mail to {email or 'the subscriber'} and confirm, or subscribe to the topic"
        )
        checks.require(topic.confirmed > 0, name, f"{seen}{effect}", fix)
    else:
        checks.skip("none, and notifications.email is empty: nobody gets messages", name)


@check("schedule")
def check_schedule(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the canary's schedule exists."""
    if not expected.configuration.schedule.enabled:
        checks.skip("schedule.enabled is false", "canary")
        return
    missing = f"there is no {expected.names.canary}"
    found = checks.value(facts[read_schedule], "canary", missing, REDEPLOY, pending.deployment)
    if found is not None and not found.enabled:
        checks.skip("somebody switched it off, though schedule.enabled is true", "canary")
    elif found is not None:
        checks.ok("canary", found.expression)
