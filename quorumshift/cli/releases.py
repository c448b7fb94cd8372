"""Applies the rule for which releases work together (``domain/releases.py``) to a command."""

from __future__ import annotations

from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, HTTPClientError

from quorumshift.adapters.aws.account import NOT_FOUND_CODES, readable_errors
from quorumshift.adapters.aws.functions import find_aws_error_code
from quorumshift.cli.service import command_line, tell
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.releases import (
    UNREPORTED,
    VERSION,
    StackRelease,
    is_too_old,
    why_incompatible,
)

if TYPE_CHECKING:
    from quorumshift.cli.service import Service

ALWAYS_ALLOWED = (
    *("unlock", "install", "uninstall", "doctor", "policy"),
    *("history", "report", "watch", "recover"),
)
"""The commands that run whatever the stacks' release. ``recover`` makes the check itself if the
cluster has a quorum, and the buttons of ``watch --web`` make it too."""


def why_other_release(service: Service) -> str:
    """Return why this CLI can't operate the service's stacks, or an empty string.

    If their version can't be read, this only warns, so that it can't block a rollback.
    """
    try:
        stacks = _read_release(service)
    except ObservationFailed as failure:
        if not _stops_every_command(failure):
            tell(f"Continuing without checking the stacks' version: {failure}")
        return ""
    reason = why_incompatible(stacks, command_line("install", service.options, with_file=True))
    return reason and f"Nothing was changed. {reason}"


def _read_release(service: Service) -> StackRelease:
    """Take the release from the template that the command has read, or else ask ``Observe``. Only
    that function knows which CLIs a later release supports. Raises ``ObservationFailed``."""
    if service.stack_version and not is_too_old(VERSION, service.stack_version):
        return StackRelease(service.stack_version)
    with readable_errors(service.names):
        return service.observe_at_once.observe(None).release or StackRelease(UNREPORTED)


def _stops_every_command(failure: ObservationFailed) -> bool:
    """Whether the service is missing or the SDK can't send a request, as without credentials. The
    command reports that itself."""
    cause: BaseException | None = failure
    while cause and not isinstance(cause, BotoCoreError):
        cause = cause.__cause__
    was_not_sent = cause is not None and not isinstance(cause, HTTPClientError)
    return was_not_sent or find_aws_error_code(failure) in NOT_FOUND_CODES
