"""The two target groups of a deployment, and which of them serves."""

from __future__ import annotations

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
    """The group's pair: ``groups`` (name → ARN) of both target groups, the production listener and
    the test listener (empty when there is none)."""

    groups: dict[str, str]
    production: str
    test: str

    def name(self, arn: str) -> str:
        """The name of one of the two."""
        return next(name for name, group in self.groups.items() if group == arn)


def routes(world: World, load_balancer_info: Mapping[str, Any]) -> Routes:
    """Read ``targetGroupPairInfoList``. Raises :class:`EventFailed`."""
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
    found = world.client("elbv2").describe_target_groups(Names=names)["TargetGroups"]
    test = (pairs[0].get("testTrafficRoute") or {}).get("listenerArns") or [""]
    return Routes(
        groups={group["TargetGroupName"]: group["TargetGroupArn"] for group in found},
        production=production[0],
        test=test[0],
    )


def serving(world: World, of: Routes) -> str:
    """ARN of the target group that the production listener sends everything to.

    Raises :class:`EventFailed` when it is neither or both of the pair.
    """
    weighted = list_used_groups(world, of.production, of)
    if len(weighted) != 1 or weighted[0] not in of.groups.values():
        raise EventFailed(
            "ELASTIC_LOAD_BALANCING_INVALID",
            f"The production listener {of.production} sends its traffic to"
            f" {', '.join(weighted) or 'nowhere'}; it must be one of {', '.join(of.groups)}.",
        )
    return weighted[0]


def list_used_groups(world: World, listener: str, routes: Routes) -> list[str]:
    """Return the target groups that get the service's traffic from this listener.

    Raises :class:`EventFailed` if the listener forwards nothing.
    """
    with _or_failed():
        first, *_ = _find_routes(world, listener, routes.groups.values())
        shares = forwarding.weights(world, first)
    return [group for group, weight in shares.items() if weight > 0]


def send(world: World, listener: str, shares: Mapping[str, int], uncertain: Uncertain) -> None:
    """Set the weights of the listener's routes to these groups. Raises :class:`EventFailed`."""
    found = _find_routes(world, listener, shares)
    rules = [route for route in found if route != listener]
    left = {"all": [], "first": rules[1:], "none": rules}[uncertain.moves_rules]
    with _or_failed():
        for route in found:
            if route not in left:
                forwarding.send(world, route, shares)


def _find_routes(world: World, listener: str, groups: Collection[str]) -> list[str]:
    """Return the listener and its rules that forward to these groups, or else only the listener."""
    described = world.client("elbv2").describe_rules(ListenerArn=listener)["Rules"]
    rules = {int(rule["Priority"]): rule["RuleArn"] for rule in described if not rule["IsDefault"]}
    found = []
    for route in (listener, *(rules[priority] for priority in sorted(rules))):
        with suppress(forwarding.ForwardsNothing):
            if any(group in groups for group in forwarding.weights(world, route)):
                found.append(route)
    return found or [listener]


@contextmanager
def _or_failed() -> Iterator[None]:
    try:
        yield
    except forwarding.ForwardsNothing as error:
        raise EventFailed("ELASTIC_LOAD_BALANCING_INVALID", str(error)) from error
