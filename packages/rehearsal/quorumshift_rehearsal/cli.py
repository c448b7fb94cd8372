"""``quorumshift rehearse``: runs a deployment, or an event between deployments, locally."""

import argparse
import contextlib
import sys
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, add_debug, report_exit
from quorumshift.cli.options import add_web
from quorumshift.cli.output import print_result, tell
from quorumshift.domain.text import escape_control_characters
from quorumshift_rehearsal.between_deployments import scenarios
from quorumshift_rehearsal.command import arguments
from quorumshift_rehearsal.command.arguments import add_common_options, resolve_common_options
from quorumshift_rehearsal.command.exit_codes import choose_exit_code, run_reporting_errors
from quorumshift_rehearsal.deploying.starts import Start
from quorumshift_rehearsal.faults.table import Action, format_fault_table
from quorumshift_rehearsal.rolling.shapes import OUTSIDE

if TYPE_CHECKING:
    from quorumshift_rehearsal.result import Result


_EXIT_CODES_HELP = """\
exit codes: 0 deployed, or the --between scenario ended as expected; 1 the
deployment or the rehearsal itself failed, or the scenario had an
unexpected result; 2 bad usage, or the server program couldn't start; 3
rolled back; 4 refused before any changes were made; 5 data or the quorum
was lost, or a read was stale; 130 interrupted."""


def add_to(parser: Any) -> None:
    """Add the command's description, options and handler to its parser."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter  # the faults are a table
    parser.description = (
        "Run a complete deployment on this machine, with a real Raft cluster under load\n"
        "and a simulated AWS account. Progress is printed to standard error, and the\n"
        "result to standard output."
    )
    parser.epilog = (
        f"{format_fault_table()}\n\n{scenarios.format_scenario_table()}\n\n{_EXIT_CODES_HELP}"
    )
    add_common_options(parser)
    parser.add_argument(
        "--fault",
        type=arguments.parse_fault_option,
        metavar="NAME[@MOMENT]",
        help="inject this fault, optionally at a specific point in the deployment; the faults are "
        "listed below",
    )
    parser.add_argument(
        "--between",
        type=arguments.parse_scenario_option,
        metavar="SCENARIO",
        help="instead of deploying, simulate an event that happens between deployments, such as a "
        "Spot interruption; the scenarios are listed below",
    )
    parser.add_argument(
        "--start",
        choices=[start.value for start in Start],
        default=Start.COMMAND.value,
        help="how the deployment starts: `command` simulates a manual deployment of a new "
        "version, and `schedule` simulates a scheduled redeployment of the current revision "
        "(default: command)",
    )
    parser.add_argument(
        "--output",
        choices=("text", "json"),
        default="text",
        help="the output format (default: text)",
    )
    parser.add_argument(
        "--keep",
        action="store_true",
        help="when the rehearsal finishes, print connection details and leave the cluster and the "
        "simulated AWS account running until you press Ctrl-C",
    )
    parser.add_argument(
        "--playground",
        action="store_true",
        help="start a simulated AWS account with an unguarded etcd cluster instead of deploying, "
        "and print the shell command that connects your terminal to it; runs until Ctrl-C",
    )
    parser.add_argument(
        "--empty",
        action="store_true",
        help="start the playground without a cluster, to try `init` and `install`; implies "
        "--playground",
    )
    add_web(parser)
    parser.add_argument(
        "--baseline",
        action="store_true",
        help="deploy without quorumshift, then with it, and compare the results side by side. "
        "Without quorumshift, a rolling deployment runs with no task protection. In a blue/green "
        "deployment without it, the new tasks join as voters and CodeDeploy terminates the old "
        "ones immediately. You can combine this option with --between retirement-of-all, "
        "--between draining and --fault hung-majority, but not with other faults, --start, --keep "
        "or --web",
    )
    add_debug(parser)
    parser.set_defaults(run=run, document=_get_output_type)


def _get_output_type() -> Any:
    """Return the type of the JSON output, for ``quorumshift schema``. With ``--baseline``, the
    output has one result per run."""
    from quorumshift_rehearsal.result import Result

    return Result | dict[str, Result]


def run(options: argparse.Namespace) -> int:
    """Reject conflicting options, run the requested rehearsal, and return the exit code."""
    if options.playground or options.empty:
        return _run_playground(options)
    if options.between and (conflict := _find_conflict_with_between(options)):
        message = (
            f"--between can't be combined with {conflict}, because a scenario deploys nothing and "
            "sets its own task count"
        )
        return report_exit("rehearse", message, ExitCode.USAGE)
    migrates = options.engine == arguments.CODEDEPLOY_TO_ECS
    if migrates and (options.between or options.baseline or options.start != Start.COMMAND):
        message = (
            f"--engine {options.engine} deploys twice, so it can't be combined with --between, "
            "--baseline or --start"
        )
        return report_exit("rehearse", message, ExitCode.USAGE)
    if options.deployed_by == OUTSIDE and (
        options.between or options.build or options.start != Start.COMMAND
    ):
        message = "--deployed-by outside can't be combined with --between, --build or --start"
        return report_exit("rehearse", message, ExitCode.USAGE)
    if not options.baseline:
        return run_reporting_errors(lambda: _run_one(options), options.debug)
    if options.build:
        message = "--baseline deploys an existing image, so it can't be combined with --build"
        return report_exit("rehearse", message, ExitCode.USAGE)
    other_fault = options.fault and options.fault.action is not Action.HANG_MAJORITY
    if other_fault or options.keep or options.web or options.start != Start.COMMAND:
        message = (
            "--baseline compares two fault-free deployments and then exits, so it can't be "
            "combined with --fault, --start, --keep or --web"
        )
        return report_exit("rehearse", message, ExitCode.USAGE)
    from quorumshift_rehearsal.command.arms import compare_with_baseline

    return run_reporting_errors(lambda: compare_with_baseline(options), options.debug)


def _run_playground(options: argparse.Namespace) -> int:
    """Run ``--playground``, unless an option that it would ignore differs from its default."""
    from quorumshift.cli.main import REHEARSE, build_parser

    used = ("playground", "empty", "debug", *(("own_command",) if options.empty else ()))
    allowed_options = vars(build_parser(REHEARSE).parse_args([REHEARSE]))
    allowed_options |= {name: getattr(options, name) for name in used}
    if any(getattr(options, name) != value for name, value in allowed_options.items()):
        return report_exit(
            "rehearse",
            "--playground can't be combined with any option except --debug and --empty, which "
            "also allows --command",
            ExitCode.USAGE,
        )

    def play() -> int:
        from quorumshift_rehearsal import playground

        if options.empty:
            playground.play_empty(tell, print_result, options.own_command)
        else:
            playground.play(tell, print_result)
        return ExitCode.OK

    return run_reporting_errors(play, options.debug)


def _find_conflict_with_between(options: argparse.Namespace) -> str:
    """Return the first option that can't be combined with ``--between``, or an empty string."""
    conflicts = {
        "--fault": options.fault,
        "--start": options.start != Start.COMMAND,
        "--baseline": options.baseline and not options.between.is_maintenance,
        "--build": options.build,
        "--nodes": options.nodes,
    }
    return next((name for name, value in conflicts.items() if value), "")


