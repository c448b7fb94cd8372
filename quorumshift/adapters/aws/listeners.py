"""Where the two listeners send requests: the test listener to green, the production listener to the
tasks that serve.

ECS names the rule that it changes. CodeDeploy names only the listener, so on a team's listener we
find the service's rules by their target groups (``rule_groups``, which is otherwise empty).
"""

import urllib.parse
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.client import ElbClient
from quorumshift.adapters.aws.load_balancer import (
    Listener,
    ListenerRule,
    describe_listeners,
    describe_rules,
    describe_target_health,
    group_name,
    select_rules,
)
from quorumshift.domain.deployment.existing_service import listener_of
from quorumshift.domain.deployment.serving import ForwardedGroup, Routing, merge_groups
from quorumshift.domain.ecs.services import parse_service
from quorumshift.domain.errors import MissingResource

_UNCHECKED_STATES = ("initial", "unused")
"""These targets have no health check result: they're new, or no listener uses the group."""


def _read_route(elbv2: ElbClient, arn: str) -> ListenerRule:
    """Read a rule, or a listener's default actions. The result has the ARN through which the
    actions can be modified. Raises ``MissingResource``."""
    if ":listener-rule/" in arn:
        routes = [
            # ModifyRule rejects a default rule.
            replace(rule, arn=listener_of(arn)) if rule.is_default else rule
            for rule in describe_rules(elbv2, RuleArns=[arn])
        ]
    else:
        routes = [listener.route for listener in describe_listeners(elbv2, ListenerArns=[arn])]
    if not routes:
        raise MissingResource(f"{arn} was not found; run `quorumshift doctor`")
    return routes[0]


def _find_rules(elbv2: ElbClient, listener: str, groups: Collection[str]) -> list[ListenerRule]:
    """Return the service's rules on a listener, with the ARNs through which they're modified."""
    rules = select_rules(describe_rules(elbv2, ListenerArn=listener), groups)
    return [replace(rule, arn=listener) if rule.is_default else rule for rule in rules]


def _read_group(elbv2: ElbClient, arn: str, weight: int = 0) -> ForwardedGroup:
    """Read the health of a target group's targets. ``weight``, the group's share of the listener's
    traffic, is only copied into the result."""
    targets = describe_target_health(elbv2, arn)
    return ForwardedGroup(
        group=group_name(arn),
        weight=weight,
        healthy=tuple(target.address for target in targets if target.state == "healthy"),
        unchecked=tuple(target.address for target in targets if target.state in _UNCHECKED_STATES),
    )


class _TestRoute(ABC):
    """Implements ``ports.TrialRoute``."""

    _elbv2: ElbClient

    @abstractmethod
    def _read_groups(self) -> tuple[str, set[str]]:
        """Return the ARN of the listener or rule, and those of the target groups that get the
        service's requests."""

    def healthy_targets(self) -> frozenset[str]:
        """Addresses that the test listener sends requests to now. Raises ``MissingResource``."""
        _, groups = self._read_groups()
        return frozenset(
            address for arn in sorted(groups) for address in _read_group(self._elbv2, arn).healthy
        )

    def list_metric_dimensions(self) -> list[dict[str, str]]:
        """Return the CloudWatch dimensions of each target group that gets those requests."""
        arn, groups = self._read_groups()
        balancer = "/".join(arn.split("/")[1:4])  # as in ``…:listener/app/NAME/ID/LISTENER``
        return [
            {"LoadBalancer": balancer, "TargetGroup": group.rpartition(":")[2]}
            for group in sorted(groups)
        ]


class RuleRoute(_TestRoute):
    """Reads a rule of the test listener."""

    def __init__(self, elbv2: ElbClient, rule: Callable[[], str]) -> None:
        """``rule``: returns its ARN."""
        self._elbv2 = elbv2
        self._rule = rule

    def _read_groups(self) -> tuple[str, set[str]]:
        route = _read_route(self._elbv2, self._rule())
        return route.arn, route.used_groups


