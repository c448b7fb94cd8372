"""The toy engine's part of the deployment stack."""

from aws_cdk import aws_ssm as ssm

from infra.deployment.stack import BlueGreenResources
from infra.permissions.grants import allow


class Resources(BlueGreenResources):
    def create(self):
        return [ssm.StringParameter(self.stack, "Toy", parameter_name="toy", string_value="idle")]

    def statements(self):
        parameter = self.arns.of("ssm", "parameter", "toy")
        return {
            action: allow(action, parameter) for action in ("ssm:GetParameter", "ssm:PutParameter")
        }
