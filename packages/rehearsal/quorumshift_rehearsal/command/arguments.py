"""What can be asked of a rehearsal on the command line."""

from __future__ import annotations

import argparse
import os
import shlex
import typing
from pathlib import Path
from typing import Any

from quorumshift.cli.service import default_configuration
from quorumshift.config import load
from quorumshift_rehearsal import CODEDEPLOY, ENGINES, ROLLING
from quorumshift_rehearsal.between_deployments.scenarios import Scenario, Trigger, parse_scenario
from quorumshift_rehearsal.faults.table import Fault, parse_fault
from quorumshift_rehearsal.rolling.shapes import AWSVPC, DEPLOYERS, NETWORK_MODES, SHAPES
from quorumshift_rehearsal.samples import CONTRACTS, SAMPLES, SNAKETRON, Contract, Sample, sample_of
from quorumshift_rehearsal.service.node import EXTENDED

NODES = (3, 5, 7, 9)
RATE = (1, 500)
SPEED = (1.0, 120.0)
PLAYERS = (0, 1000)
CODEDEPLOY_TO_ECS = "codedeploy-to-ecs"
DEFAULT_NODES = 3
DEFAULT_RATE = 25
"""Requests a second. One slow processor carries that, and the alarms still get some requests to
green in each rehearsed minute."""
DEFAULT_SPEED = 60.0


def add_scale_to(verb: Any) -> None:
    """Add the options that hold for every rehearsal: of which service, how large, how fast."""
    verb.add_argument(
        "--nodes",
        type=nodes,
        metavar="N",
        help="the number of tasks: 3, 5, 7 or 9 (default: 3, or 5 if you use --service pysyncobj "
        "or a fault that needs five nodes, such as scale-in)",
    )
    verb.add_argument(
        "--rate",
        type=rate,
        metavar="N",
        help=f"requests per second, from {RATE[0]} to {RATE[1]} (default: {DEFAULT_RATE})",
    )
    verb.add_argument(
        "--writes",
        type=writes,
        default=50,
        metavar="N",
        help="the percentage of requests that are writes, from 1 to 100 (default: 50)",
    )
    verb.add_argument(
        "--speed",
        type=speed,
        metavar="N",
        help=f"simulated AWS seconds per real second, from {SPEED[0]:.0f} to {SPEED[1]:.0f}; Raft "
        f"always runs in real time (default: {DEFAULT_SPEED:.0f}, or less for some samples, faults "
        "and scenarios)",
    )
    what = verb.add_mutually_exclusive_group()
    what.add_argument(
        "--service",
        choices=SAMPLES,
        metavar="NAME",
        help="deploy a sample service: "
        + ", ".join(f"{sample.name} ({sample.about})" for sample in SAMPLES.values()),
    )
    what.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="rehearse the service in this configuration file. A built-in sample server runs in "
        "place of yours unless you use raft.launcher, rehearsal.command or --command (default: "
        f"$QUORUMSHIFT_CONFIG, then ./quorumshift.toml, then the {SNAKETRON.name} sample)",
    )
    verb.add_argument(
        "--command",
        dest="own_command",
        type=command,
        default=(),
        metavar="'PROGRAM ARG…'",
        help="run this program in each task instead of a sample server, as both the old and the "
        "new version (default: rehearsal.command)",
    )
    verb.add_argument(
        "--contract",
        type=contract,
        default=CONTRACTS[EXTENDED],
        metavar="NAME",
        help="the membership API that the snaketron sample's nodes implement: "
        + ", ".join(f"{each.name} ({each.about})" for each in CONTRACTS.values())
        + f"; see docs/servers/snaketron.md (default: {EXTENDED})",
    )
    _add_engine_to(verb)
    verb.add_argument(
        "--function",
        type=function,
        action="append",
        default=[],
        metavar="NAME=FILE",
        help="the code for a Lambda function that your [[checks]] refer to, as a Python file that "
        "defines handler(event, context); can be repeated",
    )
    verb.add_argument(
        "--run-pre-deploy",
        action="store_true",
        help="run the commands of your pre-deploy steps on this machine, with the service's "
        "environment variables (default: skip them)",
    )
    verb.add_argument(
        "--build",
        action="store_true",
        help="build a commit with the simulated CodeBuild and deploy it, instead of an existing "
        "image; can't be combined with --baseline",
    )
    verb.add_argument(
        "--players",
        type=players,
        metavar="N",
        help="the number of simulated SnakeTron players, each with an open WebSocket, from "
        f"{PLAYERS[0]} to {PLAYERS[1]:,}; other samples have no players (default: 1.5 times "
        f"--rate, up to {SNAKETRON.players})",
    )


