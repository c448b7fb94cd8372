"""Formats the tasks' log lines for the terminal."""

import time

from quorumshift.domain.log_excerpt import remove_colours
from quorumshift.report.model.logs import LogLine


def format_log_event(line: LogLine) -> str:
    """Label every line of the event, so that no message can pose as another task's line. The
    caller escapes the result."""
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(line.at))
    label = f"{at} {line.node or '?'} {line.task[:8]} {line.revision or '?'} | "
    return label + remove_colours(line.message).rstrip("\r\n").replace("\n", f"\n{label}")
