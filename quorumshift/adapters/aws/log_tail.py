"""Reads the end of a CloudWatch Logs stream, so that an error message can quote it."""

import itertools
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import (
    aws_error_code,
    describe_organization_denial,
    find_denied_action,
)
from quorumshift.adapters.aws.logs import event_pages
from quorumshift.domain.errors import Transient
from quorumshift.domain.log_excerpt import keep_last_lines, remove_colours

_MAX_PAGES = 5
"""A page can be short or empty even if the stream has more events."""


def read_log_tail(
    logs: Any, group: str, stream: str, *, max_lines: int = 20, max_characters: int = 2000
) -> str:
    """Return the last non-blank lines of a recently written stream, oldest first.

    If the stream is empty or can't be read, return the reason in parentheses. An exception would
    hide the failure that the caller is reporting. Requires ``logs:GetLogEvents``.
    """
    lines: list[str] = []
    reason = "the log is empty"
    pages = event_pages(logs, stream, oldest_first=False, logGroupName=group, limit=max_lines)
    try:
        for page in itertools.islice(pages, _MAX_PAGES):
            text = remove_colours("\n".join(event.get("message", "") for event in page))
            lines = [line.rstrip() for line in text.splitlines() if line.strip()] + lines
            if len(lines) >= max_lines:
                break
    except ClientError as error:
        reason = _describe_error(error)
    except Transient:
        reason = "could not read the log: CloudWatch Logs is unavailable"
    return keep_last_lines(lines[-max_lines:], max_characters) or f"({reason})"


def _describe_error(error: ClientError) -> str:
    if aws_error_code(error) == "ResourceNotFoundException":
        return "the log stream was not found"
    if denial := describe_organization_denial(error):
        return f"could not read the log: {denial}"
    if find_denied_action(error):
        return "could not read the log: logs:GetLogEvents was denied"
    return f"could not read the log: {aws_error_code(error)}"
