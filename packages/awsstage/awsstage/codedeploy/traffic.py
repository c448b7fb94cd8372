"""Reads and shifts the traffic between a deployment's two target groups.

A *route* is the ARN of a listener rule, or of a listener, which stands for its default action.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from awsstage.codedeploy.errors import EventFailed
from awsstage.codedeploy.uncertain import Uncertain
from awsstage.core.world import World
from awsstage.elb import forwarding


@dataclass(frozen=True, slots=True)
class Routes:
    """A deployment group's target groups and listeners.

    ``groups``: the ARNs of the two target groups, by name.
    ``production``, ``test``: the listeners' ARNs. ``test`` is empty if there's no test listener.
    """

    groups: dict[str, str]
    production: str
    test: str

    def name(self, arn: str) -> str:
        """Return the name of the target group with this ARN."""
        return next(name for name, group in self.groups.items() if group == arn)


def read_routes(world: World, load_balancer_info: Mapping[str, Any]) -> Routes:
    """Validate ``targetGroupPairInfoList`` and look up its groups. Raises :class:`EventFailed`."""
    pairs = load_balancer_info.get("targetGroupPairInfoList") or []
    if len(pairs) != 1:
        raise EventFailed("MISSING_ELB_INFORMATION", "The group has no pair of target groups.")
    names = [group["name"] for group in pairs[0].get("targetGroups", [])]
    production = pairs[0].get("prodTrafficRoute", {}).get("listenerArns", [])
    if len(set(names)) != 2 or len(production) != 1:
        raise EventFailed(
            "ELASTIC_LOAD_BALANCING_INVALID",
            "An ECS deployment needs two target groups and one production listener.",
        )
    groups = world.client("elbv2").describe_target_groups(Names=names)["TargetGroups"]
    test = (pairs[0].get("testTrafficRoute") or {}).get("listenerArns") or [""]
    return Routes(
        groups={group["TargetGroupName"]: group["TargetGroupArn"] for group in groups},
        production=production[0],
        test=test[0],
    )


def find_production_group(world: World, pair: Routes) -> str:
    """Return the ARN of the target group that gets all production traffic.

    Raises :class:`EventFailed` unless that is exactly one of the deployment's two groups.
    """
    used_groups = list_used_groups(world, pair.production, pair)
    if len(used_groups) != 1 or used_groups[0] not in pair.groups.values():
        raise EventFailed(
            "ELASTIC_LOAD_BALANCING_INVALID",
            f"The production listener {pair.production} sends its traffic to"
            f" {', '.join(used_groups) or 'nowhere'}; it must be one of {', '.join(pair.groups)}.",
        )
    return used_groups[0]


def list_used_groups(world: World, listener: str, routes: Routes) -> list[str]:
    """Return the target groups that get the service's traffic from this listener.

    Raises :class:`EventFailed` if the listener forwards nothing.
    """
    with _fail_event_if_not_forwarding():
        first_route, *_ = _find_routes(world, listener, routes.groups.values())
        shares = forwarding.read_weights(world, first_route)
    return [group for group, weight in shares.items() if weight > 0]


def set_listener_weights(
    world: World, listener: str, shares: Mapping[str, int], uncertain: Uncertain
) -> None:
    """Apply ``shares`` (target group ARN → weight) to the listener's routes to those groups.

    AWS doesn't document which rules change, so ``uncertain`` decides. Raises :class:`EventFailed`.
    """
    matching_routes = _find_routes(world, listener, shares)
    rules = [route for route in matching_routes if route != listener]
    skipped_rules = {"all": [], "first": rules[1:], "none": rules}[uncertain.moves_rules]
    with _fail_event_if_not_forwarding():
        for route in matching_routes:
            if route not in skipped_rules:
                forwarding.set_weights(world, route, shares)


def _find_routes(world: World, listener: str, groups: Collection[str]) -> list[str]:
    """Return the routes that forward to any of these groups: the default action, and then the rules
    by priority. If there are none, return just the listener."""
    all_rules = world.client("elbv2").describe_rules(ListenerArn=listener)["Rules"]
    rules = {int(rule["Priority"]): rule["RuleArn"] for rule in all_rules if not rule["IsDefault"]}
    matching_routes = []
    for route in (listener, *(rules[priority] for priority in sorted(rules))):
        with suppress(forwarding.ForwardsNothing):
            if any(group in groups for group in forwarding.read_weights(world, route)):
                matching_routes.append(route)
    return matching_routes or [listener]


@contextmanager
def _fail_event_if_not_forwarding() -> Iterator[None]:
    """Convert the error for a route without a forward action into a failed lifecycle event."""
    try:
        yield
    except forwarding.ForwardsNothing as error:
        raise EventFailed("ELASTIC_LOAD_BALANCING_INVALID", str(error)) from error
