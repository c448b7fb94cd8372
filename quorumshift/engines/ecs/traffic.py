"""Finds the listener rules in which ECS weighs the target groups, and predicts its steps."""

from collections.abc import Callable
from typing import Any

from quorumshift.adapters.aws.client import EcsClient
from quorumshift.domain.deployment.existing_service import is_of_codedeploy
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.deployment.strategy import parse_strategy
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.engines.ecs.listing import ListedDeployments


class ServiceRules:
    """Reads the ARNs of the listener rules from the service."""

    def __init__(
        self,
        ecs: EcsClient,
        cluster: str,
        service: str,
        find_listener: Callable[[], str] = lambda: "",
    ) -> None:
        """``find_listener`` returns the production listener's ARN, which replaces the rule's ARN
        while the service still uses CodeDeploy."""
        self._find_listener = find_listener
        self._reader = ListedDeployments(ecs, cluster, service)
        self._service_name = service

    def find_production_rule(self) -> str:
        """Return the production rule's ARN, or the listener's while the service still uses
        CodeDeploy.

        Raises ``MissingResource``.
        """
        service = self._reader.describe_service()
        if is_of_codedeploy(service) and (listener := self._find_listener()):
            return listener
        return self._find_rule(service, "productionListenerRule")

    def find_test_rule(self) -> str:
        """Return the ARN of the test listener's rule. Raises ``MissingResource``."""
        return self._find_rule(self._reader.describe_service(), "testListenerRule")

    def _find_rule(self, service: dict[str, Any], key: str) -> str:
        """Return the rule ARN under ``key`` in the service's load balancer settings, or raise
        ``MissingResource``."""
        if is_of_codedeploy(service):
            raise MissingResource(
                f"{self._service_name} still uses CodeDeploy; run `quorumshift deploy` to migrate "
                "it to the ecs engine"
            )
        for balancer in service.get("loadBalancers") or ():
            if rule := (balancer.get("advancedConfiguration") or {}).get(key):
                return str(rule)
        raise MissingResource(f"service {self._service_name} has no {key}; deploy the stack again")


class ServiceShifts:
    """Implements ``ports.TrafficPlan``. ``minutes``: how long green serves before blue may stop."""

    def __init__(self, minutes: int) -> None:
        self._termination_minutes = minutes

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """Return a strategy's traffic steps. Raises ``InvalidRequest`` if ECS has no such
        strategy."""
        try:
            return parse_strategy(config).steps
        except ValueError as error:
            raise InvalidRequest(f"deploymentConfig: {config!r} is not valid; {error}") from None

    def termination_minutes(self) -> int:
        """Return how many minutes the blue tasks keep running after the traffic has shifted."""
        return self._termination_minutes
