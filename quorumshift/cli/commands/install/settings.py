"""Reports the task settings that a stack update left pending, or deploys them on request.

There is no prompt, because the settings may belong to a commit whose code isn't serving yet.
"""

import argparse
import contextlib
import sys

from quorumshift.cli.commands import deploy
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import command_line
from quorumshift.cli.service import Service
from quorumshift.report.read.status import describe_pending_settings
from quorumshift.usecases.deployment.stack_settings import APPLY_COMMAND, StackSettings


def report_or_deploy_settings(service: Service) -> tuple[int, str]:
    """Deploy any pending settings with ``--apply-settings``. Return the exit code for ``install``,
    and a sentence about the settings, which is empty if none were pending."""
    options = service.options
    if options.apply_settings:  # read directly, so that an error isn't taken for "nothing pending"
        definitions = service.wiring.definitions
        pending = StackSettings(definitions, definitions.live()).describe_pending()
    else:
        pending = describe_pending_settings(service.live)
    if not pending:
        return ExitCode.OK, ""
    command = command_line("deploy", options, with_file=True) + " --apply-settings"
    reminder = f"Task settings are pending: {pending.replace(APPLY_COMMAND, command).rstrip('.')}."
    if APPLY_COMMAND in pending:
        reminder += " If they need a commit's code, push it or re-run its job to deploy both."
    if options.dry_run or not options.apply_settings:
        return ExitCode.OK, reminder
    exit_code = _deploy_settings(options)
    if exit_code == ExitCode.OK:
        return exit_code, "The new task settings are deployed."
    if exit_code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    if exit_code != ExitCode.ROLLED_BACK:  # the codes for a refusal promise that nothing changed
        exit_code = ExitCode.BROKEN
    return exit_code, "The stacks are up to date, but the new task settings were NOT deployed."


def _deploy_settings(options: argparse.Namespace) -> int:
    """Run ``deploy --apply-settings`` in this process, and return its exit code."""
    parser = argparse.ArgumentParser()
    deploy.add_to(parser)
    deploy_options = parser.parse_args(["--apply-settings"])
    for name in ("config", "region", "profile", "debug", "yes"):
        setattr(deploy_options, name, getattr(options, name))
    with contextlib.redirect_stdout(sys.stderr):  # standard output is for the result of `install`
        return deploy.run(deploy_options)
