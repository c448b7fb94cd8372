"""The periodic reconciler (``Keep``) cleans up after executions and commands that have died."""

import math

import pytest

from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.wiring.repairs import RepairWiring
from tasks.wiring import wiring
from tests.crash.scripted import (
    BLUE,
    BLUE_1,
    BLUE_2,
    BLUE_3,
    GREEN,
    GREEN_1,
    GREEN_2,
    NO_FINAL_NOTIFICATION,
    outage,
    run_deployment,
)
from tests.sample import SETTINGS

LOCK_SECONDS = SETTINGS.policy.lock_minutes * 60


def break_functions_mid_handover(seconds):
    """Once two green nodes vote, make every function except ``Keep`` fail for this long."""
    since = []

    def before(world, function, invocation):
        if not since and len(world.voters & {*GREEN}) == 2:
            since.append(world.now)
        if since and function != "Keep" and world.now <= since[0] + seconds:
            raise ValueError("nothing works")

    return before


def test_the_reconciler_returns_the_votes_to_blue_after_every_execution_has_failed():
    world = run_deployment(
        before=break_functions_mid_handover(seconds=600),
        expected_violations=(NO_FINAL_NOTIFICATION,),
    )
    assert world.deploy_execution.state == "FailedUnheard"  # it failed, and couldn't notify anyone
    assert world.deployment.over is True
    assert world.voters == world.locked == {*BLUE}


@pytest.mark.parametrize(
    "faults",
    ["", outage("codedeploy", at_second=600, duration=LOCK_SECONDS + 3600)],
    ids=["CodeDeploy is up", "CodeDeploy is down for longer than a lock lasts"],
)
def test_the_reconciler_keeps_green_voters_locked_and_reports_them_if_no_handover_can_run(faults):
    """The simulation runs for 14 hours, so the locks must be renewed. The votes stay on the wrong
    tasks, which is why the ``astray`` invariant check is expected to fail."""
    world = run_deployment(
        faults,
        break_functions_mid_handover(seconds=math.inf),
        expected_violations=(NO_FINAL_NOTIFICATION, "astray"),
    )
    assert {GREEN_1, GREEN_2} <= world.voters & world.locked
    assert any(GREEN_1 in message for message in world.messages)


class ResizableService:
    """Stubs the ECS calls that replace a node, and records each desired count."""

    def __init__(self, world):
        self.desired_counts, self.tags = [], {}
        ecs = dict(world.aws.operations["ecs"])

        def describe(**request):
            (service,) = ecs["describe_services"](**request)["services"]
            tags = [{"key": key, "value": value} for key, value in self.tags.items()]
            return {"services": [service | {"serviceArn": "service", "tags": tags}]}

        def update(desiredCount, **_):
            self.desired_counts.append(desiredCount)
            return world.service.scale(desiredCount) or {}

        def tag(resourceArn, tags):
            if resourceArn == "service":
                self.tags |= {item["key"]: item["value"] for item in tags}
            return ecs["tag_resource"](resourceArn, tags)

        def untag(resourceArn, tagKeys):
            if resourceArn == "service":
                self.tags = {key: item for key, item in self.tags.items() if key not in tagKeys}
            return ecs["untag_resource"](resourceArn, tagKeys)

        world.answer("ecs.describe_services", describe)
        world.answer("ecs.update_service", update)
        world.answer("ecs.tag_resource", tag)
        world.answer("ecs.untag_resource", untag)
        world.answer("ecs.stop_task", lambda task, **_: world.lose(task.removeprefix("arn:")) or {})


@pytest.mark.parametrize(
    ("handover_works", "voters", "notifications"),
    [
        pytest.param(True, {BLUE_2, BLUE_3, GREEN_1}, 0, id="BLUE_1 is replaced"),
        pytest.param(False, {*BLUE}, 1, id="every handover is aborted"),
    ],
)
def test_the_reconciler_finishes_a_node_replacement_whose_cli_command_has_died(
    world, handover_works, voters, notifications
):
    """It restores the desired count and auto scaling, and notifies the operator if BLUE_1 stays."""
    ecs, suspended = ResizableService(world), set(world.aws.suspended)
    world.lock(*BLUE, minutes=LOCK_SECONDS // 60)
    # Start replacing BLUE_1 in a three-task service, as the CLI does. This adds a fourth task.
    wiring().job(RepairWiring).replacer.begin(Replacement(f"arn:{BLUE_1}", 3, world.now))
    assert ecs.desired_counts == [4]
    assert len(world.aws.suspended) == 3  # scale-in, scale-out and scheduled scaling
    reported = []
    for _ in range(8):
        world.sleep(RECONCILER_INTERVAL_SECONDS)
        reported += world.call("Keep")["news"]
        for handover in [
            handover for handover in world.handovers.values() if handover.status == "RUNNING"
        ]:
            if handover_works:
                world.run_handover()
            else:
                world.machines.stop(handover)
    assert world.voters == {task.address for task in world.service.tasks} == voters
    assert ecs.desired_counts == [4, 3]
    assert ecs.tags == {}
    assert world.aws.suspended == suspended
    assert len(reported) == notifications
