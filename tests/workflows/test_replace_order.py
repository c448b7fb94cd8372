"""Tests two ``whenBusy: replace`` requests that claim a blue/green service out of order."""

import pytest

from tests.crash.functions import handler
from tests.crash.scripted import IMAGE
from tests.workflows.overlapping_releases import FIX_IMAGE, OverlappingReleases

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("newer_is", ["migrating", "deploying"])
@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_older_replace_request_cannot_take_over_from_a_newer_one(engine, newer_is, monkeypatch):
    """The older execution's first Lambda invocation takes 20 seconds. By then, the newer execution
    is running its migration or, if there is none, has created its deployment."""
    world = OverlappingReleases(engine=engine)

    def delay_first_invocation(function):
        if len(world.functions.invocations) == 1:
            world.hub.sleep(20)
        return handler(function)

    monkeypatch.setattr("tests.crash.functions.handler", delay_first_invocation)
    if newer_is == "migrating":
        world.add_migration()
    world.start("older", {"image": IMAGE, "whenBusy": "replace"}, at_second=0)
    world.start("newer", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=5)
    assert world.run_executions() == {"older": "DeploymentActive", "newer": "Deployed"}
    assert "execution newer started after this one" in world.execution("older").ended.cause
    assert world.serving_image == FIX_IMAGE
