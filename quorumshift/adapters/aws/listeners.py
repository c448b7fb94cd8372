"""Where the two listeners send requests: the test listener to green, the production listener to the
tasks that serve.

CodeDeploy changes a listener's default action. ECS itself changes a rule of the listener.
"""

from __future__ import annotations

import urllib.parse
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.domain.deployment.serving import ForwardedGroup, Routing
from quorumshift.domain.errors import MissingResource


class _Listeners:
    """The reads of listeners and target groups that the routes share."""

    _elbv2: Any

    def _actions(self, arn: str) -> list[dict[str, Any]]:
        """What a listener does by default, or what a rule does. Raises ``MissingResource``."""
        return self._describe(arn)[1]

    def _describe(self, arn: str) -> tuple[str, list[dict[str, Any]]]:
        """Return the ARN through which the actions can be modified, and the actions."""
        if ":listener-rule/" in arn:
            rules = self._elbv2.describe_rules(RuleArns=[arn])["Rules"]
            actions = [rule["Actions"] for rule in rules]
            if rules and rules[0].get("IsDefault"):  # ModifyRule rejects a default rule
                arn = arn.replace(":listener-rule/", ":listener/").rpartition("/")[0]
        else:
            listeners = self._elbv2.describe_listeners(ListenerArns=[arn])["Listeners"]
            actions = [listener["DefaultActions"] for listener in listeners]
        if not actions:
            raise MissingResource(f"{arn} was not found; deploy the stack again")
        return arn, list(actions[0])

    def _healthy(self, group: str) -> tuple[str, ...]:
        """Addresses of the healthy targets of a group (ARN)."""
        return self._read_group(group, 0).healthy

    def _read_group(self, arn: str, weight: int) -> ForwardedGroup:
        targets = self._elbv2.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]

        def select(*states: str) -> tuple[str, ...]:
            return tuple(
                str(one["Target"]["Id"])
                for one in targets
                if one["TargetHealth"]["State"] in states
            )

        return ForwardedGroup(
            group_name(arn), weight, select("healthy"), select("initial", "unused")
        )


class RuleRoute(_Listeners):
    """Implements ``ports.TrialRoute`` for a rule of the test listener."""

    def __init__(self, elbv2: Any, rule: Callable[[], str]) -> None:
        """``rule``: returns its ARN."""
        self._elbv2 = elbv2
        self._rule = rule

    def healthy_targets(self) -> frozenset[str]:
        """Addresses that the rule sends requests to now. Raises ``MissingResource``."""
        leads = weights(self._actions(self._rule()))
        used = [arn for arn, weight in leads.items() if weight]
        return frozenset(each for group in used for each in self._healthy(group))


class ListenerRoute(_Listeners):
    """Implements ``ports.TrialRoute``: reads a load balancer's test listener.

    The target groups change places with every deployment, so only the listener knows which one is
    green's.
    """

    def __init__(self, elbv2: Any, production_listener: str, test_url: str) -> None:
        """``production_listener``: its ARN. The test listener belongs to the same load balancer,
        and listens on the port of ``test_url``."""
        self._elbv2 = elbv2
        self._production = production_listener
        self._port = urllib.parse.urlsplit(test_url).port

    def healthy_targets(self) -> frozenset[str]:
        """Addresses that the test listener sends requests to now. Raises ``MissingResource``."""
        return frozenset(each for group in self._groups() for each in self._healthy(group))

    def _groups(self) -> list[str]:
        production = self._elbv2.describe_listeners(ListenerArns=[self._production])["Listeners"]
        listeners = every(
            self._elbv2.describe_listeners,
            "Listeners",
            "NextMarker",
            "Marker",
            LoadBalancerArn=production[0]["LoadBalancerArn"],
        )
        for listener in listeners:
            if listener["Port"] == self._port:
                return [
                    arn for arn, weight in weights(listener["DefaultActions"]).items() if weight
                ]
        raise MissingResource(
            f"the load balancer has no test listener on port {self._port}; deploy the stack again"
        )


class ProductionListener(_Listeners):
    """Implements ``ports.ProductionRoute``."""

    def __init__(self, elbv2: Any, listener: Callable[[], str]) -> None:
        """``listener``: returns the ARN of the production listener, or of its rule."""
        self._elbv2 = elbv2
        self._listener = listener

    def leads_to(self) -> tuple[ForwardedGroup, ...]:
        """The target groups that the listener sends requests to. Raises ``MissingResource``."""
        return tuple(self.read_routing({}).groups.values())

    def read_routing(self, service: Mapping[str, Any]) -> Routing:
        """Read the listener. ``service`` comes from DescribeServices, and supplies any target group
        that was removed from the listener. Raises ``MissingResource``."""
        arn, actions = self._describe(self._listener())
        shares = dict.fromkeys(_list_target_groups(service), 0) | weights(actions)
        groups = {group: self._read_group(group, weight) for group, weight in shares.items()}
        return Routing(arn, tuple(actions), groups)


def _list_target_groups(service: Mapping[str, Any]) -> list[str]:
    arns = []
    for owner in (service, *(service.get("taskSets") or ())):
        for balancer in owner.get("loadBalancers") or ():
            advanced = balancer.get("advancedConfiguration") or {}
            arns += [balancer.get("targetGroupArn"), advanced.get("alternateTargetGroupArn")]
    return [arn for arn in arns if arn]


def group_name(arn: str) -> str:
    """The name of a target group."""
    return arn.rpartition("targetgroup/")[2].split("/")[0]


def weights(actions: Iterable[Mapping[str, Any]]) -> dict[str, int]:
    """ARN of a target group → its weight, in a listener's actions."""
    found: dict[str, int] = {}
    for action in actions:
        weighted = (action.get("ForwardConfig") or {}).get("TargetGroups") or []
        found |= {str(one["TargetGroupArn"]): int(one.get("Weight", 1)) for one in weighted}
        if not weighted and action.get("TargetGroupArn"):
            found[str(action["TargetGroupArn"])] = 1
    return found
