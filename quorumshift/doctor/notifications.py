"""Whether people are told, and the schedule of the canary."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Group, because
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.stage import AGAIN, Stage


def notifications(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The topic and its subscriptions."""
    checks = Checklist("notifications")
    missing = f"there is no {expected.names.topic}"
    topic = checks.value(facts.topic, "topic", missing, AGAIN, stage.deployment)
    if topic is None:
        checks.skip(because("the topic is not known"), "subscriptions")
        return checks.group()
    checks.ok("topic", expected.names.topic)
    name, seen = "subscriptions", f"{topic.confirmed} confirmed, {topic.pending} pending"
    email = expected.configuration.notifications.email
    if topic.confirmed or topic.pending or email:
        told = "" if topic.confirmed else ": nobody gets messages"
        fix = (
            f"open the e-mail to {email or 'the subscriber'} and confirm, or subscribe to the topic"
        )
        checks.require(topic.confirmed > 0, name, f"{seen}{told}", fix)
    else:
        checks.skip("none, and notifications.email is empty: nobody gets messages", name)
    return checks.group()


def schedule(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The schedule of the canary."""
    checks = Checklist("schedule")
    if not expected.configuration.schedule.enabled:
        checks.skip("schedule.enabled is false", "canary")
        return checks.group()
    missing = f"there is no {expected.names.canary}"
    found = checks.value(facts.schedule, "canary", missing, AGAIN, stage.deployment)
    if found is not None and not found.enabled:
        checks.skip("somebody switched it off, though schedule.enabled is true", "canary")
    elif found is not None:
        checks.ok("canary", found.expression)
    return checks.group()
