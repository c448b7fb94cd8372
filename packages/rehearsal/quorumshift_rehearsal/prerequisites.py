"""What a team has before its stack is deployed: images in a repository, functions of its own, and a
database."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from awsstage.core.preflight import CannotStart
from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import CONTAINER_EXITED, FAILED_TO_START
from awsstage.lambdas.code import build_zip_package
from awsstage.server import EmbeddedAws
from awsstage.testing.resources import make_role
from quorumshift.config import Configuration
from quorumshift.files import read_text
from quorumshift_rehearsal.database.server import Database
from quorumshift_rehearsal.faults.table import Action, Fault
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.rolling.shapes import alarm_of

END_SECONDS = 2.0
"""Real seconds of its stop timeout in which a task does everything else that its end needs."""
_LONGEST_SECONDS = 60
"""No check may take longer."""
COMMIT = "2" * 40
"""What version 2 is built from."""


def provide(aws: EmbeddedAws, configuration: Configuration, options: Options) -> dict[str, Any]:
    """Push version 1, and version 2 as the fault or the way of deploying has it, or keep that ready
    for the build of its commit; return the request that deploys version 2."""
    for name, code in options.functions:
        _add_function(aws.world, name, code)
    if configuration.github.repository:  # `doctor` expects the account to have it
        aws.world.client("iam").create_open_id_connect_provider(
            Url="https://token.actions.githubusercontent.com", ClientIDList=["sts.amazonaws.com"]
        )
    if options.rolls:
        _add_alarm(aws.world, alarm_of(configuration))
    if server := options.program.server:
        server.prepare(aws.world, configuration)
    contract, fault = options.spoken, options.fault or Fault("", "nothing")
    repository, program = configuration.names.repository, options.program
    stop_seconds = aws.world.real(configuration.service.stop_timeout_seconds)

    def push(tag: str, version: str, behaviour: str, speaks: str) -> str:
        return program.push(
            aws.world,
            repository,
            tag,
            version=version,
            behaviour=behaviour,
            contract=speaks,
            last_seconds=max(0.0, stop_seconds - END_SECONDS),
        )

    push(configuration.service.image_tag, "1", fault.blue_behaviour, contract.blue)
    if fault.action is not Action.MOVE_TAG:
        aws.world.client("ecr").put_image_tag_mutability(
            repositoryName=repository, imageTagMutability="IMMUTABLE"
        )
    approval = {"approval": [fault.approval]} if fault.approval else {}
    green = program.sample.joins_itself if options.way.self_joining else fault.behaviour
    if not options.build:
        push(images.NEW_TAG, "2", green, contract.green)
        return {"image": f"{repository}:{images.NEW_TAG}", **approval}
    aws.builds.commits[COMMIT] = lambda tag: push(tag, "2", green, contract.green).partition("@")[2]
    source = urlsplit(configuration.build.repository).path.strip("/").removesuffix(".git")
    return {"source": {"repository": source, "commit": COMMIT[:12]}, **approval}


def _add_alarm(world: World, name: str) -> None:
    """An alarm of the team's. Its metric has no data, so it keeps the state that it is given."""
    cloudwatch = world.client("cloudwatch")
    cloudwatch.put_metric_alarm(
        AlarmName=name,
        Namespace="Team",
        MetricName="Errors",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=0,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="ignore",
    )
    cloudwatch.set_alarm_state(AlarmName=name, StateValue="OK", StateReason="There is no error.")


def _add_function(world: World, name: str, code: Path) -> None:
    """A Lambda function with this file as its code. It may do everything: the rehearsal is about
    what our own functions may do."""
    world.client("lambda").create_function(
        FunctionName=name,
        Role=make_role(world, "*"),
        Runtime="python3.12",
        Handler="function.handler",
        Code={"ZipFile": build_zip_package({"function.py": read_text(code, comment="#")})},
        Timeout=_LONGEST_SECONDS,
    )


def provide_database(world: World, configuration: Configuration, database: Database) -> None:
    """Make the secrets that tell of a server which is starting, and wait until it answers."""
    names = configuration.database
    for name, access in (
        (names.secret, database.secret()),
        (names.reader_secret, database.reader_secret()),
    ):
        if name:
            world.client("secretsmanager").create_secret(Name=name, SecretString=json.dumps(access))
    database.wait()


# A program that cannot start is the user's to mend, so the rehearsal says so at once.


_LINES = 8
_SHARED = (
    "All tasks share this machine, so your program must listen on its task's address instead of "
    "on all addresses. Get the address from the task metadata endpoint."
)


def check_first_tasks(world: World, ecs: EcsEngine) -> None:
    """Raise ``CannotStart`` if a task of version 1 has exited, or could not be started."""
    for task in ecs.tasks():
        if task.stop_code not in (CONTAINER_EXITED, FAILED_TO_START):
            continue
        log = world.directory / "tasks" / f"{task.number:03d}-{task.service}.log"
        last = log.read_text(errors="replace").splitlines()[-_LINES:] if log.exists() else []
        exited = f"its program exited with code {task.exit_code}"
        why = exited if task.stop_code == CONTAINER_EXITED else task.stopped_reason
        hint = [_SHARED] if "address already in use" in " ".join(last).lower() else []
        printed = ["Last output:", " | ".join(last)] if last else []
        first = f"the task at {task.address} stopped while the service was starting: {why}."
        raise CannotStart(" ".join([first, *hint, *printed]))
