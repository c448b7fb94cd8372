"""The GitHub action: deploys, or waits for another step's deployment, and exits with the result.

It needs only Python and the AWS CLI, which GitHub's runners have. Its input is the environment:
``QUORUMSHIFT_…`` from ``action.yml``, ``GITHUB_…`` from the runner, and ``AWS_…`` from the step
that assumed the role.
"""

import os
import signal
import sys
from types import FrameType

from quorumshift import registry
from quorumshift.cli.action.deploy import deploy
from quorumshift.cli.action.event import apply_event
from quorumshift.cli.action.request import BadInput, asked
from quorumshift.cli.errors import ExitCode, install_traceback_escaping
from quorumshift.config.choices import GuardNotIncluded
from quorumshift.domain.messages.commands import address_quoted_commands
from quorumshift.domain.text import escape_job_log_line
from quorumshift.report.render.github import JobLog


def main() -> int:
    """Run the step; return the exit code."""
    signal.signal(signal.SIGTERM, _handle_cancellation)
    signal.signal(signal.SIGINT, _handle_cancellation)
    install_traceback_escaping(escape_job_log_line)
    log = JobLog(sys.stdout)
    try:
        inputs = asked(apply_event(os.environ))  # parses and validates the action's inputs
        log = JobLog(sys.stdout, lambda text: address_quoted_commands(text, inputs.machine))
        step = registry.guard_module("cli.action").wait if inputs.wait else deploy
        return int(step(inputs, os.environ, log))
    except (BadInput, GuardNotIncluded) as error:
        log.error("quorumshift", str(error))
        return ExitCode.USAGE


def _handle_cancellation(number: int, frame: FrameType | None) -> None:
    """Raise ``KeyboardInterrupt`` when the job is cancelled, and ignore further signals.

    The runner sends SIGINT, then SIGTERM 7.5 s later, and kills the process at 10 s.
    """
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    raise KeyboardInterrupt
