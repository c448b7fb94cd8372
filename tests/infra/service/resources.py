"""TODO"""

from __future__ import annotations

from tests.infra.template import Template


def groups(template: Template) -> dict[str, str]:
    """Name → logical id."""
    found = template.of("AWS::ElasticLoadBalancingV2::TargetGroup")
    return {properties["Name"]: name for name, properties in found.items()}


def admitted(template, group):
    """Port → the ranges, and the names of the groups, that may connect to it."""
    (name,) = (one for one in template.of("AWS::EC2::SecurityGroup") if group in one)
    rules = [
        *template.resources[name]["Properties"].get("SecurityGroupIngress", ()),
        *(
            rule
            for rule in template.of("AWS::EC2::SecurityGroupIngress").values()
            if template.target(rule["GroupId"]) == name
        ),
    ]
    found = {}
    for rule in rules:
        source = rule.get("CidrIp") or template.target(rule["SourceSecurityGroupId"])[6:-8]
        found.setdefault(rule["FromPort"], set()).add(source)
    return found
