"""Offers to deploy the task settings that a stack update left pending."""

from __future__ import annotations

import argparse
import contextlib
import sys

from quorumshift.cli.commands import deploy
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.prompts import format_prompt
from quorumshift.cli.service import Service, command_line, tell
from quorumshift.report.read.status import describe_pending_settings
from quorumshift.usecases.stack_settings import APPLY_COMMAND, StackSettings


def offer_pending_settings(service: Service) -> tuple[int, str]:
    """Deploy any pending settings if the operator wants to. Return the exit code for ``install``,
    and a sentence about the settings, which is empty if none were pending."""
    options = service.options
    if options.apply_settings:  # read directly, so that an error isn't taken for "nothing pending"
        pending = StackSettings(service.definitions, service.definitions.live()).describe_pending()
    else:
        pending = describe_pending_settings(service)
    if not pending:
        return ExitCode.OK, ""
    command = command_line("deploy", options, with_file=True) + " --apply-settings"
    reminder = f"Task settings are pending: {pending.replace(APPLY_COMMAND, command).rstrip('.')}."
    if options.dry_run or not (options.apply_settings or _ask_to_deploy(service, pending)):
        return ExitCode.OK, reminder
    exit_code = _deploy_settings(options)
    if exit_code == ExitCode.OK:
        return exit_code, "The new task settings are deployed."
    if exit_code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    if exit_code != ExitCode.ROLLED_BACK:  # the codes for a refusal promise that nothing changed
        exit_code = ExitCode.BROKEN
    return exit_code, "The stacks are up to date, but the new task settings were NOT deployed."


def _ask_to_deploy(service: Service, pending: str) -> bool:
    """Ask whether to deploy the pending settings now. ``--yes`` alone leaves them pending.

    ``pending`` describes the change. It lacks the sentence "To apply it..." if the user's own task
    definition keeps quorumshift from applying the settings, and then there is no prompt.
    """
    change, can_apply, _ = pending.partition(". To apply it")
    if service.options.yes or not can_apply:
        return False
    tell(f"Task settings are pending: {change}.")
    environment = service.configuration.environment.name  # `install` has just applied the file
    return deploy.ask_yes_no(
        format_prompt(environment, "Deploy them now? This replaces every task.")
    )


def _deploy_settings(options: argparse.Namespace) -> int:
    """Run ``deploy --apply-settings`` in this process, and return its exit code."""
    parser = argparse.ArgumentParser()
    deploy.add_to(parser)
    deploy_options = parser.parse_args(["--apply-settings"])
    for name in ("config", "region", "profile", "debug"):
        setattr(deploy_options, name, getattr(options, name))
    already_confirmed = not options.apply_settings  # `_ask_to_deploy` has prompted
    deploy_options.yes = options.yes or already_confirmed
    with contextlib.redirect_stdout(sys.stderr):  # standard output is for the result of `install`
        return deploy.run(deploy_options)
