"""Defines and parses the command-line options that all kinds of rehearsal share."""

import argparse
import os
import shlex
import typing
from pathlib import Path
from typing import Any

from quorumshift.cli.options import default_configuration
from quorumshift.config import load
from quorumshift_rehearsal import CODEDEPLOY, ENGINES, ROLLING
from quorumshift_rehearsal.between_deployments.scenarios import Scenario, Trigger, parse_scenario
from quorumshift_rehearsal.faults.table import Fault, parse_fault
from quorumshift_rehearsal.rolling.shapes import AWSVPC, DEPLOYERS, NETWORK_MODES, SHAPES
from quorumshift_rehearsal.samples import CONTRACTS, SAMPLES, SNAKETRON, Contract, Sample, sample_of
from quorumshift_rehearsal.service.node import EXTENDED

NODE_COUNTS = (3, 5, 7, 9)
RATE_RANGE = (1, 500)
SPEED_RANGE = (1.0, 120.0)
PLAYERS_RANGE = (0, 1000)
CODEDEPLOY_TO_ECS = "codedeploy-to-ecs"
DEFAULT_NODES = 3
DEFAULT_RATE = 25
"""Requests per second. One slow processor can handle this rate, and green still gets some requests
in each simulated minute for the alarms to evaluate."""
DEFAULT_SPEED = 60.0


def add_common_options(parser: Any) -> None:
    """Add the options that apply to every rehearsal, such as the service, its size and the load."""
    parser.add_argument(
        "--nodes",
        type=parse_nodes,
        metavar="N",
        help="the number of tasks: 3, 5, 7 or 9 (default: 3, or 5 if you use --service pysyncobj "
        "or a fault that needs five nodes, such as scale-in)",
    )
    parser.add_argument(
        "--rate",
        type=parse_rate,
        metavar="N",
        help=f"requests per second, from {RATE_RANGE[0]} to {RATE_RANGE[1]} (default: "
        f"{DEFAULT_RATE})",
    )
    parser.add_argument(
        "--writes",
        type=parse_writes,
        default=50,
        metavar="N",
        help="the percentage of requests that are writes, from 1 to 100 (default: 50)",
    )
    parser.add_argument(
        "--speed",
        type=parse_speed,
        metavar="N",
        help="simulated AWS seconds per real second, "
        f"from {SPEED_RANGE[0]:.0f} to {SPEED_RANGE[1]:.0f}; Raft "
        f"always runs in real time (default: {DEFAULT_SPEED:.0f}, or less for some samples, faults "
        "and scenarios)",
    )
    service_group = parser.add_mutually_exclusive_group()
    service_group.add_argument(
        "--service",
        choices=SAMPLES,
        metavar="NAME",
        help="deploy a sample service: "
        + ", ".join(f"{sample.name} ({sample.about})" for sample in SAMPLES.values()),
    )
    service_group.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="rehearse the service in this configuration file. A built-in sample server runs in "
        "place of yours unless you use raft.launcher, rehearsal.command or --command (default: "
        f"$QUORUMSHIFT_CONFIG, then ./quorumshift.toml, then the {SNAKETRON.name} sample)",
    )
    parser.add_argument(
        "--command",
        dest="own_command",
        type=parse_command,
        default=(),
        metavar="'PROGRAM ARG…'",
        help="run this program in each task instead of a sample server, as both the old and the "
        "new version (default: rehearsal.command)",
    )
    parser.add_argument(
        "--contract",
        type=parse_contract,
        default=CONTRACTS[EXTENDED],
        metavar="NAME",
        help="the membership API that the snaketron sample's nodes implement: "
        + ", ".join(f"{choice.name} ({choice.about})" for choice in CONTRACTS.values())
        + f"; see docs/servers/snaketron.md (default: {EXTENDED})",
    )
    _add_engine_options(parser)
    parser.add_argument(
        "--function",
        type=parse_function,
        action="append",
        default=[],
        metavar="NAME=FILE",
        help="the code for a Lambda function that your [[checks]] refer to, as a Python file that "
        "defines handler(event, context); can be repeated",
    )
    parser.add_argument(
        "--run-pre-deploy",
        action="store_true",
        help="run the commands of your pre-deploy steps on this machine, with the service's "
        "environment variables (default: skip them)",
    )
    parser.add_argument(
        "--build",
        action="store_true",
        help="build a commit with the simulated CodeBuild and deploy it, instead of an existing "
        "image; can't be combined with --baseline",
    )
    parser.add_argument(
        "--players",
        type=parse_players,
        metavar="N",
        help="the number of simulated SnakeTron players, each with an open WebSocket, from "
        f"{PLAYERS_RANGE[0]} to {PLAYERS_RANGE[1]:,}; "
        "other samples have no players (default: 1.5 times "
        f"--rate, up to {SNAKETRON.players})",
    )


