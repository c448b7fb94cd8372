"""Tests how the terminal summary formats a failure cause that quotes log lines."""

from dataclasses import replace

from quorumshift.report.render.record import format_record
from tests.report.recorded import replay_recording


def test_each_quoted_log_line_gets_its_own_line():
    cause = "It ends\nwith:\n| step 1\n| cc: not found\nSee the log."
    lines = format_record(replace(replay_recording("stopped").record, cause=cause)).splitlines()
    start = lines.index("  execution  github-1003-deploy") + 1  # the recorded execution's name
    assert lines[start : start + 4] == [
        "  cause      It ends with:",
        "             | step 1",
        "             | cc: not found",
        "             See the log.",
    ]
