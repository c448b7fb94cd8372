"""Tests the manual's SNS filters and the commands that alerts advise, on moto's SNS and
DynamoDB."""

import json
import re
import uuid

import pytest

from guard_tests.simulations.store_fixtures import store
from quorumshift.adapters.aws.sns import SnsNotifier
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.messages.notice import Notification
from quorumshift.names import Names
from quorumshift_guard.aws.alerts import read_open_alerts, send
from quorumshift_guard.model.alerts import KINDS, OTHER
from quorumshift_guard.model.notifications import Publish
from tests.adapters.aws.conftest import client
from tests.docs.blocks import ROOT, list_section_commands

pytestmark = pytest.mark.extended

__all__ = ["client", "store"]
UNHEALTHY_ALERT = Notification("node: any wording", "Text.", Event.UNHEALTHY)
RESOLVED_ALERT = Notification("node: other wording", "Text.", Event.UNHEALTHY, resolved=True)
STARTED = Notification("node: the Raft cluster is not healthy", "Text.", Event.STARTED)
ROLLED_BACK = Notification("node: rolled back", "Text.", Event.ROLLED_BACK)
PAGE = "docs/guides/monitoring.md"


def read_documented_options(heading):
    """Return the options of each AWS CLI command under this heading."""
    return [
        dict(zip(words[3::2], words[4::2], strict=True))
        for words in list_section_commands(PAGE, heading)
    ]


def read_documented_filters():
    """Return the attributes of the manual's two subscriptions: for notifications, and for
    alarms."""
    return [
        json.loads(options["--attributes"])
        for options in read_documented_options("Connect a pager")
    ]


def subscribe_queue(client, topic, attributes):
    """Subscribe a queue in place of a pager. Returns a function that lists its subjects."""
    sqs = client("sqs")
    url = sqs.create_queue(QueueName=uuid.uuid4().hex)["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["QueueArn"]
    client("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes=attributes)

    def subjects():
        received = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
        return [json.loads(message["Body"])["Subject"] for message in received]

    return subjects


def test_documented_filters_pass_only_urgent_alerts_and_their_resolutions(client, store):
    store.create_table()
    sns = client("sns")
    topic = sns.create_topic(Name=uuid.uuid4().hex)["TopicArn"]
    pages, alarms = (
        subscribe_queue(client, topic, attributes) for attributes in read_documented_filters()
    )
    # Each entry is (notification, can_wait). Only the one alert that can't wait pages, and so does
    # its resolution.
    mild = [
        (UNHEALTHY_ALERT, True),
        (RESOLVED_ALERT, False),
        (STARTED, False),
        (ROLLED_BACK, False),
    ]
    worsening = [
        (UNHEALTHY_ALERT, True),
        (UNHEALTHY_ALERT, False),
        (UNHEALTHY_ALERT, True),
        (RESOLVED_ALERT, False),
    ]
    for notification, can_wait in mild + worsening:
        send(Publish(notification, can_wait), "node", SnsNotifier(sns, topic), store())
    for name in (Names("node").unguarded, "node-deploy-failed"):
        for state in ("ALARM", "OK"):
            body = json.dumps({"AlarmName": name, "NewStateValue": state})
            sns.publish(TopicArn=topic, Subject=f"{state}: {name}", Message=body)
    assert (pages(), read_open_alerts(store())) == (
        [UNHEALTHY_ALERT.subject, RESOLVED_ALERT.subject],
        (),
    )
    assert alarms() == ["ALARM: node-unguarded", "OK: node-unguarded"]


def test_pager_filter_passes_only_urgent_blue_green_notifications(client):
    sns = client("sns")
    topic = sns.create_topic(Name=uuid.uuid4().hex)["TopicArn"]
    pages = subscribe_queue(client, topic, read_documented_filters()[0])
    for event in Event:
        SnsNotifier(sns, topic, "node").notify(Notification(event, "Text.", event))
    # These are the critical events, of which "waits" is a stuck rollback.
    assert pages() == ["outage", "unhealthy", "not-guarded", "waits", "misrouted", "unfinished"]


def test_the_documented_test_page_passes_the_pager_filter(client):
    sns = client("sns")
    topic = sns.create_topic(Name=uuid.uuid4().hex)["TopicArn"]
    pages = subscribe_queue(client, topic, read_documented_filters()[0])
    *messages, alarm = read_documented_options("Send a test page")
    for options in messages:
        sns.publish(
            TopicArn=topic,
            Subject=options["--subject"],
            Message=options["--message"],
            MessageAttributes=json.loads(options["--message-attributes"]),
        )
    assert pages() == ["node: test page", "node: test page resolved"]
    assert alarm["--alarm-name"] == Names("node").unguarded


def test_the_manual_has_each_event_with_its_severity():
    page = (ROOT / "docs" / "guides" / "monitoring.md").read_text()
    rows = re.findall(r"(?m)^\| (.+?) \| (critical|warning|info) \|", page)
    listed = {(name.strip("`"), severity) for names, severity in rows for name in names.split(", ")}
    assert listed == {(kind.event, kind.severity) for kind in (*KINDS, OTHER)}
