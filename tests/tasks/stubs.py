"""Stubbed AWS responses that several test modules use."""

import io
import json

from tests.crash.scripted import DEPLOYMENT
from tests.sample import DEFINITION


def build_invoke_response(result):
    """Wrap a function's result in a Lambda Invoke response. A string is sent without JSON
    encoding."""
    if isinstance(result, Exception):
        return result
    text = result if isinstance(result, str) else json.dumps(result)
    failed = {"FunctionError": "Unhandled"} if "errorType" in text else {}
    return {"StatusCode": 200, "Payload": io.BytesIO(text.encode()), **failed}


def shift_traffic(world, green_percent):
    """Send this share of the traffic to green, and make CodeDeploy report it."""
    world.service.lead({"blue": 100 - green_percent, "green": green_percent})
    sets = [
        {"taskSetLabel": group.title(), "trafficWeight": weight}
        for group, weight in world.service.production.items()
    ]
    target = world.aws._target(DEPLOYMENT)
    target["deploymentTarget"]["ecsTarget"]["taskSetsInfo"] = sets
    world.answer("codedeploy.get_deployment_target", target)


def stub_revision(world, *containers, status="ACTIVE"):
    """Make ECS describe the running task definition with these containers."""
    revision = {"taskDefinitionArn": f"{DEFINITION}11", "family": "sample", "status": status}
    revision["containerDefinitions"] = [*containers]
    world.answer("ecs.describe_task_definition", {"taskDefinition": revision})
