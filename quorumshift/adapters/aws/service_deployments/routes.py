"""The load balancer's rules of a service: ECS weighs the two target groups there."""

from __future__ import annotations

from typing import Any

from quorumshift.adapters.aws.service_deployments.listed import ListedDeployments
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.rollout.existing_service import is_of_codedeploy


class ServiceRules:
    """ARNs of the rules. The service names them."""

    def __init__(self, ecs: Any, cluster: str, service: str, listener: str = "") -> None:
        """``listener``: ARN of the production listener, which stands for its default rule until ECS
        deploys a service that was CodeDeploy's."""
        self._listener = listener
        self._listed = ListedDeployments(ecs, cluster, service)
        self._name = service

    def production(self) -> str:
        """For users. Raises ``MissingResource``."""
        if self._listener and is_of_codedeploy(self._listed.service()):
            return self._listener
        return self._rule("productionListenerRule")

    def test(self) -> str:
        """For the hooks. Raises ``MissingResource``."""
        return self._rule("testListenerRule")

    def _rule(self, key: str) -> str:
        service = self._listed.service()
        if is_of_codedeploy(service):
            raise MissingResource(
                f"CodeDeploy still deploys {self._name}; `quorumshift deploy` gives it to ECS"
            )
        for balancer in service.get("loadBalancers") or ():
            if rule := (balancer.get("advancedConfiguration") or {}).get(key):
                return str(rule)
        raise MissingResource(f"the service {self._name} names no {key}; deploy the stack again")
