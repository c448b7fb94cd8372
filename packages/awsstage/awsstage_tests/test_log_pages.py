"""GetLogEvents, read from the end of a stream."""

from __future__ import annotations

import time
import uuid

import pytest

pytestmark = pytest.mark.slow

HOUR = 3600 * 1000


def pages(world, hours_ago, **more):
    """The messages of each page, until the token stays the same."""
    logs, now = world.client("logs"), int(time.time() * 1000)
    where = {"logGroupName": uuid.uuid4().hex, "logStreamName": "lines"}
    logs.create_log_group(logGroupName=where["logGroupName"])
    logs.create_log_stream(**where)
    for hours in hours_ago:
        line = {"timestamp": now - hours * HOUR, "message": str(hours)}
        logs.put_log_events(**where, logEvents=[line])
    found, token = [], {}
    while True:
        page = logs.get_log_events(**where, **token, **more)
        if token.get("nextToken") == page["nextBackwardToken"]:
            return found
        found.append([one["message"] for one in page["events"]])
        token = {"nextToken": page["nextBackwardToken"]}


def test_each_quiet_stretch_costs_empty_pages(world):
    assert pages(world, [12, 11, 0]) == [["0"], [], [], ["11"], ["12"]]


def test_a_full_page_loses_no_line(world):
    assert pages(world, [1, 0, 0], limit=2) == [["0", "0"], ["1"]]


def test_a_start_time_ends_the_search(world):
    assert pages(world, [200, 0], startTime=int(time.time() * 1000) - HOUR) == [["0"]]
