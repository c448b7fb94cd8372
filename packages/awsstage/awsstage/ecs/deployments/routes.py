"""The load balancer's part in a deployment: two target groups, and the rules that weigh them.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/alb-resources-for-blue-green.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/troubleshooting-blue-green.html
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import botocore.exceptions

from awsstage.core.loud import NotStaged
from awsstage.core.permissions import denial
from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import invalid
from awsstage.ecs.deployments.errors import ROLLED_BACK, Failed
from awsstage.elb import forwarding

_RULES = ("productionListenerRule", "testListenerRule")
_INVALID = "Service deployment rolled back because of invalid networking configuration"


@dataclass(frozen=True, slots=True)
class Routes:
    """``source``, ``target``: ARNs of the target groups of the two revisions. ``production``,
    ``test``: of the rules; ``test`` may be empty. ``role``: who changes them."""

    source: str
    target: str
    production: str
    test: str
    role: str

    def shift(self, world: World, rule: str, percent: float) -> None:
        """So much of the rule's traffic to the target's group, unless it has that already. Raises
        :class:`Failed`."""
        whole = 100 if float(percent).is_integer() else 1000  # weights are whole numbers
        share = round(percent * whole / 100)
        try:
            weights = forwarding.weights(world, rule)
            if weights.get(self.target, 0) * whole == share * sum(weights.values()):
                return
            if why := denial(self.role, "ECSNetworkingWithELB", "elasticloadbalancing:ModifyRule"):
                stage = "TEST_TRAFFIC_SHIFT" if rule == self.test else "PRODUCTION_TRAFFIC_SHIFT"
                raise Failed(f"{ROLLED_BACK} {stage} lifecycle hook(s) failed. {why}")
            forwarding.send(world, rule, {self.source: whole - share, self.target: share})
        except (botocore.exceptions.ClientError, forwarding.ForwardsNothing) as error:
            raise Failed(f"{_INVALID}. {error}") from error


def check(balancers: Sequence[Mapping[str, Any]]) -> None:
    """What CreateService and UpdateService refuse. Raises ``InvalidParameterException``."""
    if len(balancers) > 1:
        raise NotStaged("traffic that shifts behind more than one load balancer")
    for balancer in balancers:
        advanced = balancer.get("advancedConfiguration")
        if not advanced:
            raise invalid(
                "advancedConfiguration field is required for all loadBalancers when using a"
                " non-ROLLING deployment strategy"
            )
        for name in _RULES:
            rule = advanced.get(name)
            if rule and ":listener-rule/" not in rule:
                raise invalid(
                    f"{name} has an invalid ARN format. Must be RuleArn for ALB or ListenerArn for"
                    f" NLB. Got: {rule}"
                )
        production, test = (advanced.get(name) for name in _RULES)
        if production == test:
            raise invalid(
                "The following rules cannot be used as both production and test listener rules:"
                f" {production}"
            )


def between(balancers: Sequence[Mapping[str, Any]], source: str) -> Routes | None:
    """Between the group ``source`` and the other one of the pair; ``None`` if it is not of it."""
    if not balancers:
        return None
    own, advanced = str(balancers[0]["targetGroupArn"]), balancers[0]["advancedConfiguration"]
    pair = (own, str(advanced["alternateTargetGroupArn"]))
    if source not in pair:
        return None
    (other,) = set(pair) - {source}
    production, test = (str(advanced.get(name) or "") for name in _RULES)
    return Routes(source, other, production, test, str(advanced["roleArn"]))


def find(world: World, balancers: Sequence[Mapping[str, Any]]) -> Routes | None:
    """Which group the new revision gets: the one that the production rule sends nothing to *now*.
    ECS does not check where tasks are, so a rule that somebody has set back mixes the colours.

    ``None`` without a load balancer. Raises :class:`Failed`.
    """
    if not balancers:
        return None
    own, advanced = str(balancers[0]["targetGroupArn"]), balancers[0]["advancedConfiguration"]
    pair = (own, str(advanced["alternateTargetGroupArn"]))
    production, test = str(advanced["productionListenerRule"]), advanced.get("testListenerRule")
    try:
        shares = forwarding.weights(world, production)
        tested = forwarding.weights(world, test) if test else {}
    except (botocore.exceptions.ClientError, forwarding.ForwardsNothing) as error:
        raise Failed(f"{_INVALID}. {error}") from error
    serving = [group for group, weight in shares.items() if weight > 0]
    if len(serving) != 1:
        raise Failed(
            f"{_INVALID}. productionListenerRule {production} should have exactly one target group"
            f" serving traffic but found {len(serving)} target groups which are serving traffic"
        )
    if serving[0] not in pair:
        raise Failed(
            f"{_INVALID}. Production listener rule is forwarding traffic to unexpected target group"
            f" {serving[0]}. Expected traffic to be forwarded to either targetGroupArn: {pair[0]}"
            f" or alternateTargetGroupArn: {pair[1]}"
        )
    for group in pair:
        if group not in shares and group not in tested:
            raise Failed(
                f"{_INVALID}: Target group {group} is not associated with either"
                " productionListenerRule or testListenerRule."
            )
    return between(balancers, serving[0])
