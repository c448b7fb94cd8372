"""The periodic reconciler over hours: what is left when every execution has died, and a replacement
whose command has."""

from __future__ import annotations

import math

import pytest

from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from tasks.wiring import wiring
from tests.crash.scripted import (
    B1,
    B2,
    B3,
    BLUE,
    G1,
    G2,
    GREEN,
    deployed,
)
from tests.sample import SETTINGS

LOCKS = SETTINGS.policy.lock_minutes * 60


def dying(seconds):
    """In the middle of the handover every function but ``Keep`` breaks, for so long."""
    since = []

    def before(world, function, times):
        if not since and len(world.voters & {*GREEN}) == 2:
            since.append(world.hub.now)
        if since and function != "Keep" and world.hub.now <= since[0] + seconds:
            raise ValueError("nothing works")

    return before


def test_it_brings_the_votes_back():
    world = deployed("", dying(600), fails=("told one",))
    assert world.first.state == "FailedUnheard"
    assert world.deployment.over is True
    assert world.voters == world.locked == {*BLUE}


@pytest.mark.parametrize("faults", ["", f"outage:codedeploy@600+{LOCKS + 3600}"])
def test_it_keeps_the_quorum_and_reports_the_gap_while_nobody_can_move_the_votes(faults):
    """For fourteen hours. No execution runs as long as a lock lasts."""
    world = deployed(faults, dying(math.inf), fails=("told one", "astray"))
    assert {G1, G2} <= world.voters & world.locked
    assert any(G1 in message for message in world.messages)


class Resizing:
    """The calls of ECS that only a replacement makes. ``wanted``: each desired count."""

    def __init__(self, world):
        self.wanted, self.tags = [], {}
        ecs = dict(world.aws.operations["ecs"])

        def describe(**given):
            (service,) = ecs["describe_services"](**given)["services"]
            tags = [{"key": key, "value": value} for key, value in self.tags.items()]
            return {"services": [service | {"serviceArn": "service", "tags": tags}]}

        def update(desiredCount, **_):
            self.wanted.append(desiredCount)
            return world.service.scale(desiredCount) or {}

        def tag(resourceArn, tags):
            if resourceArn == "service":
                self.tags |= {one["key"]: one["value"] for one in tags}
            return ecs["tag_resource"](resourceArn, tags)

        def untag(resourceArn, tagKeys):
            if resourceArn == "service":
                self.tags = {key: one for key, one in self.tags.items() if key not in tagKeys}
            return ecs["untag_resource"](resourceArn, tagKeys)

        world.answer("ecs.describe_services", describe)
        world.answer("ecs.update_service", update)
        world.answer("ecs.tag_resource", tag)
        world.answer("ecs.untag_resource", untag)
        world.answer("ecs.stop_task", lambda task, **_: world.lose(task.removeprefix("arn:")) or {})


@pytest.mark.parametrize(
    ("moves", "voters", "news"), [(True, {B2, B3, G1}, 0), (False, {*BLUE}, 1)]
)
def test_a_replacement_whose_command_has_died_comes_to_its_end(world, moves, voters, news):
    """Desired count and scaling are restored. The operator is notified if the node stays."""
    ecs, suspended = Resizing(world), set(world.aws.suspended)
    world.lock(*BLUE, minutes=LOCKS // 60)
    wiring().replacer.begin(Replacement(f"arn:{B1}", 3, world.hub.now))
    assert ecs.wanted == [4]
    assert len(world.aws.suspended) == 3
    reported = []
    for _ in range(8):
        world.sleep(EVERY_SECONDS)
        reported += world.call("Keep")["news"]
        for one in [one for one in world.handovers.values() if one.status == "RUNNING"]:
            world.hand_over() if moves else world.machines.stop(one)
    assert world.voters == {task.address for task in world.service.tasks} == voters
    assert ecs.wanted == [4, 3]
    assert ecs.tags == {}
    assert world.aws.suspended == suspended
    assert len(reported) == news
