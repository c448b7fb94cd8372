"""A service that ECS itself deploys, and that our stacks did not create for that: it was
CodeDeploy's, or it is adopted.

No stack of ours configures its deployments. So each deployment does, through UpdateService
(Amazon ECS API Reference).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.strategy import list_hook_stages
from quorumshift.domain.ecs.services import parse_service
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.names import to_kebab_case

OF_CODEDEPLOY = "CODE_DEPLOY"
ROLLS = (
    'The service uses rolling deployments, so set deployment.engine = "rolling" (see '
    "docs/blue-green/adopting.md)"
)
"""What to do about a service of ECS that names no second target group."""
LEFT_BEHIND = (
    "deployments do not update this route, so its clients would get 503 errors. Redirect it to the "
    "production listener, or delete it"
)
"""What to do about a further listener or rule that forwards to the two target groups."""
SHARED_LISTENER = (
    "forward the listener's default action to the service. Listener rules aren't supported with "
    "deployment.moved_from_codedeploy, or on a listener that the stacks create for CodeDeploy"
)
_CONTROLLER = {"type": "ECS"}
_SERVES, _OTHER = "targetGroupArn", "alternateTargetGroupArn"

Rules = Callable[[str], Sequence[str]]
"""ARN of a listener → those of its rules that forward to one of the two target groups."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExistingService:
    """The deployment settings that ECS needs, and that the service may still lack. All but the
    alarms are ARNs.

    ``traffic_role``: with which ECS moves the traffic.
    ``hook_role``: with which it calls the hooks.
    ``groups``: the two target groups.
    ``production``, ``test``: the listeners. ECS changes one rule of each, which may be the default.
    ``alarms``: names of those that stop a deployment.
    """

    traffic_role: str
    hook_role: str
    groups: tuple[str, str]
    production: str
    test: str
    alarms: tuple[str, ...]

    def routes(self, service: Mapping[str, Any], rules: Rules) -> dict[str, Any]:
        """Controller and load balancer, as far as the service does not have them yet. ``service``:
        as DescribeServices returns it. Raises ``DeploymentRefused`` if its users come another way
        than the one that our checks and alarms watch."""
        balancers = parse_service(service).serving.described.get("loadBalancers") or ()
        if len(balancers) != 1:
            raise _refused(f"has {len(balancers)} load balancers, but exactly one is required")
        (balancer,) = balancers
        has = balancer.get("advancedConfiguration") or {}
        if not (has or is_of_codedeploy(service)):
            raise _refused(f"has no alternate target group. {ROLLS}")
        for group in (balancer[_SERVES], has.get(_OTHER)):
            if group and group not in self.groups:
                raise _refused(f"uses target group {group}, which must be listed in [adopt]")
        wanted = {
            **balancer,
            "advancedConfiguration": {
                _OTHER: next(group for group in self.groups if group != balancer[_SERVES]),
                "productionListenerRule": _rule(
                    has.get("productionListenerRule"), self.production, rules
                ),
                "testListenerRule": _rule(has.get("testListenerRule"), self.test, rules),
                "roleArn": self.traffic_role,
            },
        }
        lacking: dict[str, Any] = {} if wanted == balancer else {"loadBalancers": [wanted]}
        if is_of_codedeploy(service):
            lacking["deploymentController"] = _CONTROLLER
        return lacking

    def guarded(self, has: Mapping[str, Any], hook_prefix: str) -> dict[str, Any]:
        """The service's ``deploymentConfiguration`` (``has``) with what stops a bad deployment. Our
        hooks come first, and its own ones stay. ``hook_prefix``: the function of a hook is called
        ``<hook_prefix><hook-name>``.

        Raises ``DeploymentRefused`` if the first deployment would take an alarm away. Later ones
        may: then somebody has taken it out of the configuration.
        """
        ours, before = self._hooks(hook_prefix), [*(has.get("lifecycleHooks") or ())]
        functions = {one["hookTargetArn"] for one in ours}
        its_own = [one for one in before if one.get("hookTargetArn") not in functions]
        lost = [name for name in watching(has) if name not in self.alarms]
        if lost and its_own == before:
            raise _refused(
                f"would no longer be monitored by {', '.join(lost)}. List each alarm in `[alarms] "
                "own`, then deploy the stack again"
            )
        breaker = has.get("deploymentCircuitBreaker") or {}
        return {
            **has,
            "alarms": {"alarmNames": [*self.alarms], "enable": True, "rollback": True},
            "deploymentCircuitBreaker": {**breaker, "enable": True, "rollback": True},
            "lifecycleHooks": [*ours, *its_own],
        }

    def _hooks(self, hook_prefix: str) -> list[dict[str, Any]]:
        _, partition, _, region, account, _ = self.production.split(":")
        functions = f"arn:{partition}:lambda:{region}:{account}:function:{hook_prefix}"
        return [
            {
                "hookTargetArn": functions + to_kebab_case(each.hook),
                "roleArn": self.hook_role,
                "lifecycleStages": [*each.stages],
                "timeoutConfiguration": {"timeoutInMinutes": each.minutes, "action": "ROLLBACK"},
            }
            for each in list_hook_stages()
        ]


def watching(configuration: Mapping[str, Any]) -> tuple[str, ...]:
    """The names of the alarms that are switched on in a ``deploymentConfiguration``."""
    alarms = configuration.get("alarms") or {}
    return tuple(alarms["alarmNames"]) if alarms.get("enable") else ()


def hook_roles(configuration: Mapping[str, Any]) -> frozenset[tuple[str, str]]:
    """The name of each function in a ``deploymentConfiguration``, with the ARN of the role that
    calls it. A pause has neither."""
    return frozenset(
        (one["hookTargetArn"].rpartition(":function:")[2], one["roleArn"])
        for one in configuration.get("lifecycleHooks") or ()
        if one.get("hookTargetArn") and one.get("roleArn")
    )


def listener_of(rule: str) -> str:
    """The ARN of a rule's listener."""
    return rule.replace(":listener-rule/", ":listener/").rpartition("/")[0]


def _rule(named: str | None, listener: str, rules: Rules) -> str:
    """The rule that the service names, or else the one that leads to it. Others may share the
    listener, so its default rule need not be the one."""
    if named:
        if listener_of(named) != listener:
            raise _refused(
                f"uses listener rule {named}, which does not belong to {listener}. Correct the "
                "[adopt] section"
            )
        return named
    found = rules(listener)
    if len(found) != 1:
        raise _refused(
            f"receives traffic from {len(found)} rules on {listener}. Exactly one rule (or the "
            "default action) must forward to its target groups"
        )
    return found[0]


def _refused(why: str) -> DeploymentRefused:
    return DeploymentRefused(f"the service {why}. Nothing was deployed")


def is_of_codedeploy(service: Mapping[str, Any]) -> bool:
    """Whether CodeDeploy still deploys the service, as DescribeServices returns it."""
    return (service.get("deploymentController") or {}).get("type") == OF_CODEDEPLOY
