"""Checks that somebody receives the notifications, and that the canary is scheduled."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.adapters.aws.client import paginate
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query, read_identity

_UNHEARD = "no one would be alerted to a rollback or a lost quorum in production"
_ADD_RECIPIENT = (
    "set notifications.email or notifications.slack_secret, or subscribe to the SNS topic"
)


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
    found = paginate(sns.list_subscriptions_by_topic, "Subscriptions", "NextToken", TopicArn=arn)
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
    missing = f"SNS topic {expected.names.topic} not found"
    not_yet = ""
    if expected.configuration.notifications.topic:
        fix = "create the topic in this account and region, or correct notifications.topic"
        topic = checks.value(facts[read_topic], "topic", missing, fix)
    else:
        not_yet = pending.deployment or expected.why_new(lambda keys: keys.names.topic)
        topic = checks.value(facts[read_topic], "topic", missing, checks.redeploy, not_yet)
    if not_yet and facts[read_topic].absent and _lacks_recipient(expected, not_yet):
        checks.warn("subscriptions", _UNHEARD, _ADD_RECIPIENT)
        return
    if topic is None:
        checks.skip(not_yet or because("the SNS topic is missing or unreadable"), "subscriptions")
        return
    if topic.key.endswith("alias/aws/sns"):
        seen = (
            f"{expected.names.topic} is encrypted with the AWS managed key for SNS, so CloudWatch "
            "alarms can't publish to it"
        )
        checks.fail(
            "topic", seen, "encrypt the topic with a KMS key that cloudwatch.amazonaws.com can use"
        )
    else:
        checks.ok("topic", expected.names.topic)
    name, seen = "subscriptions", f"{topic.confirmed} confirmed, {topic.pending} pending"
    email = expected.configuration.notifications.email
    subscribes = email and expected.why_new(lambda keys: keys.notifications.email)
    if subscribes and not topic.confirmed:
        checks.skip(f"after the stack update, confirm the subscription email sent to {email}", name)
    elif topic.confirmed or topic.pending or email:
        effect = "" if topic.confirmed else (", so no one receives notifications")
        fix = (
            f"follow the link in the confirmation email sent to {email or 'the subscriber'}, or "
            "subscribe to the topic"
        )
        checks.require(topic.confirmed > 0, name, f"{seen}{effect}", fix)
    elif _lacks_recipient(expected, pending.deployment):
        checks.warn(name, _UNHEARD, _ADD_RECIPIENT)
    else:
        checks.skip(
            "no one receives notifications, because the topic has no subscriptions and "
            "notifications.email is not set",
            name,
        )


def _lacks_recipient(expected: Expected, not_yet: str) -> bool:
    """Whether this is production, and the next stack update won't add a subscriber either."""
    keys = expected.configuration.notifications
    is_pending = not_yet or expected.why_new(lambda keys: keys.notifications.slack_secret)
    will_subscribe = is_pending and (keys.email or keys.slack_secret)
    return expected.configuration.environment.is_kept and not will_subscribe


@check("schedule")
def check_schedule(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the canary's schedule exists."""
    if not expected.configuration.schedule.enabled:
        checks.not_applicable("schedule.enabled is false", "canary")
        return
    missing = f"schedule {expected.names.canary} not found"
    not_yet = pending.deployment or expected.why_new(lambda keys: keys.schedule.enabled)
    found = checks.value(facts[read_schedule], "canary", missing, checks.redeploy, not_yet)
    if found is not None and not found.enabled:
        checks.skip("the schedule is disabled in AWS, although schedule.enabled is true", "canary")
    elif found is not None:
        checks.ok("canary", found.expression)
