"""Derives from the configuration and its engine what must exist in the account."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from types import ModuleType
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.config.adopt import Adopt
from quorumshift.config.configuration import Configuration
from quorumshift.config.drift import Drift
from quorumshift.config.keys import STATIC
from quorumshift.config.load_balancer import LoadBalancer
from quorumshift.config.raft import Raft
from quorumshift.config.secure import SecureNames
from quorumshift.config.service import Service
from quorumshift.doctor.checks import NOT_CREATED, NOT_YET, REDEPLOY, REDEPLOY_OWN_APP
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.deleted_resources import REBUILD
from quorumshift.function_specs import build_configured_specs
from quorumshift.names import Names
from quorumshift.states import OBSERVE, REGISTER_TASK_DEFINITION

if TYPE_CHECKING:
    from quorumshift.doctor.checks import Checklist
    from quorumshift.doctor.deployment import DeploymentSetup
    from quorumshift.doctor.queries import Aws, Query
    from quorumshift.doctor.roles import Permission
    from quorumshift.domain.cluster.observation import ClusterObservation

SECOND_SERVICE = "create a second ECS service and migrate to it (docs/blue-green/adopting.md)"


class EngineNeeds:
    """What the shared checks must know of an engine. Its ``doctor.py`` has an instance of a
    subclass as ``NEEDS``."""

    controller = "ECS"
    """The deployment controller that the service must have."""
    principal = "ecs.amazonaws.com"
    """The AWS service that assumes the roles of deployments and hooks."""
    not_found: tuple[str, ...] = ()
    """The error codes with which ``read_setup`` learns that there is no setup."""
    not_deployable: tuple[str, ...] = ()
    """The error codes of a search for the active deployment which mean that none can exist yet."""
    stack_resources: tuple[Query[Any], ...] = ()
    """Queries of the engine's further resources in the deployment stack."""
    needs_matching_listeners = False
    """Whether deployments fail unless the test listener forwards to the serving target group."""
    subjects: tuple[ModuleType, ...] = ()
    """The modules with checks that only some engines need."""
    roles: tuple[str, ...] = ()
    """The roles that the deployment stack makes for ``principal``."""
    judged: tuple[str, ...] = ("health",)
    """The names of the checks that ``judge_cluster`` adds."""
    not_yet = NOT_YET
    """Why the resources of its stacks need not exist yet."""
    redeploy = REDEPLOY
    """The advice for updating its stack."""
    without_cdk = "`quorumshift install` doesn't"
    """Says which tools don't need the CDK's bootstrap stack."""

    def judge_cluster(
        self, checks: Checklist, expected: Expected, cluster: ClusterObservation
    ) -> None:
        """Check that a deployment could begin with this cluster."""
        raise NotImplementedError

    def in_place(self, expected: Expected) -> bool:
        """Whether the service is only guarded, and its owner goes on deploying it."""
        return False

    def tried_ports(self, expected: Expected) -> set[int]:
        """Return the ports of the service that the functions call on new tasks."""
        raise NotImplementedError

    def read_setup(self, aws: Aws) -> DeploymentSetup | None:
        """Read how the engine is set up to deploy the service."""
        return None

    def role_permissions(self, aws: Aws, setup: DeploymentSetup) -> tuple[Permission, ...]:
        """Return what the role of deployments must be allowed."""
        return ()

    def shifts_by_rule(self, expected: Expected) -> bool:
        """Whether a listener's rule may shift the traffic, and not only its default action."""
        return False

    def takes_over(self, expected: Expected, controller: str) -> bool:
        """Whether the next deployment takes the service over from this other controller."""
        return False

    def controller_fix(self, expected: Expected, controller: str) -> str:
        """Say what to do about a service that has this wrong controller."""
        return SECOND_SERVICE


