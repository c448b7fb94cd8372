"""Both arms of ``rehearse --baseline``, one after the other, each in a process of its own.

The embedded AWS's state is global to its process, so two rehearsals cannot share one. An arm gets
what holds for every rehearsal on its command line, shows its progress on the standard error that
it inherits, and prints its result as JSON.
"""

from __future__ import annotations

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
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.command import arguments
from quorumshift_rehearsal.command.endings import exit_code, explained
from quorumshift_rehearsal.rolling.shapes import OUTSIDE

if TYPE_CHECKING:
    from quorumshift_rehearsal.deploying.modes import Way
    from quorumshift_rehearsal.result import Result

_END_SECONDS = 20.0


def compare(options: argparse.Namespace) -> int:
    """Run both arms and print them side by side. Returns the exit code of the product's arm, or
    that of the first arm which has no result."""
    from quorumshift_rehearsal.views.side_by_side import as_json, as_text

    results: dict[str, Result] = {}
    code = 0
    ways = _ways(options)
    for number, way in enumerate(ways.values(), 1):
        what = f"run {number} of {len(ways)} ({way.name}): {way.about}"
        print(one_line(what), file=sys.stderr, flush=True)
        code, result = _run(way, options)
        if result is None:
            return code
        results[way.name] = result
    print_result(as_json(results) if options.output == "json" else as_text(results))
    return code


def _ways(options: argparse.Namespace) -> dict[str, Way]:
    """The two arms, by name. Raises ``CannotStart``."""
    from quorumshift_rehearsal.between_deployments.course import without_deployment, without_guard
    from quorumshift_rehearsal.deploying.modes import WAYS
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.rolling import deploying

    guarded = deploying.OUTSIDE if options.deployed_by == OUTSIDE else deploying.GUARDED
    arms = None
    if options.between:
        arms = (
            without_guard(options.between),
            replace(without_deployment(options.between), name=guarded.name),
        )
    what = Options(
        **arguments.scale_of(options), fault=options.fault, way=arms[0] if arms else guarded
    )
    what.check(what.program.sample)
    if not what.rolls:
        return WAYS
    arms = arms or (deploying.baseline(per_node=what.per_node, declared=what.teams_own), guarded)
    return {way.name: way for way in arms}


def _run(way: Way, options: argparse.Namespace) -> tuple[int, Result | None]:
    """An arm's exit code, and its result where it has one."""
    from quorumshift.domain.serialization import from_json
    from quorumshift_rehearsal.result import Result

    scale = {
        name: getattr(options, name) for name in ("nodes", "rate", "writes", "speed", "players")
    }
    scale["config"] = arguments.configuration_of(options)
    scale["contract"] = options.contract.name
    scale |= {"shape": options.shape, "deployed-by": options.deployed_by, "ec2": options.ec2}
    scale["between"] = options.between and options.between.name
    scale["fault"] = options.fault and options.fault.name
    scale["engine"] = options.engine if options.engine == ROLLING else None
    command = [sys.executable, "-m", __name__, way.name]
    command += [f"--{name}={value}" for name, value in scale.items() if value is not None]
    command += [f"--command={shlex.join(options.own_command)}"] if options.own_command else []
    command += ["--debug"] if options.debug else []
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, env=build_child_environment(), text=True
    ) as arm:
        try:
            said, _ = arm.communicate()
        except KeyboardInterrupt:
            _end(arm)
            raise
    if not said:
        return arm.returncode if arm.returncode > 0 else ExitCode.BROKEN, None
    return arm.returncode, from_json(Result, json.loads(said))


def _end(arm: subprocess.Popen[str]) -> None:
    """Let it end what it has started; if it cannot, the kernel does."""
    arm.terminate()
    try:
        arm.wait(_END_SECONDS)
    except subprocess.TimeoutExpired:
        arm.kill()


def main() -> int:
    """One arm: ``python -m quorumshift_rehearsal.command.arms WAY --nodes …``."""
    die_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C: our parent ends us
    enable_interrupts()
    install_traceback_escaping()
    from quorumshift_rehearsal.deploying.modes import WAYS
    from quorumshift_rehearsal.run import Interrupted

    parser = argparse.ArgumentParser(prog="quorumshift rehearse --baseline")
    parser.add_argument("way", choices=WAYS)
    arguments.add_scale_to(parser)
    parser.add_argument("--between", type=arguments.scenario)
    parser.add_argument("--fault", type=arguments.fault)
    add_debug(parser)
    options = parser.parse_args()

    def act() -> int:
        try:
            return _run_here(_ways(options)[options.way], options)
        except (KeyboardInterrupt, Interrupted):
            return ExitCode.INTERRUPTED  # our parent says so

    return explained(act, options.debug)


def _run_here(way: Way, options: argparse.Namespace) -> int:
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.run import Rehearsal
    from quorumshift_rehearsal.views.live import live_view
    from quorumshift_rehearsal.views.outcome import as_json

    what = Options(**arguments.scale_of(options), fault=options.fault, way=way)
    with Rehearsal(what) as rehearsal, live_view(rehearsal, sys.stderr):
        result = rehearsal.run()
    print(escape_control_characters(as_json(result)), flush=True)
    return exit_code(result)


if __name__ == "__main__":
    sys.exit(main())