class ListenerRoute(_TestRoute):
    """Reads a load balancer's test listener.

    The target groups change places with every deployment, so only the listener knows which one is
    green's.
    """

    def __init__(
        self,
        elbv2: ElbClient,
        production_listener: str,
        test_url: str,
        rule_groups: Collection[str] = (),
    ) -> None:
        """``production_listener``: its ARN. The test listener belongs to the same load balancer,
        and listens on the port of ``test_url``."""
        self._elbv2 = elbv2
        self._production = production_listener
        self._rule_groups = rule_groups
        self._port = urllib.parse.urlsplit(test_url).port

    def _read_groups(self) -> tuple[str, set[str]]:
        listener = self.describe_listener()
        routes = [listener.route]
        if self._rule_groups:
            routes = _find_rules(self._elbv2, listener.arn, self._rule_groups)
        return listener.arn, {group for route in routes for group in route.used_groups}

    def list_other_routes(self, production: Sequence[Routing]) -> list[str]:
        """Return the ARNs of the listeners and rules that forward to the serving target group, but
        that deployments don't update. ``production`` has the routes that they do update."""
        serving = {arn for route in production for arn in ListenerRule(route.actions).used_groups}
        moved = {route.arn for route in production}
        names = {*map(group_name, serving)}
        return [
            rule.arn
            for listener in self._list_listeners()
            if listener.port != self._port
            for rule in _find_rules(self._elbv2, listener.arn, names)
            if rule.arn not in moved and rule.used_groups & serving
        ]

    def _list_listeners(self) -> Iterable[Listener]:
        production = list(describe_listeners(self._elbv2, ListenerArns=[self._production]))
        return describe_listeners(self._elbv2, LoadBalancerArn=production[0].balancer)

    def describe_listener(self) -> Listener:
        """Find the test listener by its port. Raises ``MissingResource``."""
        for listener in self._list_listeners():
            if listener.port == self._port:
                return listener
        raise MissingResource(
            f"the load balancer has no test listener on port {self._port}; run `quorumshift doctor`"
        )


class ListenerReader:
    """Reads the service's routes on one listener. Implements ``ports.ProductionRoute``."""

    def __init__(
        self, elbv2: ElbClient, listener: Callable[[], str], rule_groups: Collection[str] = ()
    ) -> None:
        """``listener``: returns the ARN of the listener, or of its rule."""
        self._elbv2 = elbv2
        self._listener = listener
        self._rule_groups = rule_groups

    def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
        """The target groups that the listener sends requests to. Raises ``MissingResource``."""
        return merge_groups(self.read_routings({}))

    def read_routings(self, service: Mapping[str, Any]) -> tuple[Routing, ...]:
        """Read each of the service's routes. ``service`` comes from DescribeServices, and supplies
        any target group that was removed from the listener. Raises ``MissingResource``."""
        if self._rule_groups:
            routes = _find_rules(self._elbv2, self._listener(), self._rule_groups)
        else:
            routes = [_read_route(self._elbv2, self._listener())]
        parsed = parse_service(service)
        own_groups = [arn for owner in (parsed, *parsed.task_sets) for arn in owner.target_groups]
        routings = []
        for route in routes:
            shares = dict.fromkeys(own_groups, 0) | route.weights
            groups = {arn: _read_group(self._elbv2, arn, weight) for arn, weight in shares.items()}
            routings.append(Routing(route.arn, tuple(route.actions), groups))
        return tuple(routings)


def set_actions(elbv2: ElbClient, arn: str, actions: Sequence[Any]) -> None:
    """Replace a rule's actions, or a listener's default actions."""
    if ":listener-rule/" in arn:
        elbv2.modify_rule(RuleArn=arn, Actions=actions)
    else:
        elbv2.modify_listener(ListenerArn=arn, DefaultActions=actions)


def find_green_groups(service: Mapping[str, Any], deployment: str) -> list[str]:
    """Return the target group ARNs of the task set that a CodeDeploy deployment created."""
    return [
        arn
        for task_set in parse_service(service).task_sets
        if task_set.external_id == deployment
        for arn in task_set.target_groups
    ]