def _add_engine_options(parser: Any) -> None:
    parser.add_argument(
        "--engine",
        choices=(*ENGINES, CODEDEPLOY_TO_ECS, ROLLING),
        metavar="ENGINE",
        help=f"the deployment engine: {', '.join(ENGINES)} or {ROLLING}; or {CODEDEPLOY_TO_ECS} to "
        "rehearse a migration from CodeDeploy to ECS (default: deployment.engine)",
    )
    parser.add_argument(
        "--shape",
        choices=SHAPES,
        help="the service layout for the rolling engine: one-service runs all nodes in a single "
        "ECS service that quorumshift creates, and service-per-node simulates an existing cluster "
        "of unmodified servers, each in its own ECS service (default: from the configuration file)",
    )
    parser.add_argument(
        "--deployed-by",
        choices=DEPLOYERS,
        default=DEPLOYERS[0],
        help="what starts a rolling deployment; outside simulates your own pipeline, which updates "
        "all services at once (default: quorumshift)",
    )
    parser.add_argument(
        "--ec2",
        choices=NETWORK_MODES,
        help="with the rolling engine, simulate tasks on EC2 container instances in this network "
        "mode (default: Fargate)",
    )
    parser.add_argument(
        "--strategy",
        type=parse_strategy,
        metavar="NAME",
        help="how to shift traffic: blue-green, linear[:10%%/1m] or canary[:10%%/5m] for ECS, or "
        "the name of a deployment configuration for CodeDeploy (default: from the configuration "
        "file)",
    )
    parser.add_argument(
        "--uncertain",
        type=parse_uncertain,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="change one of the simulator's assumptions about undocumented ECS behaviour (see "
        "docs/guides/selftest.md); can be repeated",
    )


def parse_nodes(text: str) -> int:
    """Parse ``--nodes``, and explain why an unsupported count is rejected."""
    number = _parse_number(text, int)
    if number not in NODE_COUNTS:
        if number % 2 == 0 and number > 3:
            reason = "an even number of nodes adds no fault tolerance"
        elif number < 3:
            reason = "a cluster with fewer than 3 nodes can't tolerate a failure"
        else:
            reason = "a cluster with more than 9 nodes has slow writes"
        raise argparse.ArgumentTypeError(f"{number} nodes: {reason}; use 3, 5, 7 or 9")
    return int(number)


def parse_rate(text: str) -> int:
    return int(_require_in_range(_parse_number(text, int), RATE_RANGE, "requests per second"))


def parse_writes(text: str) -> int:
    """Parse the percentage of requests that are writes. It can't be 0, because reads need data."""
    return int(_require_in_range(_parse_number(text, int), (1, 100), "percent"))


def parse_speed(text: str) -> float:
    """Parse ``--speed``, the number of simulated seconds per real second."""
    return float(_require_in_range(_parse_number(text, float), SPEED_RANGE, "times real time"))


def parse_players(text: str) -> int:
    return int(_require_in_range(_parse_number(text, int), PLAYERS_RANGE, "players"))


def parse_contract(text: str) -> Contract:
    """Parse ``--contract``, the membership API that the SnakeTron sample's nodes implement."""
    if text not in CONTRACTS:
        raise argparse.ArgumentTypeError(
            f"unknown contract {text!r}; choose one of {', '.join(CONTRACTS)}"
        )
    return CONTRACTS[text]


