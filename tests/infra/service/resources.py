"""Looks up the target groups and security group rules in a service's template."""

from tests.infra.template import Template


def index_target_groups(template: Template) -> dict[str, str]:
    """Map each target group's name to its logical ID."""
    target_groups = template.of("AWS::ElasticLoadBalancingV2::TargetGroup")
    return {properties["Name"]: name for name, properties in target_groups.items()}


def index_ingress_sources(template, group):
    """Map each of a security group's open ports to the CIDR ranges and groups that may connect."""
    (name,) = (
        logical_id for logical_id in template.of("AWS::EC2::SecurityGroup") if group in logical_id
    )
    rules = [
        *template.resources[name]["Properties"].get("SecurityGroupIngress", ()),
        *(
            rule
            for rule in template.of("AWS::EC2::SecurityGroupIngress").values()
            if template.target(rule["GroupId"]) == name
        ),
    ]
    sources_by_port = {}
    for rule in rules:
        source = rule.get("CidrIp") or template.target(rule["SourceSecurityGroupId"])[6:-8]
        sources_by_port.setdefault(rule["FromPort"], set()).add(source)
    return sources_by_port
