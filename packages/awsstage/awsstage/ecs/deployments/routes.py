"""Shifts a deployment's traffic between two target groups by changing listener rules' weights.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/alb-resources-for-blue-green.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/troubleshooting-blue-green.html
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import botocore.exceptions

from awsstage.core.permissions import denial
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import invalid_parameter_error
from awsstage.ecs.deployments.errors import ROLLED_BACK, Failed
from awsstage.elb import forwarding

_RULE_KEYS = ("productionListenerRule", "testListenerRule")
_INVALID_NETWORKING = "Service deployment rolled back because of invalid networking configuration"


@dataclass(frozen=True, slots=True)
class Routes:
    """The ARNs that a traffic shift needs.

    ``source``, ``target``: the target groups of the old and the new revision.
    ``production``, ``test``: the listener rules. ``test`` may be empty.
    ``role``: the role with which ECS modifies the rules.
    """

    source: str
    target: str
    production: str
    test: str
    role: str

    def shift(self, world: World, rule: str, percent: float) -> None:
        """Send ``percent`` of the rule's traffic to the new revision's group, unless the rule
        already does. Raises :class:`Failed` if the rule can't be modified."""
        total = 100 if float(percent).is_integer() else 1000  # weights are whole numbers
        share = round(percent * total / 100)
        try:
            weights = forwarding.read_weights(world, rule)
            if weights.get(self.target, 0) * total == share * sum(weights.values()):
                return
            if reason := denial(
                self.role, "ECSNetworkingWithELB", "elasticloadbalancing:ModifyRule"
            ):
                stage = "TEST_TRAFFIC_SHIFT" if rule == self.test else "PRODUCTION_TRAFFIC_SHIFT"
                raise Failed(f"{ROLLED_BACK} {stage} lifecycle hook(s) failed. {reason}")
            forwarding.set_weights(world, rule, {self.source: total - share, self.target: share})
        except (botocore.exceptions.ClientError, forwarding.ForwardsNothing) as error:
            raise Failed(f"{_INVALID_NETWORKING}. {error}") from error


def validate_balancers(balancers: Sequence[Mapping[str, Any]]) -> None:
    """Raise ``InvalidParameterException`` if CreateService and UpdateService would reject these
    ``loadBalancers`` for a strategy that shifts traffic."""
    if len(balancers) > 1:
        raise NotStaged("traffic that shifts behind more than one load balancer")
    for balancer in balancers:
        advanced = balancer.get("advancedConfiguration")
        if not advanced:
            raise invalid_parameter_error(
                "advancedConfiguration field is required for all loadBalancers when using a"
                " non-ROLLING deployment strategy"
            )
        for name in _RULE_KEYS:
            rule = advanced.get(name)
            if rule and ":listener-rule/" not in rule:
                raise invalid_parameter_error(
                    f"{name} has an invalid ARN format. Must be RuleArn for ALB or ListenerArn for"
                    f" NLB. Got: {rule}"
                )
        production, test = (advanced.get(name) for name in _RULE_KEYS)
        if production == test:
            raise invalid_parameter_error(
                "The following rules cannot be used as both production and test listener rules:"
                f" {production}"
            )


def build_routes(balancers: Sequence[Mapping[str, Any]], source: str) -> Routes | None:
    """Return the routes from the ``source`` target group to the service's other group. Return
    ``None`` if there's no load balancer, or ``source`` is neither of its two groups."""
    if not balancers:
        return None
    primary_group = str(balancers[0]["targetGroupArn"])
    advanced = balancers[0]["advancedConfiguration"]
    pair = (primary_group, str(advanced["alternateTargetGroupArn"]))
    if source not in pair:
        return None
    (other,) = set(pair) - {source}
    production, test = (str(advanced.get(name) or "") for name in _RULE_KEYS)
    return Routes(source, other, production, test, str(advanced["roleArn"]))


def fetch_routes(world: World, balancers: Sequence[Mapping[str, Any]]) -> Routes | None:
    """Return the routes for a new deployment, or ``None`` without a load balancer.

    The new revision gets the target group that has no production traffic *now*. ECS doesn't check
    where the tasks are, so if somebody has reset the rule, blue and green end up in the same group.
    Raises :class:`Failed` if the listener rules are invalid.
    """
    if not balancers:
        return None
    primary_group = str(balancers[0]["targetGroupArn"])
    advanced = balancers[0]["advancedConfiguration"]
    pair = (primary_group, str(advanced["alternateTargetGroupArn"]))
    production = str(advanced["productionListenerRule"])
    test = advanced.get("testListenerRule")
    try:
        production_weights = forwarding.read_weights(world, production)
        test_weights = forwarding.read_weights(world, test) if test else {}
    except (botocore.exceptions.ClientError, forwarding.ForwardsNothing) as error:
        raise Failed(f"{_INVALID_NETWORKING}. {error}") from error
    serving = [group for group, weight in production_weights.items() if weight > 0]
    if len(serving) != 1:
        raise Failed(
            f"{_INVALID_NETWORKING}. productionListenerRule {production} should have exactly one"
            f" target group serving traffic but found {len(serving)} target groups which are"
            " serving traffic"
        )
    if serving[0] not in pair:
        raise Failed(
            f"{_INVALID_NETWORKING}. Production listener rule is forwarding traffic to unexpected"
            f" target group {serving[0]}. Expected traffic to be forwarded to either"
            f" targetGroupArn: {pair[0]} or alternateTargetGroupArn: {pair[1]}"
        )
    for group in pair:
        if group not in production_weights and group not in test_weights:
            raise Failed(
                f"{_INVALID_NETWORKING}: Target group {group} is not associated with either"
                " productionListenerRule or testListenerRule."
            )
    return build_routes(balancers, serving[0])
