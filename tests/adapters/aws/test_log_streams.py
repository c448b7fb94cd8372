"""Tests finding and reading the tasks' log streams."""

import itertools
import time

import pytest

from quorumshift.adapters.aws.log_streams import LogsElsewhere, LogSource, LogStream
from quorumshift.domain.ecs.task_definitions import Container
from tests.adapters.aws.api import Api

SOURCE = LogSource("/ecs/shared", "ecs/app/")
HOUR = 3_600_000


def write(logs, stream, at, *messages):
    if not logs.describe_log_streams(logGroupName=SOURCE.group, logStreamNamePrefix=stream)[
        "logStreams"
    ]:
        logs.create_log_stream(logGroupName=SOURCE.group, logStreamName=stream)
    events = [{"timestamp": at, "message": message} for message in messages]
    logs.put_log_events(logGroupName=SOURCE.group, logStreamName=stream, logEvents=events)


def test_only_the_containers_recent_streams_are_listed(client):
    logs, now = client("logs"), int(time.time() * 1000)
    logs.create_log_group(logGroupName=SOURCE.group)
    write(logs, "ecs/app/old", now - 5 * HOUR, "line")
    write(logs, "ecs/app/listed-late", now - HOUR, "line")
    write(logs, "ecs/billing/other", now, "line")
    write(logs, "ecs/app/new", now, "line")
    assert dict(SOURCE.list_tasks(logs, now)) == {"new": now, "listed-late": now - HOUR}


def test_a_stream_is_read_once_even_if_it_starts_late(client):
    logs, now = client("logs"), int(time.time() * 1000)
    logs.create_log_group(logGroupName=SOURCE.group)
    stream = LogStream(logs, SOURCE, "a", now - HOUR)

    def read():
        return [event["message"] for event in stream.read_next(now + HOUR)]

    assert stream.read_last(5, None) == read() == []
    write(logs, "ecs/app/a", now, "one", "two")
    assert read() == ["one", "two"]
    write(logs, "ecs/app/a", now, "three")
    assert read() == ["three"]
    assert read() == []


def test_a_busy_stream_is_read_page_by_page_until_the_present():
    numbers = itertools.count()

    def read_page(**_):
        number = next(numbers)
        events = [{"timestamp": number}] if number % 2 else []
        return {"events": events, "nextForwardToken": f"f/{number}"}

    events = LogStream(Api("logs", get_log_events=read_page), SOURCE, "a", 0).read_next(7)
    assert next(events) == {"timestamp": 1}
    assert next(numbers) == 2  # no later page has been requested
    assert [event["timestamp"] for event in events] == [3, 5, 7]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, "without an awslogs-stream-prefix, so run `aws logs tail /g --region us-east-1`"),
        (
            {"awslogs-stream-prefix": "a", "awslogs-region": "eu-west-1"},
            "in another region, so run `aws logs tail /g --region eu-west-1`",
        ),
    ],
)
def test_streams_that_cannot_be_read_are_located(options, expected):
    container = Container(
        "app", log_driver="awslogs", log_options={"awslogs-group": "/g", **options}
    )
    with pytest.raises(LogsElsewhere, match=expected):
        LogSource.of(container, "us-east-1")