def parse_command(text: str) -> tuple[str, ...]:
    """Split ``--command`` into a program and its arguments, as a shell would."""
    try:
        words = tuple(shlex.split(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {error}") from None
    if not words or not words[0]:
        raise argparse.ArgumentTypeError(
            "the command is empty; pass a program, such as './my-node --verbose'"
        )
    return words


def parse_function(text: str) -> tuple[str, Path]:
    """Parse ``NAME=FILE`` into a Lambda function's name and the absolute path of its code."""
    name, _, file = text.partition("=")
    if not name or not file:
        raise argparse.ArgumentTypeError(f"expected NAME=FILE, but got {text!r}")
    return name, Path(file).absolute()


def parse_uncertain(text: str) -> tuple[str, str | bool]:
    """Parse ``NAME=VALUE`` into a field of ``Uncertain`` and its value. That class holds the
    simulator's assumptions about undocumented ECS behaviour, and its type hints give the allowed
    values."""
    from awsstage.ecs.uncertain import Uncertain

    field_types = typing.get_type_hints(Uncertain)
    name, _, value = text.partition("=")
    allowed = {
        setting: ("true", "false") if kind is bool else typing.get_args(kind)
        for setting, kind in field_types.items()
    }
    if name not in allowed:
        raise argparse.ArgumentTypeError(
            f"unknown setting {name!r}; choose one of {', '.join(allowed)}"
        )
    if value not in allowed[name]:
        choices = " or ".join(allowed[name])
        raise argparse.ArgumentTypeError(f"{name} must be {choices}, not {value!r}")
    return name, value == "true" if field_types[name] is bool else value


def resolve_common_options(
    options: argparse.Namespace, nodes: int = DEFAULT_NODES, speed: float = DEFAULT_SPEED
) -> dict[str, Any]:
    """Convert the options of :func:`add_common_options` to keyword arguments for ``Options``.

    ``nodes`` and ``speed`` are defaults, which the sample may raise and lower respectively. The
    draining scenario implies ``--ec2``.
    """
    sample = SAMPLES.get(options.service) or _find_stock_sample(options) or SNAKETRON
    nodes = options.nodes or max(nodes, sample.nodes)
    between = getattr(options, "between", None)
    return {
        "nodes": nodes,
        "rate": options.rate or DEFAULT_RATE,
        "writes": options.writes,
        "speed": options.speed or min(speed, sample.speed),
        "configuration": find_configuration_file(options),
        "contract": options.contract,
        "players": options.players,
        "engine": CODEDEPLOY if options.engine == CODEDEPLOY_TO_ECS else options.engine,
        "strategy": options.strategy,
        "uncertain": tuple(options.uncertain),
        "functions": tuple(options.function),
        "run_pre_deploy": options.run_pre_deploy,
        "command": options.own_command,
        "shape": options.shape,
        "ec2": options.ec2 or (AWSVPC if between and between.trigger is Trigger.DRAIN else None),
    }


def _find_stock_sample(options: argparse.Namespace) -> Sample | None:
    """Return the configuration's sample if it's an unmodified server from the ``stock`` package."""
    sample = sample_of(load(find_configuration_file(options)))
    return sample if sample.stock else None


def find_configuration_file(options: argparse.Namespace) -> Path:
    """Return the configuration file that ``--config`` or ``--service`` selects. Otherwise, use the
    same file as the other commands, or the SnakeTron sample if there is none."""
    if options.config or options.service:
        return options.config or SAMPLES[options.service].file()
    default_file = default_configuration().absolute()
    explicit_path = os.environ.get("QUORUMSHIFT_CONFIG")  # if set, a missing file is an error
    return default_file if explicit_path or default_file.exists() else SNAKETRON.configuration


def parse_fault_option(text: str) -> Fault:
    """Parse ``--fault NAME[@MOMENT]``, and report a mistake as a usage error."""
    try:
        return parse_fault(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def parse_scenario_option(text: str) -> Scenario:
    """Parse ``--between``, and report an unknown scenario as a usage error."""
    try:
        return parse_scenario(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _parse_number(text: str, kind: type[int] | type[float]) -> float:
    try:
        return kind(text)
    except ValueError:
        expected = "a whole number" if kind is int else "a number"
        raise argparse.ArgumentTypeError(f"{text!r} is not {expected}") from None


def _require_in_range(number: float, allowed: tuple[float, float], unit: str) -> float:
    low, high = allowed
    if not low <= number <= high:  # also refuses NaN
        raise argparse.ArgumentTypeError(
            f"{number:g} {unit} is out of range; use {low:g} to {high:g}"
        )
    return number


def parse_strategy(text: str) -> str:
    """Add the default step size and interval to a bare ``linear`` or ``canary``."""
    return {"linear": "linear:10%/1m", "canary": "canary:10%/5m"}.get(text, text)
