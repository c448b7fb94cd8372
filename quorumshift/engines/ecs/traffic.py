"""Finds the listener rules in which ECS weighs the target groups, and predicts its steps."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.deployment.existing_service import is_of_codedeploy
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.deployment.strategy import parse_strategy
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.engines.ecs.listed import ListedDeployments


class ServiceRules:
    """Reads the ARNs of the listener rules from the service."""

    def __init__(self, ecs: Any, cluster: str, service: str, listener: str = "") -> None:
        """``listener``: ARN of the production listener, which stands for its default rule until ECS
        deploys a service that was CodeDeploy's."""
        self._listener = listener
        self._listed = ListedDeployments(ecs, cluster, service)
        self._name = service

    def production(self) -> str:
        """The ARN of the production listener's rule. Raises ``MissingResource``."""
        if self._listener and is_of_codedeploy(self._listed.service()):
            return self._listener
        return self._rule("productionListenerRule")

    def test(self) -> str:
        """The ARN of the test listener's rule. Raises ``MissingResource``."""
        return self._rule("testListenerRule")

    def _rule(self, key: str) -> str:
        service = self._listed.service()
        if is_of_codedeploy(service):
            raise MissingResource(
                f"{self._name} still uses CodeDeploy; run `quorumshift deploy` to migrate it to "
                "the ecs engine"
            )
        for balancer in service.get("loadBalancers") or ():
            if rule := (balancer.get("advancedConfiguration") or {}).get(key):
                return str(rule)
        raise MissingResource(f"service {self._name} has no {key}; deploy the stack again")


class ServiceShifts:
    """Implements ``ports.TrafficPlan``. ``minutes``: how long green serves before blue may stop."""

    def __init__(self, minutes: int) -> None:
        self._minutes = minutes

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """The steps of a strategy. Raises ``InvalidRequest`` if ECS has no such strategy."""
        try:
            return parse_strategy(config).steps
        except ValueError as error:
            raise InvalidRequest(f"deploymentConfig: {config!r} is not valid; {error}") from None

    def termination_minutes(self) -> int:
        """How long blue stays after the traffic has moved."""
        return self._minutes
