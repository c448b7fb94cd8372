"""What must exist for a service, as its configuration says."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.config.adopt import Adopt
from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import ECS
from quorumshift.config.load_balancer import LoadBalancer
from quorumshift.config.raft import Raft
from quorumshift.config.service import Service
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.deployment.existing_service import OF_CODEDEPLOY
from quorumshift.domain.deployment.strategy import stages_of_hooks
from quorumshift.function_specs import FUNCTIONS, SPECS
from quorumshift.names import HOOKS, SLACK, Names
from quorumshift.states import OBSERVE, REGISTER_TASK_DEFINITION


@dataclass(frozen=True, slots=True)
class Expected:
    """The configuration, and what follows from it.

    ``configuration``: of the service.
    ``file``: where it was read from.
    ``dialect``: what the service's Raft can do.
    ``environment``: variables that the container needs for this dialect.
    """

    configuration: Configuration
    file: str
    dialect: Capabilities
    environment: Mapping[str, str]

    @property
    def names(self) -> Names:
        """The names of everything."""
        return self.configuration.names

    @property
    def service(self) -> Service:
        """``[service]``."""
        return self.configuration.service

    @property
    def raft(self) -> Raft:
        """``[raft]``."""
        return self.configuration.raft

    @property
    def load_balancer(self) -> LoadBalancer:
        """``[load_balancer]``."""
        return self.configuration.load_balancer

    @property
    def adopt(self) -> Adopt:
        """``[adopt]``."""
        return self.configuration.adopt

    @property
    def by_ecs(self) -> bool:
        """Whether ECS itself deploys the service."""
        return self.configuration.deployment.engine == ECS

    @property
    def created_for_ecs(self) -> bool:
        """Whether the stack of deployments creates the service, with rules and hooks."""
        return self.configuration.created_for_ecs

    @property
    def which(self) -> str:
        """The options with which `aws ecs` names the service."""
        return f"--cluster {self.names.cluster} --service {self.names.service}"

    @property
    def raft_ports(self) -> tuple[int, int]:
        """The peers' port first: a proxy may stand before the other one."""
        return self.raft.peer_port, self.raft.port

    @property
    def by_rule(self) -> bool:
        """Whether a rule may move the traffic, and not only a listener's default action."""
        return self.created_for_ecs or self.configuration.adopted_from_ecs

    def moves(self, controller: str) -> bool:
        """Whether the next deployment gives a service with this controller to ECS."""
        moved = self.configuration.deployment.moved_from_codedeploy
        return self.by_ecs and moved and controller == OF_CODEDEPLOY

    @property
    def asked(self) -> frozenset[tuple[str, str]]:
        """The stages at which ECS must ask, each with the function."""
        return frozenset(
            (stage, self.names.function(each.hook))
            for each in stages_of_hooks()
            for stage in each.stages
        )

    @property
    def hooks(self) -> tuple[str, ...]:
        """The functions of the hooks."""
        return tuple(self.names.function(hook) for hook in HOOKS)

    @property
    def functions(self) -> tuple[str, ...]:
        """All functions."""
        has_slack = bool(self.configuration.notifications.slack_secret)
        states = (*FUNCTIONS, SLACK) if has_slack else FUNCTIONS
        return tuple(self.names.function(state) for state in states)

    @property
    def observe(self) -> str:
        """The function that looks at the cluster."""
        return self.names.function(OBSERVE)

    @property
    def registers(self) -> str:
        """The function that registers task definitions."""
        return self.names.function(REGISTER_TASK_DEFINITION)

    @property
    def machines(self) -> tuple[str, ...]:
        """The state machines."""
        return self.names.deploy, self.names.handover

    @property
    def reserved(self) -> int:
        """The concurrent executions that functions have to themselves."""
        reserves = self.configuration.functions.reserve
        return sum(spec.reserved for spec in SPECS) if reserves else 0

    @property
    def generated_secrets(self) -> tuple[str, ...]:
        """The secrets that the stacks make: none for an adopted service."""
        if self.adopt.service:
            return ()
        return tuple(self.names.secret(one) for one in self.service.secrets.values())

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
