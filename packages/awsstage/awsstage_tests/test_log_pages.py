"""Tests paging backwards through a log stream with GetLogEvents. A page covers a limited time
span."""

import time
import uuid

import pytest

pytestmark = pytest.mark.slow

HOUR = 3600 * 1000


def write_and_read_pages(world, hours_ago, **options):
    """Log a line for each age in ``hours_ago``, and return each page's messages, newest page first.
    A line's message is its age in hours."""
    logs, now = world.client("logs"), int(time.time() * 1000)
    stream = {"logGroupName": uuid.uuid4().hex, "logStreamName": "lines"}
    logs.create_log_group(logGroupName=stream["logGroupName"])
    logs.create_log_stream(**stream)
    for hours in hours_ago:
        line = {"timestamp": now - hours * HOUR, "message": str(hours)}
        logs.put_log_events(**stream, logEvents=[line])
    messages_by_page, token = [], {}
    while True:
        page = logs.get_log_events(**stream, **token, **options)
        if token.get("nextToken") == page["nextBackwardToken"]:
            return messages_by_page
        messages_by_page.append([event["message"] for event in page["events"]])
        token = {"nextToken": page["nextBackwardToken"]}


def test_a_long_gap_between_log_events_produces_empty_pages(world):
    # Each page spans 3.4 hours, and the first ends two hours in the future.
    assert write_and_read_pages(world, [12, 11, 0]) == [["0"], [], [], ["11"], ["12"]]


def test_a_full_page_loses_no_line(world):
    assert write_and_read_pages(world, [1, 0, 0], limit=2) == [["0", "0"], ["1"]]


def test_backward_paging_stops_at_the_start_time(world):
    assert write_and_read_pages(world, [200, 0], startTime=int(time.time() * 1000) - HOUR) == [
        ["0"]
    ]
