"""The access to a deployed service that the readers need."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from quorumshift.config.settings import LISTENER_VARIABLE, Settings
from quorumshift.domain.cluster.health import Verdict, assess_health
from quorumshift.wiring import Wiring

if TYPE_CHECKING:
    from quorumshift.adapters.aws.account import Account
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adapters.aws.functions import ObserveFunction
    from quorumshift.config import Configuration
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.names import Names
    from quorumshift.ports.guard import Hold


@dataclass(eq=False, kw_only=True)
class LiveService:
    """A deployed service, reached with the operator's credentials. It keeps one configuration,
    because the adapters in ``wiring`` keep the settings that they were built with."""

    configuration: Configuration
    names: Names
    installed_environment: str
    """The ``environment.name`` of the stacks, or empty if it's unknown."""
    get_account: Callable[[], Account]
    client: Callable[..., Client]
    warn: Callable[[str], None]
    """Tells the operator about a problem that doesn't stop the command."""

    def __post_init__(self) -> None:
        self.settings = Settings.unprovisioned(self.configuration)
        self.wiring = Wiring(
            self.settings,
            self.client,
            is_command=True,
            locate=self._locate,
            deployed_listener=lambda: self.observe.read_variables().get(LISTENER_VARIABLE, ""),
        )

    @property
    def account(self) -> Account:
        """The service's account and Region. ``plan --observation`` runs without one."""
        return self.get_account()

    def _locate(self, resource: str) -> str:
        if resource == "repository":
            return self.account.repository(self.names.repository)
        return self.account.arn("states", f"stateMachine:{getattr(self.names, resource)}")

    @cached_property
    def observe(self) -> ObserveFunction:
        """The function that observes the cluster. If it is inactive, a poll waits for it."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(
            self.client("lambda"), self.wiring.deployments, self.names, self.warn
        )

    @cached_property
    def observe_at_once(self) -> ObserveFunction:
        """Like ``observe``, but a call fails instead of waiting if the function is inactive."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(self.client("lambda"), self.wiring.deployments, self.names)

    def look(self, deployment: str | None = None) -> ClusterState:
        """Observe the cluster once, optionally for a deployment. Raises ``ObservationFailed``."""
        return self.observe.observe(deployment)

    def verdict(self, observation: ClusterObservation) -> Verdict:
        """Judge the cluster's health from one observation."""
        return assess_health(observation, self.wiring.policy, self.wiring.dialect.limited_contract)

    def find_hold(self) -> Hold | None:
        """Return the held deployment, if any. Only a guard holds deployments."""
        return guard.hold() if (guard := self.wiring.node_by_node) else None
