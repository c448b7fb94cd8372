"""The smallest engine: it keeps its deployments in a parameter store that the test provides."""

from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.engines.blue_green import BlueGreen
from quorumshift.engines.blue_green.config import BLUE_GREEN
from quorumshift.function_specs import EngineFunctions, Need


class ToyDeployments:
    def __init__(self, ssm):
        self._ssm = ssm

    def describe(self, deployment):
        return Deployment(deployment, DeploymentStatus(self._ssm.get_parameter(Name=deployment)))

    describe_briefly = describe

    def stop(self, deployment):
        self._ssm.put_parameter(Name=deployment, Value=DeploymentStatus.STOPPED.value)


class Toy(BlueGreen):
    own_keys = BLUE_GREEN
    functions = EngineFunctions(
        ("PollDeployment",),
        {Need.READ_DEPLOYMENT: ("ssm:GetParameter",), Need.STOP_DEPLOYMENT: ("ssm:PutParameter",)},
    )

    def deployments(self, context, tasks):
        return ToyDeployments(context.client("ssm"))

    def _unused(self, *arguments):
        """Stand in for the methods that the tests never call."""

    check_strategy = discovery = alarms = _unused
    starter = traffic_plan = test_route = production_route = handle_hook = _unused


ENGINE = Toy()
