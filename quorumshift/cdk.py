"""Provides one construct that adds a service and its deployment pipeline to your own CDK app.

It requires the ``cdk`` extra. See ``docs/reference/construct.md`` and ``examples/cdk/app.py``.
"""

import atexit
import tempfile
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, cast

from quorumshift.config import Configuration, load
from quorumshift.domain.errors import InvalidConfiguration

if TYPE_CHECKING:  # type checkers can't follow quorumshift._infra
    from infra.stacks import LambdaPackages, add_stacks
    from infra.tags import remove_conflicting_tags
    from infra.task_role import TaskRole
    from infra.tokens import check_configuration, list_stacks_in_configuration
else:
    from quorumshift._infra.bundled_node import use_bundled_node

    use_bundled_node()  # has no effect if the app has already imported the CDK with its own Node.js

    from quorumshift._infra.stacks import LambdaPackages, add_stacks
    from quorumshift._infra.tags import remove_conflicting_tags
    from quorumshift._infra.task_role import TaskRole
    from quorumshift._infra.tokens import check_configuration, list_stacks_in_configuration

from aws_cdk import Environment, Stack, Stage, Token
from aws_cdk import aws_ec2 as ec2
from aws_cdk import aws_iam as iam
from aws_cdk import aws_secretsmanager as secretsmanager
from aws_cdk import aws_sns as sns
from aws_cdk import aws_stepfunctions as sfn
from constructs import Construct


class Deployments(Construct):
    """The network, service and deployment stacks of one service, under their usual names.

    Adopted resources aren't created (``docs/reference/configuration.md``).
    """

    def __init__(
        self,
        scope: Construct,
        id: str,
        service: Configuration | Path | str,
        *,
        env: Environment | None = None,
        libraries: Path | None = None,
    ) -> None:
        """Package the Lambda functions, and add the service's stacks.

        ``service``: the service's configuration, or the path of its ``quorumshift.toml``.
        ``env``: the stacks' account and region. By default, they're those of the enclosing stack or
        stage.
        ``libraries``: a folder that contains ``python/``, for the Lambda layer. By default, the
        libraries are downloaded from the package registry.

        Raises ``InvalidConfiguration``, and ``CannotBuild`` if the libraries cannot be downloaded.
        """
        super().__init__(scope, id)
        if isinstance(service, Configuration):
            configuration = check_configuration(service)
        else:
            configuration = load(service)
        folder = tempfile.TemporaryDirectory(prefix="quorumshift-code-")
        atexit.register(folder.cleanup)  # the app is synthesized after this returns
        artifacts = LambdaPackages(Path(folder.name), libraries).build(configuration)
        if env is None:
            env = _find_enclosing_environment(scope)
        self._configuration = configuration
        self._stacks = add_stacks(self, configuration, artifacts, env)
        remove_conflicting_tags(self)  # drop our role tags that differ from the app's only in case

    @property
    def stacks(self) -> list[Stack]:
        """The service's stacks, in the order in which they're deployed."""
        candidates = (self.network_stack, self.service_stack, self.deployment_stack)
        return [stack for stack in candidates if stack is not None]

    @property
    def network_stack(self) -> Stack | None:
        """The ``<name>-network`` stack, or ``None`` if the configuration needs none."""
        return self._stacks.network

    @property
    def service_stack(self) -> Stack | None:
        """The ``<name>-service`` stack, or ``None`` if the service is adopted."""
        return self._stacks.service

    @property
    def deployment_stack(self) -> Stack:
        """The ``<name>-deployment`` stack, which holds the pipeline or the guard."""
        return self._stacks.deployment

    @property
    def state_machine(self) -> sfn.IStateMachine:
        """The ``<name>-deploy`` state machine. Each execution is one deployment."""
        return cast(sfn.IStateMachine, self._find_resource("Workflows", "Deploy"))

    @property
    def topic(self) -> sns.ITopic:
        """The topic for notifications and alerts, which may be your ``notifications.topic``."""
        return cast(sns.ITopic, self._find_resource("Notifications", "Topic"))

    @property
    def client_security_group(self) -> ec2.ISecurityGroup | None:
        """The group to attach to clients, or ``None`` if the stacks don't restrict who connects."""
        return self._stacks.network.client_group if self._stacks.network else None

    @property
    def client_secret(self) -> secretsmanager.Secret | None:
        """The secret with which applications connect, or ``None`` without ``raft.secure``."""
        stack = self._stacks.service
        return stack.client_secret if stack else None

    @cached_property
    def task_role(self) -> iam.IRole:
        """The role of the service's tasks. A grant on a resource in another stack becomes a policy
        in that stack, so that stack can also use ``topic`` and ``state_machine``.

        Raises ``InvalidConfiguration`` for an adopted service without ``adopt.task_role``.
        """
        name = self._configuration.service.name
        role = self._stacks.service.task_role if self._stacks.service else self._import_task_role()
        prerequisites = list_stacks_in_configuration(self._configuration)
        return TaskRole(role, name, prerequisites)

    def _import_task_role(self) -> iam.IRole:
        name, arn = self._configuration.service.name, self._configuration.adopt.task_role
        if not arn:
            raise InvalidConfiguration(
                f"{self.node.path}: the adopted service {name} has no known task role. Set "
                "adopt.task_role to the ARN of the role in its task definition"
            )
        # Services can share a role, so the name of its policy must be specific to this service.
        return iam.Role.from_role_arn(
            self.deployment_stack, "AdoptedTaskRole", arn, default_policy_name=f"{name}-grants"
        )

    def _find_resource(self, parent_id: str, construct_id: str) -> object:
        """Find a construct in the deployment stack. Its IDs are the same with every engine, and
        never change because logical IDs are derived from them."""
        return self.deployment_stack.node.find_child(parent_id).node.find_child(construct_id)


def _find_enclosing_environment(scope: Construct) -> Environment | None:
    """Return the account and region of the stack around ``scope``. The CDK passes a stage's
    environment on to the stacks inside it, but not a stack's."""
    for parent in reversed(scope.node.scopes):
        if isinstance(parent, Stage):
            break
        if isinstance(parent, Stack):
            return Environment(
                account=None if Token.is_unresolved(parent.account) else parent.account,
                region=None if Token.is_unresolved(parent.region) else parent.region,
            )
    return None
