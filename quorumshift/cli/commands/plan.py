"""``quorumshift plan``: shows a deployment's steps, and the effect of losing a node at each one."""

import argparse
from typing import Any

from quorumshift.cli.errors import ExitCode, report_exit, report_unexpected_error
from quorumshift.cli.options import add_options
from quorumshift.cli.output import print_result, put
from quorumshift.cli.prompts import show_environment
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest, ObservationFailed
from quorumshift.report.read.modes import choose_forecaster
from quorumshift.report.wrapping import get_page_width

EXIT_SAFE = 0
"""The exit code if the next step is safe, or no steps remain."""


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Show the steps that a deployment would take, without changing anything. For blue/green, "
        "this lists the remaining steps of the handover, which moves the Raft votes to the new "
        "tasks, and what would happen if any one node failed at each step. For a rolling "
        "deployment, it lists the steps and the order of the nodes. If the guard isn't installed "
        "yet, it shows what ECS would do without the guard. The cluster's state comes from the "
        "deployed service, a rehearsal running with --keep, or an --observation file."
    )
    command.epilog = (
        "exit codes: 0 the next step is safe, the deployment is only waiting for a temporary "
        "condition to clear, or no steps remain; 1 couldn't read the cluster's state, or the "
        "guard isn't installed yet; 2 bad usage; 4 there is no safe next step."
    )
    source = command.add_mutually_exclusive_group()
    source.add_argument(
        "--observation",
        metavar="FILE",
        help="read the cluster's state from this JSON file, which contains the output of the "
        "Observe state in a Step Functions execution; use - for standard input",
    )
    source.add_argument(
        "--deployment",
        metavar="ID",
        help="the deployment to plan for (default: the one in progress, if any)",
    )
    command.add_argument(
        "--goal",
        choices=("green", "blue"),
        help="which tasks should end up with the votes: green (new) or blue (old) (default: green, "
        "or blue if the deployment has been stopped)",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print the plan, and return the exit code. Errors become one line unless ``--debug`` is
    set."""
    if options.debug:
        return _print_plan(options)
    try:
        return _print_plan(options)
    except (InvalidConfiguration, InvalidRequest) as error:
        return report_exit("plan", error, ExitCode.USAGE)
    except ObservationFailed as error:
        return report_exit("plan", error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return report_exit("plan", "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:  # noqa: BLE001 # report unexpected errors without a traceback
        return report_unexpected_error("plan", error)


def _print_plan(options: argparse.Namespace) -> int:
    from quorumshift.domain.cluster.observation import Colour
    from quorumshift.report.model.forecast import PlanQuery, UnguardedPlan
    from quorumshift.report.render.plan import format_plan

    service = Service(options)
    # Without the template, the check would invoke ``Observe`` once more for a read-only command.
    if (
        service.stack_version
        and not options.observation
        and (reason := service.why_other_release())
    ):
        return report_exit("plan", reason, ExitCode.REFUSED)
    query = PlanQuery(
        deployment=options.deployment,
        goal=Colour(options.goal) if options.goal else None,
        observation_file=options.observation,
        accepts_unguarded=options.output == "text",
        why_no_guard=service.why_no_guard,
    )
    plan = choose_forecaster(service.live).read_plan(service.live, query)
    show_environment(service.installed_environment)
    if isinstance(plan, UnguardedPlan):
        print_result(format_plan(plan, get_page_width()))
        return ExitCode.BROKEN
    if options.output == "json":
        put("json", plan.preview, as_text=str)
    else:
        print_result(format_plan(plan, get_page_width()))
    return EXIT_SAFE if plan.preview.safe else ExitCode.REFUSED
