"""``rehearse --playground``: a simulated account that is empty, or has an unguarded etcd
cluster."""

from __future__ import annotations

import contextlib
import json
import os
import select
import shlex
import sys
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from awsstage.codebuild.builds import Builder
from awsstage.core.quotas import NEW_ACCOUNT
from awsstage.core.world import Event
from awsstage.stage import Stage
from quorumshift.names import Names
from quorumshift.report.wrapping import format_log_line
from quorumshift_rehearsal.folder import create_locked_folder
from quorumshift_rehearsal.prerequisites import check_first_tasks
from quorumshift_rehearsal.programs.choice import resolve_command
from quorumshift_rehearsal.programs.images import push_command, push_stock_etcd
from quorumshift_rehearsal.programs.stand_in_build import StandInBuilder
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.run import BOOT_SECONDS, Interrupted
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for

CLUSTER, NODES, REPOSITORY = "main", ("node-1", "node-2", "node-3"), "etcd"
SPEED = 20.0
"""An observation a second must not miss a task's whole life."""
_START_SECONDS = 20.0
"""Real ones, for a task of the team's own deployment. Our functions run in real time too."""
_CRASHES = ("/bin/sh", "-c", "echo 'flag provided but not defined: -snapshot-cnt'; exit 2")
_SHOWN = ("notification", "task", "error")


def play(tell: Callable[[str], None], put: Callable[[str], None]) -> None:
    """Stay up until Ctrl-C. ``put`` gets the line to paste, and ``tell`` all else. Raises
    ``CannotStart``."""
    folder, lock = create_locked_folder()
    with lock, Stage(folder, SPEED) as stage:
        tell(f"starting etcd in the ECS cluster {CLUSTER} (services {', '.join(NODES)})")
        start_cluster(stage)
        tell("The nodes run image tag v1. You can deploy v2 (healthy) or bad (crashes).")
        _show_connection(stage, tell, put)
        tell("Press Enter to redeploy all three services at once, or Ctrl-C to quit.")
        _stay_up(stage, tell, on_enter=deploy_all_at_once)


def play_empty(
    tell: Callable[[str], None], put: Callable[[str], None], command: Sequence[str]
) -> None:
    """Like ``play``, with an empty account. The images that it builds run ``command``, if any."""
    program = resolve_command(command, Path.cwd()) if command else ()
    folder, lock = create_locked_folder()
    with lock, Stage(folder, SPEED) as stage:
        prepare_empty_account(stage, StandInBuilder(stage.world, program))
        stand_in = shlex.join(program) or "a sample Raft service (choose yours with --command)"
        tell(
            "This simulated AWS account is empty. Its CodeBuild doesn't run Docker: an image of "
            f"the etcd starter runs this machine's etcd, and any other image runs {stand_in}."
        )
        _show_connection(stage, tell, put)
        tell(
            "Then run `quorumshift init` and `quorumshift install` in a Git repository with a "
            "Dockerfile, or add `--server etcd` to `init`. Then you can deploy the image tags v2 "
            "(healthy) and bad (crashes). Press Ctrl-C to quit."
        )
        _stay_up(stage, tell)


def prepare_empty_account(stage: Stage, builder: Builder) -> None:
    """Give the account a new account's quotas, let ``builder`` run its builds, and slow down each
    new service's schedules."""

    def build(project: dict[str, Any], commit: str) -> str | Future[str]:
        if not commit:  # a first image, which is built before the schedules exist
            names = Names(project["name"].removesuffix("-first-image"))
            stage.aws.schedules.hold(names.canary)
            stage.aws.schedules.hold(names.pings)
            stage.aws.schedules.keep_real_pace(names.backup)
        return builder(project, commit)

    stage.world.quotas = NEW_ACCOUNT
    stage.ecs.stage_variables = False  # a task gets what AWS would give it
    stage.aws.builds.builder = build


def _show_connection(stage: Stage, tell: Callable[[str], None], put: Callable[[str], None]) -> None:
    tell("Run this in every terminal that you use, or your commands will go to real AWS:")
    put(shlex.join(["export", *(f"{name}={value}" for name, value in stage.variables.items())]))


def _stay_up(
    stage: Stage, tell: Callable[[str], None], on_enter: Callable[[Stage], None] | None = None
) -> None:
    tell(f"Task events and notifications appear below. Logs: {stage.world.directory}")
    stage.listen(lambda event: tell(event_text(event)) if event.kind in _SHOWN else None)
    with contextlib.suppress(KeyboardInterrupt, Interrupted):
        while not stage.world.stopping.wait(0.1):  # a signal does not end a longer wait
            if on_enter and _has_pressed_enter():
                on_enter(stage)


def _has_pressed_enter() -> bool:
    """A job in the background must not read its terminal, or it would be stopped."""
    with contextlib.suppress(OSError):
        if not os.isatty(0) or os.tcgetpgrp(0) == os.getpgrp():
            return bool(select.select([0], [], [], 0)[0]) and b"\n" in os.read(0, 4096)
    return False


def deploy_all_at_once(stage: Stage) -> None:
    """Restart every service past quorumshift. From now on a task takes real time to start."""
    stage.ecs.least_start_seconds = _START_SECONDS
    ecs = stage.world.client("ecs")
    for name in NODES:
        ecs.update_service(cluster=CLUSTER, service=name, forceNewDeployment=True)


def start_cluster(stage: Stage) -> None:
    """Push the three images, and return when each node is healthy."""
    world, stage.ecs.stage_variables = stage.world, False
    first = push_stock_etcd(world, REPOSITORY, "v1", "1")
    push_stock_etcd(world, REPOSITORY, "v2", "2")
    push_command(world, REPOSITORY, "bad", "3", _CRASHES)
    services = NodeServices(world, create_network(world), CLUSTER, NODES, f"{CLUSTER}.internal")
    services.create(f"{first.partition('@')[0]}:v1", stage.ecs)

    def is_up() -> bool:
        check_first_tasks(world, stage.ecs)
        addresses = [task.address for task in stage.ecs.tasks() if task.pid]
        return len(addresses) == len(NODES) and are_healthy(addresses)

    wait_for(world, is_up, "three healthy nodes", BOOT_SECONDS)


def are_healthy(addresses: Iterable[str]) -> bool:
    """Whether etcd says so at each address."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def says(address: str) -> bool:
        with direct.open(f"http://{address}:{CLIENT_PORT}/health", timeout=5) as answer:
            return json.load(answer)["health"] == "true"

    with contextlib.suppress(OSError):
        return all(map(says, addresses))
    return False


def event_text(event: Event) -> str:
    """Render a task event, an error or a notification for the terminal."""
    if event.kind != "notification":
        return format_log_line(f"{event.kind:<9}", event.text, sys.stderr)
    lines = _readable(event.data["message"]).splitlines()
    body = (format_log_line(f"{'':9}| ", line, sys.stderr) for line in lines)
    return "\n".join([format_log_line("message  ", event.text, sys.stderr), *body])


def _readable(message: str) -> str:
    """Summarize the JSON that a CloudWatch alarm publishes, and leave other messages unchanged.
    An alarm's description explains the problem, so it's shown only when the alarm fires."""
    try:
        alarm = json.loads(message)
        description = alarm["AlarmDescription"] if alarm["NewStateValue"] == "ALARM" else ""
        return "\n".join(filter(None, (description, alarm["NewStateReason"])))
    except ValueError, TypeError, KeyError:
        return message