def _add_engine_to(verb: Any) -> None:
    verb.add_argument(
        "--engine",
        choices=(*ENGINES, CODEDEPLOY_TO_ECS, ROLLING),
        metavar="ENGINE",
        help=f"the deployment engine: {', '.join(ENGINES)} or {ROLLING}; or {CODEDEPLOY_TO_ECS} to "
        "rehearse a migration from CodeDeploy to ECS (default: deployment.engine)",
    )
    verb.add_argument(
        "--shape",
        choices=SHAPES,
        help="the service layout for the rolling engine: one-service runs all nodes in a single "
        "ECS service that quorumshift creates, and service-per-node simulates an existing cluster "
        "of unmodified servers, each in its own ECS service (default: from the configuration file)",
    )
    verb.add_argument(
        "--deployed-by",
        choices=DEPLOYERS,
        default=DEPLOYERS[0],
        help="what starts a rolling deployment; outside simulates your own pipeline, which updates "
        "all services at once (default: quorumshift)",
    )
    verb.add_argument(
        "--ec2",
        choices=NETWORK_MODES,
        help="with the rolling engine, simulate tasks on EC2 container instances in this network "
        "mode (default: Fargate)",
    )
    verb.add_argument(
        "--strategy",
        type=strategy,
        metavar="NAME",
        help="how to shift traffic: blue-green, linear[:10%%/1m] or canary[:10%%/5m] for ECS, or "
        "the name of a deployment configuration for CodeDeploy (default: from the configuration "
        "file)",
    )
    verb.add_argument(
        "--uncertain",
        type=uncertain,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="change one of the simulator's assumptions about undocumented ECS behaviour (see "
        "docs/reference/rehearsal.md); can be repeated",
    )


def nodes(text: str) -> int:
    """An odd number of tasks."""
    number = _number(text, int)
    if number not in NODES:
        why = (
            "an even number of nodes adds no fault tolerance"
            if number % 2 == 0 and number > 3
            else "a cluster with fewer than 3 nodes can't tolerate a failure"
            if number < 3
            else "a cluster with more than 9 nodes has slow writes"
        )
        raise argparse.ArgumentTypeError(f"{number} nodes: {why}; use 3, 5, 7 or 9")
    return int(number)


def rate(text: str) -> int:
    """Requests a second."""
    return int(_within(_number(text, int), RATE, "requests per second"))


def writes(text: str) -> int:
    """Percent of the requests. A read needs something that was written."""
    return int(_within(_number(text, int), (1, 100), "percent"))


def speed(text: str) -> float:
    """AWS's seconds in a real one."""
    return float(_within(_number(text, float), SPEED, "times real time"))


def players(text: str) -> int:
    """How many WebSockets."""
    return int(_within(_number(text, int), PLAYERS, "players"))


def contract(text: str) -> Contract:
    """What the nodes speak."""
    if text not in CONTRACTS:
        raise argparse.ArgumentTypeError(
            f"unknown contract {text!r}; choose one of {', '.join(CONTRACTS)}"
        )
    return CONTRACTS[text]


