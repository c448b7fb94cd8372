"""Runs the two *arms* of ``rehearse --baseline``: a rehearsal without quorumshift, then one with
it.

Each arm runs in a child process, because the simulator's state is global to a process. The child
gets the common options on its command line, shows its progress on the inherited standard error, and
prints its result as JSON.
"""

import argparse
import json
import shlex
import signal
import subprocess
import sys
from dataclasses import replace
from typing import TYPE_CHECKING

from awsstage.core.processes import build_child_environment, die_with_parent
from quorumshift.cli.errors import ExitCode, add_debug, install_traceback_escaping
from quorumshift.cli.output import print_result
from quorumshift.cli.signals import enable_interrupts
from quorumshift.domain.text import escape_control_characters, one_line
from quorumshift_rehearsal import CODEDEPLOY
from quorumshift_rehearsal.command import arguments
from quorumshift_rehearsal.command.exit_codes import choose_exit_code, run_reporting_errors
from quorumshift_rehearsal.rolling.shapes import OUTSIDE

if TYPE_CHECKING:
    from quorumshift_rehearsal.deploying.modes import RehearsalMode
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.result import Result

_STOP_TIMEOUT_SECONDS = 20.0


def compare_with_baseline(options: argparse.Namespace) -> int:
    """Run both arms and print their results side by side. Return the exit code of the quorumshift
    arm, or of the first arm that produces no result."""
    from quorumshift_rehearsal.views.side_by_side import as_json, as_text

    results: dict[str, Result] = {}
    code = 0
    modes = _choose_modes(options)
    for number, mode in enumerate(modes.values(), 1):
        heading = f"run {number} of {len(modes)} ({mode.name}): {mode.about}"
        print(one_line(heading), file=sys.stderr, flush=True)
        code, result = _run_arm_in_child(mode, options)
        if result is None:
            return code
        results[mode.name] = result
    print_result(as_json(results) if options.output == "json" else as_text(results))
    return code


def _choose_modes(options: argparse.Namespace) -> dict[str, RehearsalMode]:
    """Return the modes of the two arms by name, with the baseline first. Raises ``CannotStart`` if
    the sample or the engine doesn't support the options."""
    from quorumshift_rehearsal.between_deployments.scenario_run import (
        build_scenario_mode,
        build_unguarded_scenario_mode,
    )
    from quorumshift_rehearsal.deploying.modes import COMPARED_MODES
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.rolling import deploying

    guarded = deploying.OUTSIDE if options.deployed_by == OUTSIDE else deploying.GUARDED
    arms = None
    if options.between:
        arms = (
            build_unguarded_scenario_mode(options.between),
            replace(build_scenario_mode(options.between), name=guarded.name),
        )
    rehearsal_options = Options(
        **arguments.resolve_common_options(options),
        fault=options.fault,
        way=arms[0] if arms else guarded,
    )
    rehearsal_options.check(rehearsal_options.program.sample)
    if not rehearsal_options.rolls:
        return COMPARED_MODES
    arms = arms or (
        deploying.build_baseline_mode(
            per_node=rehearsal_options.per_node, declared=rehearsal_options.uses_existing_services
        ),
        guarded,
    )
    return {mode.name: mode for mode in arms}


def _run_arm_in_child(
    mode: RehearsalMode, options: argparse.Namespace
) -> tuple[int, Result | None]:
    """Run an arm in a child process. Return its exit code, and its result if it printed one."""
    from quorumshift.domain.serialization import from_json
    from quorumshift_rehearsal.result import Result

    command = [sys.executable, "-m", __name__, *build_arm_arguments(mode, options)]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, env=build_child_environment(), text=True
    ) as arm:
        try:
            output, _ = arm.communicate()
        except KeyboardInterrupt:
            _stop_arm(arm)
            raise
    if not output:
        code = arm.returncode if arm.returncode > 0 else ExitCode.BROKEN
        return code, None
    return arm.returncode, from_json(Result, json.loads(output))


