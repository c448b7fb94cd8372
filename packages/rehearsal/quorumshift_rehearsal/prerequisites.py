"""Creates what a user has before deploying the stacks, such as images, their own Lambda functions
and a database.

*Version 1* is the image that the service starts with, and *version 2* is the new image.
"""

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
from quorumshift_rehearsal.rolling.shapes import get_alarm_name
from quorumshift_rehearsal.security import create_own_authority

SHUTDOWN_SECONDS = 2.0
"""The real seconds of a task's stop timeout that are reserved for shutting down. A voter may keep
running for the rest."""
_MAX_CHECK_SECONDS = 60
COMMIT = "2" * 40
"""The made-up commit that ``--build`` builds version 2 from."""


def create_prerequisites(
    aws: EmbeddedAws, configuration: Configuration, options: Options
) -> dict[str, Any]:
    """Create the prerequisites, push both images, and return the request that deploys version 2.

    The fault or the mode determines how the images behave. With ``--build``, version 2 isn't pushed
    until the simulated CodeBuild builds ``COMMIT``.
    """
    for name, code in options.functions:
        _add_function(aws.world, name, code)
    create_own_authority(aws.world, configuration)
    if configuration.github.repository:  # `doctor` expects the account to have it
        aws.world.client("iam").create_open_id_connect_provider(
            Url="https://token.actions.githubusercontent.com", ClientIDList=["sts.amazonaws.com"]
        )
    if options.rolls:
        _add_alarm(aws.world, get_alarm_name(configuration))
    if server := options.program.server:
        server.prepare(aws.world, configuration)
    contract = options.effective_contract
    fault = options.fault or Fault("", "nothing")
    repository, program = configuration.names.repository, options.program
    stop_seconds = aws.world.real(configuration.service.stop_timeout_seconds)

    def push(tag: str, version: str, behaviour: str, contract_name: str) -> str:
        return program.push(
            aws.world,
            repository,
            tag,
            version=version,
            behaviour=behaviour,
            contract=contract_name,
            last_seconds=max(0.0, stop_seconds - SHUTDOWN_SECONDS),
        )

    push(configuration.service.image_tag, "1", fault.blue_behaviour, contract.blue)
    if fault.action is not Action.MOVE_TAG:
        aws.world.client("ecr").put_image_tag_mutability(
            repositoryName=repository, imageTagMutability="IMMUTABLE"
        )
    approval = {"approval": [fault.approval]} if fault.approval else {}
    green_behaviour = program.sample.joins_itself if options.way.self_joining else fault.behaviour
    if not options.build:
        push(images.NEW_TAG, "2", green_behaviour, contract.green)
        return {"image": f"{repository}:{images.NEW_TAG}", **approval}
    aws.builds.commits[COMMIT] = lambda tag: push(
        tag, "2", green_behaviour, contract.green
    ).partition("@")[2]
    source = urlsplit(configuration.build.repository).path.strip("/").removesuffix(".git")
    return {"source": {"repository": source, "commit": COMMIT[:12]}, **approval}


def _add_alarm(world: World, name: str) -> None:
    """Create an alarm that stands in for one of the user's. Its metric has no data, so it stays in
    whichever state is set."""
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
    """Create one of the user's Lambda functions from a source file. Its role allows everything,
    because a rehearsal tests only quorumshift's permissions."""
    world.client("lambda").create_function(
        FunctionName=name,
        Role=make_role(world, "*"),
        Runtime="python3.14",
        Handler="function.handler",
        Code={"ZipFile": build_zip_package({"function.py": read_text(code, comment="#")})},
        Timeout=_MAX_CHECK_SECONDS,
    )


def provide_database(world: World, configuration: Configuration, database: Database) -> None:
    """Store the database's connection details in Secrets Manager, and wait until it has started."""
    names = configuration.database
    for name, credentials in (
        (names.secret, database.secret()),
        (names.reader_secret, database.reader_secret()),
    ):
        if name:
            world.client("secretsmanager").create_secret(
                Name=name, SecretString=json.dumps(credentials)
            )
    database.wait()


_LOG_TAIL_LINES = 8
_ADDRESS_IN_USE_HINT = (
    "All tasks share this machine, so your program must listen on its task's address instead of "
    "on all addresses. Get the address from the task metadata endpoint."
)


def check_first_tasks(world: World, ecs: EcsEngine) -> None:
    """Raise ``CannotStart`` if one of the initial tasks has exited or failed to start. The user has
    to fix the program, so there's no point in waiting for a timeout."""
    for task in ecs.tasks():
        if task.stop_code not in (CONTAINER_EXITED, FAILED_TO_START):
            continue
        log = world.directory / "tasks" / f"{task.number:03d}-{task.service}.log"
        log_tail = (
            log.read_text(errors="replace").splitlines()[-_LOG_TAIL_LINES:] if log.exists() else []
        )
        exited = f"its program exited with code {task.exit_code}"
        reason = exited if task.stop_code == CONTAINER_EXITED else task.stopped_reason
        hint = (
            [_ADDRESS_IN_USE_HINT] if "address already in use" in " ".join(log_tail).lower() else []
        )
        output = ["Last output:", " | ".join(log_tail)] if log_tail else []
        summary = f"the task at {task.address} stopped while the service was starting: {reason}."
        raise CannotStart(" ".join([summary, *hint, *output]))
