"""Tests reading the last lines of a CloudWatch Logs stream."""

import itertools

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.log_tail import read_log_tail
from tests.adapters.aws.api import Api, make_client_error


def read_pages(pages, **limits):
    """Read a stream whose pages, newest first, are lists of messages or errors."""
    remaining = iter(pages)

    def get_log_events(startFromHead, nextToken="b", **_):
        assert not startFromHead
        page = next(remaining, None)
        if isinstance(page, Exception):
            return page
        if page is None:
            return {"events": [], "nextBackwardToken": nextToken}
        events = [{"message": message} for message in page]
        return {"events": events, "nextBackwardToken": nextToken + "b"}

    api = Api("logs", get_log_events=get_log_events)
    return read_log_tail(Client(lambda: api), "/group", "stream", **limits)


def test_the_last_lines_are_collected_across_short_and_empty_pages():
    assert read_pages([[], ["4"], [], ["1", "2\n3\n"]], max_lines=3) == "2\n3\n4"


def test_colours_and_blank_lines_are_removed():
    assert read_pages([["\x1b[1;31merror\x1b[0m\r\n", "\n", "  here"]]) == "error\n  here"


def test_the_size_limit_drops_the_oldest_lines():
    lines = [f"line {number}" for number in range(9)]
    assert read_pages([lines], max_characters=27) == "line 5\nline 6\nline 7\nline 8"


def test_a_long_line_does_not_displace_the_error():
    """Each line is cut to a quarter of ``max_characters``."""
    assert read_pages([["error", "x" * 9000]], max_characters=40) == "error\nxxxxxxxxx…"


def test_endless_empty_pages_count_as_an_empty_log():
    assert read_pages(itertools.repeat([])) == "(the log is empty)"


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("ResourceNotFoundException", "(the log stream was not found)"),
        ("AccessDeniedException", "(could not read the log: logs:GetLogEvents was denied)"),
        ("ThrottlingException", "(could not read the log: CloudWatch Logs is unavailable)"),
        ("InvalidParameterException", "(could not read the log: InvalidParameterException)"),
    ],
)
def test_an_unreadable_log_returns_the_reason(code, expected):
    assert read_pages([make_client_error(code)]) == expected


def test_lines_that_were_read_before_an_error_are_kept():
    assert read_pages([["last"], make_client_error("ThrottlingException")]) == "last"
