"""The access to a deployed service that the readers need."""

import argparse
from abc import ABC, abstractmethod
from functools import cached_property
from typing import TYPE_CHECKING, cast

from quorumshift.wiring import Wiring

if TYPE_CHECKING:
    from quorumshift.adapters.aws.account import Account
    from quorumshift.adapters.aws.functions import ObserveFunction
    from quorumshift.config import Configuration
    from quorumshift.domain.cluster.health import Verdict
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.guard.command_ports import Hold, RollingServices
    from quorumshift.guard.deployments import RollingDeployments
    from quorumshift.names import Names


class LiveService(Wiring, ABC):
    """A deployed service, reached with the operator's credentials. The CLI's ``Service`` chooses
    its configuration."""

    options: argparse.Namespace
    configuration: Configuration
    names: Names
    installed_environment = ""
    """The ``environment.name`` of the stacks, if it's known."""
    stack_version = ""
    """The version in the deployment stack's template, if it's known."""

    @abstractmethod
    def warn(self, text: str) -> None:
        """Tell the operator about a problem that doesn't stop the command."""

    @abstractmethod
    def why_no_guard(self) -> str:
        """Explain that the guard isn't installed. Return an empty string if it is, or may be."""

    @cached_property
    def account(self) -> Account:
        """The account and region of the service."""
        from quorumshift.adapters.aws.account import Account

        return Account(self.names, self.options.region, self.options.profile)

    @cached_property
    def observe(self) -> ObserveFunction:
        """The function that observes the cluster. If it is inactive, a poll waits for it."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(self.client("lambda"), self.deployments, self.names, self.warn)

    @cached_property
    def observe_at_once(self) -> ObserveFunction:
        """Like ``observe``, but a call fails instead of waiting if the function is inactive."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(self.client("lambda"), self.deployments, self.names)

    @property
    def guard_reader(self) -> RollingServices:
        """The reader of the guard's state. The service must have a guard."""
        return cast("RollingServices", self.node_by_node)

    @property
    def guard_deployments(self) -> RollingDeployments:
        """The guard's deployments and stored state. The service must have a guard."""
        return cast("RollingDeployments", self.deployments)

    def look(self, deployment: str | None = None) -> ClusterState:
        """Observe the cluster once, optionally for a deployment. Raises ``ObservationFailed``."""
        return self.observe.observe(deployment)

    def verdict(self, observation: ClusterObservation) -> Verdict:
        """Judge the cluster's health from one observation."""
        from quorumshift.domain.cluster.health import assess_health

        return assess_health(observation, self.policy, self.dialect.limited_contract)

    def find_hold(self) -> Hold | None:
        """Return the held deployment, if any. Only a guard holds deployments."""
        return guard.hold() if (guard := self.node_by_node) else None
