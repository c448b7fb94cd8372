"""A deployment that is refused as busy says who started the other one."""

import pytest

from tests.crash.scripted import IMAGE
from tests.crash.source import SOURCE
from tests.workflows.overlapping_releases import FIX_IMAGE, OverlappingReleases

pytestmark = pytest.mark.extended


@pytest.fixture(params=["codedeploy", "ecs"])
def world(request):
    return OverlappingReleases(engine=request.param)


def read_refusal(world, first_request):
    world.start("first", {**first_request, "initiator": "alice"}, at_second=0)
    world.start("second", {"image": FIX_IMAGE, "initiator": "bob"}, at_second=70)
    assert world.run_executions(for_seconds=100)["second"] == "DeploymentActive"
    return world.execution("second").ended.cause


def test_a_running_blue_green_deployment_is_attributed(world):
    refusal = read_refusal(world, {"image": IMAGE})
    assert "is in progress (execution first, started by alice);" in refusal


def test_an_execution_that_is_still_building_is_attributed(world):
    refusal = read_refusal(world, {"source": SOURCE})
    assert "execution first is preparing a deployment (started by alice)." in refusal
