"""``quorumshift selftest``: tests the guard or a blue/green engine on temporary ECS services."""

import argparse
import contextlib
import os
import re
import sys
import time
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.cli.errors import ExitCode, report_exit, run_reporting_errors
from quorumshift.cli.missing_extras import explain_how_to_install
from quorumshift.cli.nested import run_nested
from quorumshift.cli.options import add_account, add_output, command_line
from quorumshift.cli.output import put, tell
from quorumshift.cli.prompts import NO_TERMINAL, ask_yes_no, has_terminal
from quorumshift.cli.signals import enable_interrupts
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list
from quorumshift.report.wrapping import format_log_line
from quorumshift.selftest.names import PATTERN, PREFIX, RunNames

if TYPE_CHECKING:
    from quorumshift.adapters.aws.account import Account
    from quorumshift.probe.questions import LeftoverResource
    from quorumshift.selftest.result import SelftestResult

COMMAND = "selftest"


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Test that quorumshift works in your AWS account. By default, this creates three small ECS "
        "services, installs a guard, deploys a good and a bad version, and then deploys without "
        "the guard for comparison. Use --engine to test blue/green rollbacks instead. The test "
        "shows its estimated cost, asks for confirmation, and deletes its resources afterwards, "
        "even after Ctrl-C. It needs no configuration file, and saves its report locally."
    )
    command.epilog = (
        "exit codes: 0 the test passed, or --clean succeeded; 1 the test couldn't finish, or "
        "couldn't delete a resource; 2 bad usage; 4 you cancelled at the prompt; 5 the test "
        "failed; 130 interrupted."
    )
    kind = command.add_mutually_exclusive_group()
    kind.add_argument(
        "--quick",
        action="store_true",
        help="test only task scale-in protection, without a guard; doesn't need the cdk extra",
    )
    kind.add_argument(
        "--engine",
        choices=tuple(registry.ENGINES),
        metavar="NAME",
        help="the engine to test: codedeploy or ecs for blue/green, which doesn't need the cdk "
        "extra, or rolling for the guard (default: rolling)",
    )
    kind.add_argument(
        "--clean",
        nargs="?",
        const=True,
        metavar="NAME",
        help="delete the resources that the test NAME left behind; without NAME, delete every "
        "self-test in the region, including running ones",
    )
    command.add_argument(
        "--image",
        metavar="URI",
        help="the x86-64 image that the test's tasks run, from ECR or a public registry. It must "
        "include sh, date and sleep. A blue/green test also needs BusyBox's httpd (default: "
        "BusyBox from public.ecr.aws)",
    )
    command.add_argument(
        "--subnet",
        action="append",
        metavar="ID",
        help="a subnet from which tasks can pull the image; can be repeated. A blue/green test "
        "needs subnets in two Availability Zones (default: the default VPC's subnets)",
    )
    command.add_argument(
        "--report",
        type=Path,
        metavar="FILE",
        help="where to write the Markdown report (default: the test's name plus .md)",
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    add_output(command)
    add_account(command)
    command.set_defaults(run=lambda options: run_reporting_errors(COMMAND, options, _run_selftest))


def _run_selftest(options: argparse.Namespace) -> int:
    """Check the options, and run a self-test or clean up earlier ones. Return the exit code."""
    from quorumshift.adapters.aws.account import Account, readable_errors

    # Only the blue/green engines have safety probes. `names.engine` is empty for the guard.
    is_blue_green = options.engine and registry.engine(options.engine).safety_probes
    names = RunNames.generate(quick=options.quick, engine=options.engine if is_blue_green else "")
    _check_usage(options, names)
    # Signals now raise KeyboardInterrupt, so that the test's resources are deleted.
    enable_interrupts()
    account = Account(names.guard, options.region, options.profile)
    with readable_errors(names.guard):
        return (
            _remove_test_resources(account, options)
            if options.clean
            else _confirm_and_test(account, names, options)
        )


def _check_usage(options: argparse.Namespace, names: RunNames) -> None:
    """Raise ``InvalidRequest`` if the options are invalid, or the CDK or a terminal is missing."""
    if isinstance(options.clean, str) and not PATTERN.fullmatch(options.clean):
        raise InvalidRequest(
            f"--clean: {options.clean!r} is not a self-test's name, such as {PREFIX}bcdfghjk; omit "
            "the name to find every self-test in the region"
        )
    if options.clean and (options.image or options.subnet or options.report):
        raise InvalidRequest("--clean can't be combined with --image, --subnet or --report")
    if names.has_guard and not (options.clean or find_spec("aws_cdk")):
        raise InvalidRequest(
            f"testing the guard needs the CDK; add --quick, or {explain_how_to_install('cdk')}"
        )
    if not (options.yes or has_terminal()):
        raise InvalidRequest(NO_TERMINAL)


def _confirm_and_test(account: Account, names: RunNames, options: argparse.Namespace) -> int:
    """Describe the test, ask for confirmation, run it, and save its report. Return the exit
    code."""
    from quorumshift.adapters.aws.account import cli_options
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.domain.request.images import parse_container_image
    from quorumshift.probe.sandbox.infrastructure import IMAGE
    from quorumshift.selftest import report
    from quorumshift.selftest.network import choose_network
    from quorumshift.selftest.removal import Remover
    from quorumshift.selftest.run import Selftest

    report_file = options.report or Path(f"{names.root}.md")
    if report_file.is_dir() or not os.access(
        report_file if report_file.exists() else report_file.parent, os.W_OK
    ):
        raise InvalidRequest(
            f"can't write the report to {report_file}; choose another path with --report"
        )
    image = options.image or IMAGE
    parse_container_image(image)  # raises if this isn't a valid image URI
    subnets = re.findall(r"[^,\s]+", ",".join(options.subnet or ()))
    network = choose_network(account.client("ec2"), subnets, load_balancer=bool(names.engine))
    clean_command = _format_clean_command(names, options)
    tell(f"account {account.id} in {account.region}")
    tell(report.describe_planned_run(names, network, image, clean_command))
    if not (options.yes or ask_yes_no("Run the test? [y/N] ")):
        return report_exit(COMMAND, "cancelled; nothing was created", ExitCode.REFUSED)

    clock = SystemClock()
    progress = _build_progress_printer()
    account_args = cli_options(account.region, options.profile)
    result = Selftest(
        account=account,
        remover=Remover(account, names, clean_command, clock, progress),
        network=network,
        image=image,
        run_command=lambda args, on_failure: run_nested([*args, *account_args], on_failure),
        policy_command=f"{command_line('policy', options)} {COMMAND}",
        clock=clock,
        report_progress=progress,
    ).run(debug=options.debug)
    report_note = _write_report(result, report_file, options)
    put(options.output, result, lambda: report.format_text(result))
    tell(report_note)
    return _choose_exit_code(result)


def _write_report(result: SelftestResult, file: Path, options: argparse.Namespace) -> str:
    """Write the redacted report, and return a message that says where it is.

    If writing fails, the message contains the report, so that a full disk can't hide the verdict.
    """
    from quorumshift.selftest.redaction import redact_result
    from quorumshift.selftest.report import format_markdown

    text = format_markdown(redact_result(result, options.image or ""))
    try:
        file.write_text(text, encoding="utf-8")
    except OSError as error:
        return f"{file} could not be written ({error.strerror}), so here is the report:\n{text}"
    return f"Saved the report to {file}, with account details redacted. Nothing was uploaded."


def _choose_exit_code(result: SelftestResult) -> ExitCode:
    """Return the test's exit code. A failed test (``LOST``) takes precedence over an interruption,
    and a test that passed is a success only if it left no resources behind."""
    from quorumshift.selftest.result import SelftestVerdict

    if result.verdict is SelftestVerdict.DOES_NOT_HOLD:
        return ExitCode.LOST
    if result.interrupted:
        return ExitCode.INTERRUPTED
    passed = result.verdict is SelftestVerdict.HOLDS
    return ExitCode.OK if passed and not result.left else ExitCode.BROKEN


def _remove_test_resources(account: Account, options: argparse.Namespace) -> int:
    """After confirmation, delete the resources of earlier self-tests, and return the exit code.

    ``options.clean`` is one test's name, or ``True`` for every test in the region.
    """
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.selftest.removal import Remover, find_runs
    from quorumshift.selftest.report import format_leftovers
    from quorumshift.selftest.result import SelftestCleaning

    runs = [run for run in find_runs(account.client("ecs")) if options.clean in (True, run.root)]
    run_names = tuple(run.root for run in runs)
    text = f"There is nothing to remove in {account.region}."
    if runs:
        tell(f"Self-tests in account {account.id}, {account.region}: {and_list(run_names)}")
        if not (options.yes or ask_yes_no("Remove them, even if they are still running? [y/N] ")):
            return report_exit(COMMAND, "cancelled; nothing was removed", ExitCode.REFUSED)
        text = f"Removed {and_list(run_names)}."
    leftovers: tuple[LeftoverResource, ...] = ()
    for run in runs:
        remover = Remover(
            account,
            run,
            _format_clean_command(run, options),
            SystemClock(),
            _build_progress_printer(),
        )
        remover.track_all()  # look for everything that the test could have created
        leftovers += remover.remove()
        if remover.interrupted:
            tell(format_leftovers(leftovers))
            return ExitCode.INTERRUPTED
    document = SelftestCleaning(run_names, leftovers)
    put(options.output, document, lambda: format_leftovers(leftovers) if leftovers else text)
    return ExitCode.BROKEN if leftovers else ExitCode.OK


def _format_clean_command(names: RunNames, options: argparse.Namespace) -> str:
    """Return the command line that deletes this test's resources."""
    return f"{command_line(COMMAND, options)} --clean {names.root}"


def _build_progress_printer() -> Callable[[str], None]:
    """Return a function that prints a line, prefixed with the time elapsed since this call."""
    started_at = time.monotonic()

    def show(text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - started_at), 60)
        with contextlib.suppress(OSError):  # the cleanup must continue if the terminal closes
            tell(format_log_line(f"{minutes:>2}:{seconds:02}  ", text, sys.stderr))

    return show
