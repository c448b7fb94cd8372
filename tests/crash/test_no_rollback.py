"""Once blue is ending, no rollback is tried or announced."""

from __future__ import annotations

from typing import Any

import pytest

from tests.crash.campaign import plain
from tests.crash.faults import read
from tests.crash.world import BEGAN, World

pytestmark = pytest.mark.slow


def protected_late(seconds: int, engine: str) -> World:
    """A blue task is protected once the votes have left it. Earlier it would take green's slot."""
    left = max(one.at for one in plain(engine=engine).calls if one.operation == "remove") - BEGAN
    return World(read(f"protect@{left + 0.5:.1f}+{seconds}#1"), engine=engine)


def subjects(world: World) -> list[str]:
    return [subject.removeprefix("sample: ") for _, subject, _ in world.aws.messages]


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_protected_blue_task_that_outlasts_the_deadline_is_named(engine: str) -> None:
    world = protected_late(13000, engine)
    ran = world.run()
    (deployment,) = world.engine.all.values()
    assert (deployment.status, deployment.stopped, ran.wrong) == ("Succeeded", False, ())
    assert [one for one in subjects(world) if one != "cleaned up"] == [
        "started",
        "failed (CannotRollBack)",
    ]
    assert "somebody else protects 10.0.0.2" in world.aws.messages[1][2]
    assert not [text for _, _, text in world.aws.messages[1:] if "and rolled back" in text]
    assert not [name for name in ran.ends if "-blue-" in name]


@pytest.mark.parametrize(
    ("seconds", "last"), [(600, "deployed"), (13000, "failed (CannotRollBack)")]
)
def test_a_stop_that_ecs_refuses_announces_no_rollback(seconds: int, last: str) -> None:
    """The poll breaks while blue ends, which asks for a stop."""
    world = protected_late(seconds, "ecs")
    alarms = world.aws.operations["cloudwatch"]["describe_alarms"]

    def broken(**given: Any) -> Any:
        if world.hub.now > world.began + 400:
            raise ValueError("no such alarm")
        return alarms(**given)

    world.aws.operations["cloudwatch"]["describe_alarms"] = broken
    assert world.run().wrong == ()
    assert subjects(world)[:3] == ["started", "cannot be stopped (ValueError)", last]
