"""Applies a template's security group rules, both inline and standalone. Descriptions are ignored.

A group allows all outbound traffic until the template gives it an egress rule.
"""

from collections.abc import Callable
from typing import Any

from botocore.exceptions import ClientError

from awsstage.cloudformation.template import Json

GROUP = "AWS::EC2::SecurityGroup"
_ALLOW_ALL = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}


def to_ip_permission(rule: Json) -> Json:
    """Convert a rule from a template to an item of EC2's ``IpPermissions``."""
    converted: Json = {"IpProtocol": str(rule["IpProtocol"])}
    converted |= {key: int(rule[key]) for key in ("FromPort", "ToPort") if key in rule}
    if peer := rule.get("SourceSecurityGroupId") or rule.get("DestinationSecurityGroupId"):
        return {**converted, "UserIdGroupPairs": [{"GroupId": peer}]}
    return {**converted, "IpRanges": [{"CidrIp": rule["CidrIp"]}]}


def prepare_egress(rule: Json, client: Callable[[str], Any]) -> Json:
    """Remove the group's default rule, and return the parameters that add a standalone one."""
    _apply_rule_change(client("ec2").revoke_security_group_egress, rule["GroupId"], _ALLOW_ALL)
    return {"GroupId": rule["GroupId"], "IpPermissions": [to_ip_permission(rule)]}


def add_inline_egress(ec2: Any, group: str, rules: list[Json]) -> None:
    """Give a new group its egress rules, which moto ignores."""
    if rules:
        _replace_rules(
            ec2, group, "egress", [_ALLOW_ALL], [to_ip_permission(rule) for rule in rules]
        )


def update_inline_rules(ec2: Any, group: str, before: Json, after: Json) -> None:
    """Apply the difference between a group's old and new properties. Other rules stay."""
    for direction in ("ingress", "egress"):
        key = f"SecurityGroup{direction.title()}"
        old = [to_ip_permission(rule) for rule in before.get(key, ())]
        new = [to_ip_permission(rule) for rule in after.get(key, ())]
        if direction == "egress" and new and not old:
            _apply_rule_change(ec2.revoke_security_group_egress, group, _ALLOW_ALL)
        _replace_rules(ec2, group, direction, old, new)


def _replace_rules(ec2: Any, group: str, direction: str, old: list[Json], new: list[Json]) -> None:
    """Revoke the rules that are only in ``old``, and authorize those that are only in ``new``."""
    for rule in old:
        if rule not in new:
            _apply_rule_change(getattr(ec2, f"revoke_security_group_{direction}"), group, rule)
    for rule in new:
        if rule not in old:
            _apply_rule_change(getattr(ec2, f"authorize_security_group_{direction}"), group, rule)


def _apply_rule_change(operation: Callable[..., object], group: str, rule: Json) -> None:
    """Add or remove a rule, unless that has already been done."""
    try:
        operation(GroupId=group, IpPermissions=[rule])
    except ClientError as error:
        code = error.response["Error"]["Code"]
        if code not in ("InvalidPermission.Duplicate", "InvalidPermission.NotFound"):
            raise
