"""Tests that no rollback is attempted or announced once the engine is terminating blue.

A protection of 13,000 seconds outlasts the deployment's three-hour deadline. A result's ``kinds``
lists the violated invariants. ``exposed`` (an unlocked voter) is expected, because the policy
allows it here.
"""

from dataclasses import replace
from typing import Any

import pytest

from tests.crash.faults import read
from tests.crash.world import World

pytestmark = pytest.mark.slow


def build_world_with_protected_task(seconds: int, engine: str) -> World:
    """Have an operator protect the blue task 10.0.0.2 for ``seconds``. That takes a green voter's
    protection slot, so the policy must allow an unlocked voter."""
    world = World(read(f"protect@1+{seconds}#1"), engine=engine)
    policy = replace(world.settings.policy, allow_unlocked=True)
    world.settings = replace(world.settings, policy=policy)
    return world


def list_notification_subjects(world: World) -> list[str]:
    return [subject.removeprefix("sample: ") for _, subject, _ in world.aws.messages]


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_blue_task_protected_past_the_deadline_is_reported_without_a_rollback(engine: str) -> None:
    """``messages[1][2]`` is the failure notification's text. A reverse handover would appear as an
    execution with ``-blue-`` in its name."""
    world = build_world_with_protected_task(13000, engine)
    ran = world.run()
    (deployment,) = world.engine.all.values()
    assert (deployment.status, deployment.stopped) == ("Succeeded", False)
    assert ran.kinds == ("exposed",)
    assert [
        subject for subject in list_notification_subjects(world) if subject != "cleaned up"
    ] == [
        "started",
        "failed (CannotRollBack)",
    ]
    assert "protection on 10.0.0.2 was set outside quorumshift" in world.aws.messages[1][2]
    assert not [text for _, _, text in world.aws.messages[1:] if "and rolled back" in text]
    assert not [name for name in ran.ends if "-blue-" in name]


@pytest.mark.parametrize(
    ("seconds", "last"), [(600, "deployed"), (13000, "failed (CannotRollBack)")]
)
def test_a_stop_that_ecs_refuses_announces_no_rollback(seconds: int, last: str) -> None:
    """The poll raises an error while blue is terminating, so the execution tries to stop the
    deployment."""
    world = build_world_with_protected_task(seconds, "ecs")
    alarms = world.aws.operations["cloudwatch"]["describe_alarms"]

    def broken(**request: Any) -> Any:
        if world.hub.now > world.began + 400:
            raise ValueError("no such alarm")
        return alarms(**request)

    world.aws.operations["cloudwatch"]["describe_alarms"] = broken
    assert world.run().kinds == ("exposed",)
    assert list_notification_subjects(world)[:3] == [
        "started",
        "cannot be stopped (ValueError)",
        last,
    ]
