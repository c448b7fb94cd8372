"""Simulates deployments that fail in different ways, with the real state machines and functions.

``make golden`` writes their failure messages to tests/testdata/failures.txt, so that every changed
message shows up in review.
"""

import functools
import io
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any
from unittest import mock

from botocore.exceptions import ClientError

from guard_tests.crash.world import KINDS, ROLLING, RollingWorld
from quorumshift.config.checks import OwnCheck
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.report.read.record import read_record
from tests.crash.faults import read
from tests.crash.world import World
from tests.docs.blocks import ROOT
from tests.sample import DEFINITION

GOLDEN = ROOT / "tests" / "testdata" / "failures.txt"
NOTHING_CHANGED, UNDONE = "Nothing was touched", "All voters run that revision"
RESTORED = "Now running: sample:11 (3 tasks). The voters remain locked"
HELD = "The deployment is held"
Prepare = Callable[[World], object]


@dataclass(frozen=True)
class Failure:
    """A failure scenario, and the message that it must produce.

    ``name``: the error's name.
    ``seen``: part of the message that describes what went wrong.
    ``done``: part of the message that describes the service's state afterwards.
    ``faults``: a fault schedule (see tests/crash/faults.py). For example, ``outage:ecs@0.5+3600``
    makes ECS unreachable for 3,600 seconds, starting at second 0.5.
    ``prepare``: makes any other changes to the simulation before it runs.
    ``engine``: the deployment engine, with any options (see
    packages/guard/guard_tests/crash/world.py).
    """

    name: str
    seen: str
    done: str
    faults: str = ""
    prepare: Prepare = lambda _: None
    engine: str = "codedeploy"


def set_request(**request: Any) -> Prepare:
    return lambda world: world.request.update(request)


def set_settings(**settings: Any) -> Prepare:
    return lambda world: setattr(world, "settings", replace(world.settings, **settings))


def stub_aws_call(call: str, handler: Callable[..., Any]) -> Prepare:
    api, operation = call.split(":")
    return lambda world: world.aws.operations.setdefault(api, {}).update({operation: handler})


def fail_aws_call(call: str, code: str, message: str) -> Prepare:
    operation = call.partition(":")[2].title().replace("_", "")

    def refuse(**_: Any) -> None:
        raise ClientError({"Error": {"Code": code, "Message": message}}, operation)

    return stub_aws_call(call, refuse)


def combine_steps(*steps: Prepare) -> Prepare:
    return lambda world: [step(world) for step in steps]


def refuse_raft_step(step: str, reason: str) -> Prepare:
    return lambda world: setattr(world.raft, step, mock.Mock(side_effect=ChangeRefused(reason)))


def crash_new_tasks(world: World) -> None:
    world.service.boot = lambda address: [  # ty: ignore[invalid-assignment] # instead of a node
        world.service.end(task, "Essential container in task exited")
        for task in world.service.tasks
        if task.address == address
    ]


def fail_build(world: World) -> None:
    builds = world.aws.source.builds.values()
    world.hub.after(60, lambda: [setattr(build, "status", "FAILED") for build in builds])


def deploy_manually(delay_seconds: float) -> Prepare:
    def deploy(world: World) -> None:
        if update := world.aws.operations["ecs"].get("update_service"):
            update(
                taskDefinition=f"{DEFINITION}11",
                deploymentConfiguration={"lifecycleHooks": [], "alarms": {"enable": True}},
            )
        else:
            world.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False)

    return lambda world: world.hub.after(delay_seconds, lambda: deploy(world))


