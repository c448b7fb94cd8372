"""Checks that someone receives the notifications, and that the scheduled canary deployment is set
up.

``expected.why_new(setting)`` returns a reason to skip a check if the next stack update changes that
setting, and otherwise an empty string.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.

Here, the *canary* is a scheduled redeployment of the current revision, not the first new node.
"""

from dataclasses import dataclass

from quorumshift.adapters.aws.sns import count_subscriptions
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query, read_identity
from quorumshift.doctor.resource_types import SCHEDULE, TOPIC, describe_resource

SUBSCRIPTIONS_CHECK = "subscriptions"
_NO_RECIPIENT_WARNING = "no one would be alerted to a rollback or a lost quorum in production"
_ADD_RECIPIENT = (
    "set notifications.email or notifications.slack_secret, or subscribe to the SNS topic"
)


@dataclass(frozen=True, slots=True)
class Topic:
    """The SNS topic's numbers of subscriptions in each state, and its KMS key, if any."""

    confirmed: int
    pending: int
    unsubscribed: int = 0
    key: str = ""


@dataclass(frozen=True, slots=True)
class Canary:
    """The schedule of the canary. ``target``: the ARN of what it starts."""

    enabled: bool
    expression: str
    target: str


@query("sns:GetTopicAttributes", "sns:ListSubscriptionsByTopic")
def read_topic(aws: Aws) -> Topic | None:
    """Read the topic's KMS key and count its subscriptions."""
    arn = aws[read_identity].required.arn_of("sns", aws.expected.names.topic)
    if (topic := describe_resource(aws, TOPIC, arn)) is None:
        return None
    key = topic.get("Attributes", {}).get("KmsMasterKeyId", "")
    return Topic(*count_subscriptions(aws("sns"), arn), key)


@query("scheduler:GetSchedule")
def read_schedule(aws: Aws) -> Canary | None:
    """Read the canary's schedule, if it is configured."""
    if not aws.expected.configuration.schedule.enabled:
        return None
    if (response := describe_resource(aws, SCHEDULE, aws.expected.names.canary)) is None:
        return None
    enabled = response["State"] == "ENABLED"
    return Canary(enabled, str(response["ScheduleExpression"]), response["Target"]["Arn"])


@check("notifications")
def check_notifications(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the SNS topic exists, that alarms can publish to it, and that it has a confirmed
    subscription.

    Having only unconfirmed recipients is a failure. Having none at all is a warning in production,
    and a SKIP elsewhere.
    """
    missing = f"SNS topic {expected.names.topic} not found"
    pending_reason = ""
    if expected.configuration.notifications.topic:  # the team's own topic, which no stack creates
        fix = "create the topic in this account and region, or correct notifications.topic"
        topic = checks.require_value(facts[read_topic], "topic", missing, fix)
    else:
        pending_reason = pending.deployment or expected.why_new(lambda config: config.names.topic)
        fix, resource = checks.advise_if_missing(), (TOPIC, expected.names.topic)
        topic = checks.require_value(
            facts[read_topic], "topic", missing, fix, pending_reason, resource
        )
    # The topic doesn't exist yet, but the configuration already shows that nobody will subscribe.
    if pending_reason and facts[read_topic].absent and _lacks_recipient(expected, pending_reason):
        checks.warn(SUBSCRIPTIONS_CHECK, _NO_RECIPIENT_WARNING, _ADD_RECIPIENT)
        return
    if topic is None:
        checks.skip(
            pending_reason or because("the SNS topic is missing or unreadable"), SUBSCRIPTIONS_CHECK
        )
        return
    if topic.key.endswith("alias/aws/sns"):
        finding = (
            f"{expected.names.topic} is encrypted with the AWS managed key for SNS, so CloudWatch "
            "alarms can't publish to it"
        )
        checks.fail(
            "topic",
            finding,
            "encrypt the topic with a KMS key that cloudwatch.amazonaws.com can use",
        )
    else:
        checks.ok("topic", expected.names.topic)
    name = SUBSCRIPTIONS_CHECK
    finding = f"{topic.confirmed} confirmed, {topic.pending} pending"
    email = expected.configuration.notifications.email
    update_adds_email = email and expected.why_new(lambda config: config.notifications.email)
    if update_adds_email and not topic.confirmed:
        checks.skip(f"after the stack update, confirm the subscription email sent to {email}", name)
    elif topic.unsubscribed and not (topic.confirmed or topic.pending):
        checks.fail(name, "every recipient has unsubscribed", "subscribe to the topic again")
    elif topic.confirmed or topic.pending or email:
        effect = "" if topic.confirmed else ", so no one receives notifications"
        fix = (
            f"follow the link in the confirmation email sent to {email or 'the subscriber'}, or "
            "subscribe to the topic"
        )
        checks.require(topic.confirmed > 0, name, f"{finding}{effect}", fix)
    elif _lacks_recipient(expected, pending.deployment):
        checks.warn(name, _NO_RECIPIENT_WARNING, _ADD_RECIPIENT)
    else:
        checks.skip(
            "no one receives notifications, because the topic has no subscriptions and "
            "notifications.email is not set",
            name,
        )


def _lacks_recipient(expected: Expected, pending_reason: str) -> bool:
    """Whether a topic without subscribers deserves a warning: this is production (``is_kept``), and
    the next stack update won't add a subscriber.

    ``pending_reason`` is non-empty if the topic or its stack has yet to be created.
    """
    notifications = expected.configuration.notifications
    is_pending = pending_reason or expected.why_new(
        lambda config: config.notifications.slack_secret
    )
    will_subscribe = is_pending and (notifications.email or notifications.slack_secret)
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
    pending_reason = pending.deployment or expected.why_new(lambda config: config.schedule.enabled)
    fix, resource = checks.advise_if_missing(), (SCHEDULE, expected.names.canary)
    schedule = checks.require_value(
        facts[read_schedule], "canary", missing, fix, pending_reason, resource
    )
    if schedule is not None and not schedule.enabled:
        checks.skip("the schedule is disabled in AWS, although schedule.enabled is true", "canary")
    elif schedule is not None:
        checks.ok("canary", schedule.expression)
