"""Creates the two secrets of a service that has ``raft.secure``, and the function that fills them.

The secrets are deleted with the stack. No snapshot depends on them: etcd's launcher gives a
restored cluster the current passwords, and ZooKeeper's super user needs no ACL.
"""

from typing import cast

from aws_cdk import CfnOutput, CfnResource
from aws_cdk import aws_ecs as ecs
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_secretsmanager as secretsmanager
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.secure import ADMIN_VARIABLES, CLIENT_VARIABLES, SecureNames

from ..custom_resource_function import RESPONSE_TIMEOUT_SECONDS, create_function
from ..function_code import create_code
from ..packaging.packages import Artifacts
from ..permissions.grants import allow
from ..permissions.roles import accept

_TIMEOUT_SECONDS = 60


class ClusterSecrets(Construct):
    """``client`` is the application's secret, and ``variables`` are the container's secrets."""

    def __init__(
        self, scope: Construct, configuration: Configuration, artifacts: Artifacts
    ) -> None:
        super().__init__(scope, "Secrets")
        names, secure = configuration.names, SecureNames(configuration)
        admin = self._create_empty_secret(
            "Admin", secure.admin_secret, f"The CA, the token key and root's login for {names.root}"
        )
        self.client = self._create_empty_secret(
            "Client", secure.client_secret, f"What an application needs to connect to {names.root}"
        )
        function = create_function(
            self,
            names,
            names.function("FillSecrets"),
            code=create_code(artifacts.code),
            handler="tasks.fill_secrets.handler",
            timeout_seconds=_TIMEOUT_SECONDS,
            description="Creates the cluster's certificate authority and passwords, once",
            role_description="fills the cluster's secrets",
            statements=[
                allow(f"secretsmanager:{verb}SecretValue", admin.secret_arn, self.client.secret_arn)
                for verb in ("Get", "Put")
            ],
        )
        layer = lambda_.LayerVersion(
            self,
            "Libraries",
            layer_version_name=f"{names.root}-cryptography",
            code=lambda_.Code.from_asset(str(artifacts.cryptography)),
        )
        function.add_layers(layer)
        CfnResource(
            self,
            "Values",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": function.function_arn,
                "ServiceTimeout": RESPONSE_TIMEOUT_SECONDS,
                "AdminSecret": admin.secret_arn,
                "ClientSecret": self.client.secret_arn,
                "Endpoint": secure.endpoint,
                # Adding this also makes the stack of 0.11.0 run the function again.
                **({"Certificates": True} if secure.setup.certificate_commands else {}),
            },
        )
        output = CfnOutput(self, "ClientSecret", value=self.client.secret_arn)
        output.override_logical_id("ClientSecret")
        self.variables = {
            variable: ecs.Secret.from_secrets_manager(secret, key)
            for secret, keys in ((admin, ADMIN_VARIABLES), (self.client, CLIENT_VARIABLES))
            for variable, key in keys.items()
            if variable in secure.setup.variables
        }

    def _create_empty_secret(
        self, construct_id: str, name: str, description: str
    ) -> secretsmanager.Secret:
        secret = secretsmanager.Secret(
            self, construct_id, secret_name=name, description=description
        )
        resource = cast(secretsmanager.CfnSecret, secret.node.default_child)
        resource.add_property_deletion_override("GenerateSecretString")
        accept(secret, "SMG4", "a password changes by editing the secret and then deploying")
        return secret