_CREATE = "codedeploy:create_deployment"
_ADD_SMOKE_CHECK = set_settings(checks=(OwnCheck("smoke", function="orders-smoke"),))
_FAILED_CHECK_RESPONSE = b'{"ok": false, "reason": "3 of 40 payments failed"}'
FAILURES = {
    "a key of the request is misspelt": Failure(
        "InvalidRequest", "imag", NOTHING_CHANGED, "", set_request(imag="v2")
    ),
    "the image is not there": Failure(
        "InvalidRequest",
        "v9",
        NOTHING_CHANGED,
        "",
        combine_steps(
            set_request(image="v9"),
            fail_aws_call("ecr:describe_images", "ImageNotFoundException", "none"),
        ),
    ),
    "the revision is not there": Failure(
        "InvalidRequest", "sample:99", NOTHING_CHANGED, "", set_request(taskDefinition="sample:99")
    ),
    "a freeze": Failure(
        "DeploymentsFrozen",
        "until",
        NOTHING_CHANGED,
        "",
        set_settings(freezes="Fri 00:00 - Mon 06:00"),
    ),
    "another deployment is under way": Failure(
        "DeploymentActive", "d-000000001", NOTHING_CHANGED, "", deploy_manually(0)
    ),
    "the build fails": Failure(
        "BuildFailed", "sample-build:0", NOTHING_CHANGED, "build@0", fail_build
    ),
    "the service is gone": Failure(
        "MissingResource",
        "sample-cluster",
        NOTHING_CHANGED,
        "",
        stub_aws_call("ecs:describe_services", lambda **_: {"services": []}),
    ),
    "access is denied": Failure(
        "ClientError",
        "ListTasks",
        NOTHING_CHANGED,
        "",
        fail_aws_call("ecs:list_tasks", "AccessDeniedException", "not authorized"),
    ),
    "a token has expired": Failure(
        "ClientError",
        "token is expired",
        NOTHING_CHANGED,
        "",
        fail_aws_call("ecs:list_tasks", "ExpiredTokenException", "the token is expired"),
    ),
    "AWS throttles": Failure(
        "Transient",
        "Rate exceeded",
        NOTHING_CHANGED,
        "",
        fail_aws_call("ecs:list_tasks", "ThrottlingException", "Rate exceeded"),
    ),
    "CodeDeploy's role is missing": Failure(
        "DeploymentRefused",
        "cannot be assumed",
        NOTHING_CHANGED,
        "",
        fail_aws_call(_CREATE, "InvalidRoleException", "the role cannot be assumed"),
    ),
    "the account has too many deployments": Failure(
        "Transient",
        "Service Quotas",
        NOTHING_CHANGED,
        "",
        fail_aws_call(_CREATE, "DeploymentLimitExceededException", "too many in this account"),
    ),
    "no connection to ECS": Failure(
        "Transient", "ecs.example", NOTHING_CHANGED, "outage:ecs@0.5+3600"
    ),
    "Lambda is down": Failure(
        "Lambda.ServiceException", "out of order", NOTHING_CHANGED, "outage:lambda@0.5+30"
    ),
    "a voter is lost before the start": Failure(
        "ClusterUnsafe", "10.0.0.1", NOTHING_CHANGED, "task@0.5"
    ),
    "etcd has no space": Failure("ClusterUnsafe", "NOSPACE", NOTHING_CHANGED, "nospace@0+600"),
    "no node can be reached": Failure(
        "ClusterUnsettled", "member list", NOTHING_CHANGED, "outage:raft@0.5+240"
    ),
    "an alarm": Failure("AlarmRang", "sample-5xx", UNDONE, "alarm@20+300"),
    "green's tasks exit": Failure(
        "TasksDoNotStart", "Essential container", UNDONE, "", crash_new_tasks
    ),
    "a voter is lost after the start": Failure("CheckFailed", "10.0.0.1", UNDONE, "task@4.5"),
    "Raft admits nobody": Failure(
        "CheckFailed",
        "too many learners",
        UNDONE,
        "",
        refuse_raft_step("admit", "too many learners"),
    ),
    "Raft promotes nobody": Failure(
        "CheckFailed",
        "not in sync",
        UNDONE,
        "",
        refuse_raft_step("promote", "not in sync with the leader"),
    ),
    "ECS is down for hours": Failure(
        "CheckNotMade", "ecs.example", UNDONE, "outage:ecs@16.5+10800"
    ),
    "the alarms may not be read": Failure(
        "ClientError",
        "DescribeAlarms",
        NOTHING_CHANGED,
        "",
        fail_aws_call("cloudwatch:describe_alarms", "AccessDenied", "not authorized"),
    ),
    "the nodes fall silent": Failure(
        "ClusterInDanger", "member list", UNDONE, "outage:raft@48.5+240"
    ),
    "a hook may not answer": Failure(
        "RolloutFailed",
        "its Lambda function's logs",
        UNDONE,
        "",
        fail_aws_call(
            "codedeploy:put_lifecycle_event_hook_execution_status",
            "AccessDeniedException",
            "not authorized",
        ),
    ),
    "your own check says no": Failure(
        "OwnCheckFailed",
        "3 of 40 payments",
        UNDONE,
        "",
        combine_steps(
            _ADD_SMOKE_CHECK,
            stub_aws_call(
                "lambda:invoke", lambda **_: {"Payload": io.BytesIO(_FAILED_CHECK_RESPONSE)}
            ),
        ),
    ),
    "nobody approves": Failure(
        "NotApproved", "was not approved", UNDONE, "", set_request(approval=True)
    ),
    "nobody approves the handover": Failure(
        "NotApproved",
        "the handover was not approved within 15",
        UNDONE,
        "",
        set_request(approval=["before-handover"]),
    ),
    "it takes too long": Failure(
        "DeadlinePassed",
        "20 minutes",
        UNDONE,
        "",
        combine_steps(set_request(approval=True), set_settings(deadline_minutes=20)),
    ),
    "a person stops it": Failure("StoppedByRequest", "AllowTraffic", UNDONE, "stop:deployment@66"),
    "a newer deployment replaces it": Failure(
        "StoppedForAnother", "execution replace", "The deployment was rolled back", "replace@60"
    ),
    "somebody deploys past quorumshift": Failure(
        "ReplacedByAnother", "superseded", "has taken over", "", deploy_manually(20), "ecs"
    ),
    "a person changes the listener": Failure(
        "TrafficAstray",
        "does not forward to any target group",
        "was not rolled back",
        "misled@100+600",
    ),
    "somebody protects an old task for hours": Failure(
        "CannotRollBack", "protection on 10.0.0.2", "will run to completion", "protect@85+13000#1"
    ),
    "the votes cannot go back": Failure(
        "RollbackFailed",
        "d-000000001",
        "rollback deployment d-000000001-UNDO",
        "stop:deployment@70 outage:raft@70+20000",
    ),
    "rolling: an alarm": Failure(
        "AlarmRang", "sample-5xx", RESTORED, "bad:alarm@0", engine="rolling:static"
    ),
    "rolling: the new tasks exit": Failure(
        "TasksDoNotStart", "3 new tasks", RESTORED, "bad:crashes@0", engine="rolling:double"
    ),
    "rolling: a new node never joins": Failure(
        "NodeNotReplaced", "after 15 minutes", RESTORED, "bad:joins@0", engine="rolling:static"
    ),
    "rolling: somebody else's node never joins": Failure(
        "DeploymentHeld",
        "after 15 minutes",
        HELD,
        "bad:joins@0",
        engine="rolling:double,outside,hold",
    ),
    "rolling: somebody deploys another revision meanwhile": Failure(
        "ReplacedByAnother",
        "superseded",
        "The voters remain locked",
        "update@20",
        engine="rolling:double",
    ),
}