def _run_one(options: argparse.Namespace) -> int:
    """Run a single rehearsal with a live view, print its result, and return the exit code. With
    ``--keep``, return only after Ctrl-C."""
    from quorumshift_rehearsal.between_deployments.scenario_run import build_scenario_mode
    from quorumshift_rehearsal.deploying.modes import ENGINE_MIGRATION, MODE_BY_START
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.rolling import deploying
    from quorumshift_rehearsal.run import Rehearsal
    from quorumshift_rehearsal.views.live import KeepRunningView, live_view

    fault = options.fault
    if scenario := options.between:
        rehearsal_options = Options(
            **resolve_common_options(options, scenario.tasks, scenario.speed)
            | {"nodes": scenario.tasks},
            fault=None,
            way=build_scenario_mode(scenario),
        )
    else:
        mode = (
            ENGINE_MIGRATION
            if options.engine == ENGINE_MIGRATION.name
            else MODE_BY_START[options.start]
        )
        rehearsal_options = Options(
            **(
                resolve_common_options(options, fault.nodes, fault.speed)
                if fault
                else resolve_common_options(options)
            ),
            fault=fault,
            way=deploying.OUTSIDE if options.deployed_by == OUTSIDE else mode,
            build=options.build,
        )
    with (
        Rehearsal(rehearsal_options) as rehearsal,
        live_view(rehearsal, sys.stderr, options.web) as view,
    ):
        result = rehearsal.run()
        view.close()
        _print_outcome(result, options)
        if options.keep:
            print(escape_control_characters(rehearsal.how_to_reach()), file=sys.stderr, flush=True)
            with contextlib.closing(KeepRunningView(rehearsal, sys.stderr)):
                rehearsal.wait_for_end()
        return choose_exit_code(result)


def _print_outcome(result: Result, options: argparse.Namespace) -> None:
    from quorumshift_rehearsal.views.outcome import as_json, as_text

    print_result(
        as_json(result) if options.output == "json" else as_text(result, debug=options.debug)
    )