def build_arm_arguments(mode: RehearsalMode, options: argparse.Namespace) -> list[str]:
    """Return the command-line arguments that pass the user's options on to an arm."""
    values = {
        "nodes": options.nodes,
        "rate": options.rate,
        "writes": options.writes,
        "speed": options.speed,
        "players": options.players,
        "config": arguments.find_configuration_file(options),
        "command": shlex.join(options.own_command) or None,
        "contract": options.contract.name,
        "engine": options.engine,
        "strategy": options.strategy,
        "shape": options.shape,
        "deployed-by": options.deployed_by,
        "ec2": options.ec2,
        "between": options.between and options.between.name,
        "fault": options.fault and options.fault.name,
    }
    flags = {"run-pre-deploy": options.run_pre_deploy, "debug": options.debug}
    return [
        mode.name,
        *(f"--{name}={value}" for name, value in values.items() if value is not None),
        *(f"--{name}" for name, is_set in flags.items() if is_set),
        *(f"--function={name}={file}" for name, file in options.function),
        *(
            f"--uncertain={name}={json.dumps(value) if isinstance(value, bool) else value}"
            for name, value in options.uncertain
        ),
    ]


def _stop_arm(arm: subprocess.Popen[str]) -> None:
    """Give the child time to stop its own processes, then kill it and leave them to the kernel."""
    arm.terminate()
    try:
        arm.wait(_STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        arm.kill()


def build_arm_parser() -> argparse.ArgumentParser:
    from quorumshift_rehearsal.deploying.modes import COMPARED_MODES

    parser = argparse.ArgumentParser(prog="quorumshift rehearse --baseline")
    parser.add_argument("way", choices=COMPARED_MODES)
    arguments.add_common_options(parser)
    parser.add_argument("--between", type=arguments.parse_scenario_option)
    parser.add_argument("--fault", type=arguments.parse_fault_option)
    add_debug(parser)
    return parser


def resolve_arm_options(mode: RehearsalMode, options: argparse.Namespace) -> Options:
    """Return an arm's rehearsal options. The blue/green baseline always deploys with CodeDeploy, so
    it can't use another engine's strategy."""
    from quorumshift_rehearsal.deploying.modes import BASELINE
    from quorumshift_rehearsal.options import Options

    resolved = Options(**arguments.resolve_common_options(options), fault=options.fault, way=mode)
    if mode is BASELINE and resolved.effective_engine != CODEDEPLOY:
        return replace(resolved, engine=CODEDEPLOY, strategy=None)
    return resolved


def main() -> int:
    """Run one arm as the child process: ``python -m quorumshift_rehearsal.command.arms MODE --nodes
    …``."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # on Ctrl-C, the parent stops this process
    enable_interrupts()
    install_traceback_escaping()
    from quorumshift_rehearsal.run import Interrupted

    options = build_arm_parser().parse_args()

    def run_arm() -> int:
        try:
            return _run_arm_here(_choose_modes(options)[options.way], options)
        except KeyboardInterrupt, Interrupted:
            return ExitCode.INTERRUPTED  # the parent prints the message

    return run_reporting_errors(run_arm, options.debug)


def _run_arm_here(mode: RehearsalMode, options: argparse.Namespace) -> int:
    """Run the rehearsal in this process, print its result as JSON, and return the exit code."""
    from quorumshift_rehearsal.run import Rehearsal
    from quorumshift_rehearsal.views.live import live_view
    from quorumshift_rehearsal.views.outcome import as_json

    rehearsal_options = resolve_arm_options(mode, options)
    with Rehearsal(rehearsal_options) as rehearsal, live_view(rehearsal, sys.stderr):
        result = rehearsal.run()
    print(escape_control_characters(as_json(result)), flush=True)
    return choose_exit_code(result)


if __name__ == "__main__":
    sys.exit(main())
