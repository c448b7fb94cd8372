"""The smallest engine: it keeps its deployments in a parameter store that the test provides."""

from quorumshift.domain.deployment.progress import Deployment, Progress
from quorumshift.engines.base import Engine
from quorumshift.function_specs import Need


class ToyDeployments:
    def __init__(self, ssm):
        self._ssm = ssm

    def describe(self, deployment):
        return Deployment(deployment, Progress(self._ssm.get_parameter(Name=deployment)))

    brief = describe

    def stop(self, deployment):
        self._ssm.put_parameter(Name=deployment, Value=Progress.STOPPED.value)


class Toy(Engine):
    name = title = "toy"

    def deployments(self, w):
        return ToyDeployments(w.client("ssm"))

    def alarms(self, w):
        return None

    def actions(self):
        return {
            Need.READ_DEPLOYMENT: ("ssm:GetParameter",),
            Need.STOP_DEPLOYMENT: ("ssm:PutParameter",),
        }


ENGINE = Toy()