def command(text: str) -> tuple[str, ...]:
    """A program and its arguments, split as a shell would."""
    try:
        words = tuple(shlex.split(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {error}") from None
    if not words or not words[0]:
        raise argparse.ArgumentTypeError(
            "the command is empty; pass a program, such as './my-node --verbose'"
        )
    return words


def function(text: str) -> tuple[str, Path]:
    """A function's name, and the file with its code."""
    name, _, file = text.partition("=")
    if not name or not file:
        raise argparse.ArgumentTypeError(f"expected NAME=FILE, but got {text!r}")
    return name, Path(file).absolute()


def uncertain(text: str) -> tuple[str, str | bool]:
    """One setting of ``awsstage.ecs.uncertain``."""
    from awsstage.ecs.uncertain import Uncertain

    known = typing.get_type_hints(Uncertain)
    name, _, said = text.partition("=")
    allowed = {
        each: ("true", "false") if kind is bool else typing.get_args(kind)
        for each, kind in known.items()
    }
    if name not in allowed:
        raise argparse.ArgumentTypeError(
            f"unknown setting {name!r}; choose one of {', '.join(allowed)}"
        )
    if said not in allowed[name]:
        ways = " or ".join(allowed[name])
        raise argparse.ArgumentTypeError(f"{name} must be {ways}, not {said!r}")
    return name, said == "true" if known[name] is bool else said


def scale_of(
    options: argparse.Namespace, nodes: int = DEFAULT_NODES, speed: float = DEFAULT_SPEED
) -> dict[str, Any]:
    """What :func:`add_scale_to` added, as arguments of ``Options``. ``nodes``, ``speed``: unless
    the command says otherwise."""
    sample = SAMPLES.get(options.service) or _stock_sample(options) or SNAKETRON
    nodes = options.nodes or max(nodes, sample.nodes)
    played = getattr(options, "between", None)
    return {
        "nodes": nodes,
        "rate": options.rate or DEFAULT_RATE,
        "writes": options.writes,
        "speed": options.speed or min(speed, sample.speed),
        "configuration": configuration_of(options),
        "contract": options.contract,
        "players": options.players,
        "engine": CODEDEPLOY if options.engine == CODEDEPLOY_TO_ECS else options.engine,
        "strategy": options.strategy,
        "uncertain": tuple(options.uncertain),
        "functions": tuple(options.function),
        "run_pre_deploy": options.run_pre_deploy,
        "command": options.own_command,
        "shape": options.shape,
        "ec2": options.ec2 or (AWSVPC if played and played.trigger is Trigger.DRAIN else None),
    }


def _stock_sample(options: argparse.Namespace) -> Sample | None:
    sample = sample_of(load(configuration_of(options)))
    return sample if sample.stock else None


def configuration_of(options: argparse.Namespace) -> Path:
    """Where the service that was asked for is configured: without an option, where the other
    commands look for it too."""
    if options.config or options.service:
        return options.config or SAMPLES[options.service].file()
    described = default_configuration().absolute()
    named = os.environ.get("QUORUMSHIFT_CONFIG")  # then a file that is missing is a mistake
    return described if named or described.exists() else SNAKETRON.configuration


def fault(text: str) -> Fault:
    """A fault, with its moment."""
    try:
        return parse_fault(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def scenario(text: str) -> Scenario:
    """What happens between deployments."""
    try:
        return parse_scenario(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _number(text: str, kind: type[int] | type[float]) -> float:
    try:
        return kind(text)
    except ValueError:
        what = "a whole number" if kind is int else "a number"
        raise argparse.ArgumentTypeError(f"{text!r} is not {what}") from None


def _within(number: float, allowed: tuple[float, float], unit: str) -> float:
    low, high = allowed
    if not low <= number <= high:  # also refuses NaN
        raise argparse.ArgumentTypeError(
            f"{number:g} {unit} is out of range; use {low:g} to {high:g}"
        )
    return number


def strategy(text: str) -> str:
    """A strategy of ECS without numbers has the usual ones."""
    return {"linear": "linear:10%/1m", "canary": "canary:10%/5m"}.get(text, text)