@functools.cache
def simulate_failure(scenario: str) -> World:
    """Run a scenario from ``FAILURES``, and return the finished simulation."""
    failure = FAILURES[scenario]
    world_class = RollingWorld if failure.engine.startswith(ROLLING) else World
    world = world_class(read(failure.faults, KINDS), engine=failure.engine)
    failure.prepare(world)
    world.run()
    return world


def get_failed_execution(scenario: str) -> tuple[Execution, Position]:
    """Return a scenario's finished execution, and its last state with that state's data."""
    simulated = simulate_failure(scenario).first
    end = simulated.ended
    assert end is not None
    execution = Execution(
        simulated.arn,
        simulated.name,
        simulated.status,
        simulated.started,
        simulated.stopped,
        {},
        end.error,
        end.cause,
    )
    return execution, Position(simulated.state, dict(end.state))


def format_failure_messages() -> str:
    """Return the golden file's text, which has a paragraph for each scenario."""
    records = {scenario: read_record(*get_failed_execution(scenario), 0) for scenario in FAILURES}
    return "\n".join(
        f"{scenario}\n{record.error}: {record.cause}\nnext: {record.next}\n"
        for scenario, record in records.items()
    )


if __name__ == "__main__":
    GOLDEN.write_text(format_failure_messages(), encoding="utf-8")