@dataclass(frozen=True, slots=True)
class Expected:
    """The configuration, and what follows from it.

    ``configuration``: of the service.
    ``file``: where it was read from.
    ``dialect``: what the service's Raft can do.
    ``environment``: variables that the container needs for this dialect.
    ``chosen``: the one of ``cluster.services`` that is checked; empty: the first.
    ``installed``: the installed guard's configuration, if it is known.
    ``in_own_app``: that guard belongs to the team's own CDK app.
    ``installing``: the checks run as part of ``install``.
    ``drift``: how the file differs from the blue/green stacks, if they exist.
    ``profile``: the AWS profile that was passed, for the commands that a fix prints.
    """

    configuration: Configuration
    file: str
    dialect: Capabilities
    environment: Mapping[str, str]
    chosen: str = ""
    installed: Configuration | None = None
    in_own_app: bool = False
    installing: bool = False
    drift: Drift | None = None
    profile: str | None = None

    @property
    def redeploy(self) -> str:
        """The advice for updating the stack."""
        return REDEPLOY_OWN_APP if self.in_own_app else self.engine.redeploy

    def advise_if_deleted(self, subject: str = "it") -> str:
        """Return the advice for a deleted ECS service, or a deleted part of its network or load
        balancer, which the stacks can't recreate."""
        if self.adopt.service:
            return f"If {subject} was deleted, recreate it with your own tool, then {self.redeploy}"
        return f"If {subject} was deleted, {REBUILD}"

    @property
    def before_update(self) -> Expected:
        """What must exist already, according to the installed guard's configuration."""
        return replace(self, configuration=self.installed or self.configuration)

    def why_new(self, setting: Callable[[Configuration], object]) -> str:
        """Return the reason for a SKIP if the next update changes the setting that creates a
        resource. Otherwise the resource must exist already, and the result is empty."""
        unchanged = setting(self.before_update.configuration) == setting(self.configuration)
        return "" if unchanged else NOT_CREATED

    @property
    def ecs_service(self) -> str:
        """The name of the ECS service that is checked."""
        return self.chosen or self.configuration.ecs_services[0]

    @property
    def per_node(self) -> bool:
        """Whether each node has a service of its own."""
        return bool(self.configuration.cluster.services)

    @property
    def containers(self) -> tuple[str, ...]:
        """The names that the deployed container may have."""
        return self.service.container, *self.configuration.cluster.other_containers

    @property
    def is_blue_green(self) -> bool:
        return self.configuration.is_blue_green

    @property
    def in_place(self) -> bool:
        """Whether the service is only guarded, and its owner goes on deploying it."""
        return self.engine.in_place(self)

    @property
    def names(self) -> Names:
        """The names of the service's AWS resources."""
        return self.configuration.names

    @property
    def service(self) -> Service:
        """The configuration's ``[service]`` table."""
        return self.configuration.service

    @property
    def raft(self) -> Raft:
        """The configuration's ``[raft]`` table."""
        return self.configuration.raft

    @property
    def load_balancer(self) -> LoadBalancer:
        """The configuration's ``[load_balancer]`` table."""
        return self.configuration.load_balancer

    @property
    def adopt(self) -> Adopt:
        """The configuration's ``[adopt]`` table."""
        return self.configuration.adopt

    @property
    def engine(self) -> EngineNeeds:
        """What the shared checks must know of the configured engine."""
        return registry.engine_package(self.configuration.deployment.engine, "doctor").NEEDS

    @property
    def cli_options(self) -> str:
        """The options with which `aws ecs` names the service."""
        return f"--cluster {self.names.cluster} --service {self.ecs_service}"

    @property
    def raft_ports(self) -> tuple[int, int]:
        """The Raft ports, the peer port first: the other one may belong to a proxy."""
        return self.raft.peer_port, self.raft.port

    @property
    def hooks(self) -> tuple[str, ...]:
        """The names of the hooks' Lambda functions."""
        hooks = registry.engine(self.configuration.deployment.engine).hooks
        return tuple(map(self.names.function, hooks))

    @property
    def functions(self) -> tuple[str, ...]:
        """The names of all Lambda functions."""
        return tuple(map(self.names.function, build_configured_specs(self.configuration)))

    @property
    def observe(self) -> str:
        """The function that observes the cluster."""
        return self.names.function(OBSERVE)

    @property
    def registers(self) -> str:
        """The function that registers task definitions."""
        return self.names.function(REGISTER_TASK_DEFINITION)

    @property
    def machines(self) -> tuple[str, ...]:
        """The names of the state machines."""
        static = self.configuration.membership == STATIC
        return (self.names.deploy,) if static else (self.names.deploy, self.names.handover)

    @property
    def reserved(self) -> int:
        """The concurrency that the functions reserve if the account has room."""
        specs = build_configured_specs(self.configuration).values()
        return sum(one.reserved for one in specs) if self.configuration.functions.reserve else 0

    @property
    def generated_secrets(self) -> tuple[str, ...]:
        """The secrets that the stacks make: none for an adopted service."""
        if self.adopt.service:
            return ()
        secure = SecureNames(self.configuration)
        of_cluster = (secure.admin_secret, secure.client_secret) if self.raft.secure else ()
        return (*of_cluster, *(self.names.secret(one) for one in self.service.secrets.values()))

    @property
    def given_secrets(self) -> tuple[str, ...]:
        """The secrets that must exist before the stacks, each once: names or ARNs."""
        database = self.configuration.database
        adopted = (self.adopt.secret(variable)[0] for variable in self.adopt.secrets)
        webhook = self.configuration.notifications.slack_secret
        found = (
            database.secret,
            database.reader_secret,
            self.configuration.raft.secret,
            webhook,
            *adopted,
        )
        return tuple(dict.fromkeys(name for name in found if name))
