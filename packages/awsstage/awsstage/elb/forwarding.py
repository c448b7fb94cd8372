"""Reads and sets the target group weights of a listener or rule.

This module uses only the ELB API, so code that shifts traffic always sees the current
configuration. A ``route`` is the ARN of a rule, or of a listener, which stands for its default
action.
"""

from collections.abc import Mapping
from typing import Any

from awsstage.core.world import World


class ForwardsNothing(Exception):
    """The route has no forward action."""


def read_weights(world: World, route: str) -> dict[str, int]:
    """Return the route's weights by target group ARN. Raises :class:`ForwardsNothing`."""
    action = _fetch_forward_action(world, route)
    groups = action.get("ForwardConfig", {}).get("TargetGroups")
    if groups:
        return {group["TargetGroupArn"]: int(group.get("Weight", 1)) for group in groups}
    return {action["TargetGroupArn"]: 1}


def set_weights(world: World, route: str, shares: Mapping[str, int]) -> None:
    """Replace the route's weights, and keep its stickiness. Raises :class:`ForwardsNothing`."""
    config: dict[str, Any] = {
        "TargetGroups": [
            {"TargetGroupArn": group, "Weight": weight} for group, weight in shares.items()
        ]
    }
    sticky = (
        _fetch_forward_action(world, route)
        .get("ForwardConfig", {})
        .get("TargetGroupStickinessConfig")
    )
    if sticky is not None:
        config["TargetGroupStickinessConfig"] = sticky
    actions = [{"Type": "forward", "ForwardConfig": config}]
    elb = world.client("elbv2")
    listener = _find_listener_if_default(world, route)
    if listener:
        elb.modify_listener(ListenerArn=listener, DefaultActions=actions)
    else:
        elb.modify_rule(RuleArn=route, Actions=actions)


def _fetch_forward_action(world: World, route: str) -> dict[str, Any]:
    if _is_rule(route):
        actions = _fetch_rule(world, route)["Actions"]
    else:
        response = world.client("elbv2").describe_listeners(ListenerArns=[route])
        actions = response["Listeners"][0]["DefaultActions"]
    for action in actions:
        if action["Type"] == "forward":
            return dict(action)
    raise ForwardsNothing(f"{route} forwards nothing.")


def _find_listener_if_default(world: World, route: str) -> str:
    """Return the listener's ARN if the route is a listener or its default rule, or else ``""``."""
    if not _is_rule(route):
        return route
    if not _fetch_rule(world, route)["IsDefault"]:
        return ""
    return route.rpartition("/")[0].replace(":listener-rule/", ":listener/")


def _is_rule(route: str) -> bool:
    return ":listener-rule/" in route


def _fetch_rule(world: World, route: str) -> dict[str, Any]:
    return dict(world.client("elbv2").describe_rules(RuleArns=[route])["Rules"][0])
