"""Tests that a deployment doesn't cut off a listener or rule that it won't update."""

import pytest

from quorumshift.domain.errors import DeploymentRefused
from tests.crash.scripted import IMAGE
from tests.crash.shared_listener import forward
from tests.sample import DEFINITION, SETTINGS
from tests.tasks.conftest import BOTH_ENGINES

pytestmark = BOTH_ENGINES
SECOND = "arn:second"


def add_route(world, listener, weights):
    """Add a rule to the production listener, or a second listener with this default action."""
    elbv2 = world.aws.operations["elbv2"]
    describe_listeners, describe_rules = elbv2["describe_listeners"], elbv2["describe_rules"]

    def list_listeners(**request):
        added = [{"ListenerArn": SECOND, "Port": 8443}] if "LoadBalancerArn" in request else []
        return {"Listeners": describe_listeners(**request)["Listeners"] + added}

    def list_rules(**request):
        asked = request.get("ListenerArn")
        rules = [] if asked == SECOND else describe_rules(**request)["Rules"]
        added = {"RuleArn": "arn:rule", "Priority": "2", "IsDefault": listener == SECOND}
        return {"Rules": rules + [added | {"Actions": forward(weights)}] * (asked == listener)}

    elbv2.update(describe_listeners=list_listeners, describe_rules=list_rules)


def verify(world, **request):
    world.validate_request(**request)
    world.run_state("RegisterTaskDefinition")
    return world.run_state("VerifyRaft")["decision"]


@pytest.mark.parametrize("request_", [{"image": IMAGE}, {}], ids=["new version", "redeployment"])
@pytest.mark.parametrize(("listener", "arn"), [(SECOND, SECOND), (SETTINGS.listener, "arn:rule")])
def test_another_route_to_the_serving_tasks_refuses_a_deployment(world, request_, listener, arn):
    add_route(world, listener, {"blue": 1})

    with pytest.raises(DeploymentRefused, match=f"{arn} also forwards .* Redirect it"):
        verify(world, **request_)


@pytest.mark.parametrize(
    "request_",
    [{"taskDefinition": "sample:10"}, {"image": IMAGE, "allowDegraded": True}],
    ids=["rollback", "fix for a degraded cluster"],
)
def test_an_urgent_deployment_is_not_refused(world, request_):
    world.aws.source.revisions[f"{DEFINITION}10"] = IMAGE
    add_route(world, SECOND, {"blue": 1})

    assert verify(world, **request_) == "proceed"


def test_another_services_listener_refuses_nothing(world):
    add_route(world, SECOND, {"neighbour": 1, "blue": 0})

    assert verify(world, image=IMAGE) == "proceed"
