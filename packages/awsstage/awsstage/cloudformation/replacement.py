"""Decides whether an update replaces a resource.

The properties are the ``createOnlyProperties`` of CloudFormation's resource schemas.
"""

from awsstage.cloudformation import custom
from awsstage.cloudformation.changes import Change

_IMMUTABLE = frozenset(
    {
        "AWS::CertificateManager::Certificate",
        "AWS::ECS::TaskDefinition",
        "AWS::Lambda::LayerVersion",
        "AWS::Lambda::Permission",
    }
)
"""Resource types that are replaced when any property changes."""
_RULE_PROPERTIES = "CidrIp FromPort GroupId IpProtocol ToPort"
_CREATE_ONLY: dict[str, tuple[str, str]] = {
    "AWS::CloudWatch::Alarm": ("AlarmName", ""),
    "AWS::EC2::SecurityGroup": ("GroupName", "GroupDescription VpcId"),
    "AWS::EC2::SecurityGroupEgress": ("", f"{_RULE_PROPERTIES} DestinationSecurityGroupId"),
    "AWS::EC2::SecurityGroupIngress": ("", f"{_RULE_PROPERTIES} SourceSecurityGroupId"),
    "AWS::EC2::Subnet": ("", "AvailabilityZone CidrBlock VpcId"),
    "AWS::EC2::VPC": ("", "CidrBlock"),
    "AWS::ECS::Cluster": ("ClusterName", ""),
    "AWS::ECS::Service": ("ServiceName", "Cluster"),
    "AWS::ElasticLoadBalancingV2::Listener": ("", "LoadBalancerArn"),
    "AWS::ElasticLoadBalancingV2::ListenerRule": ("", "ListenerArn"),
    "AWS::ElasticLoadBalancingV2::LoadBalancer": ("Name", "Scheme Type"),
    "AWS::ElasticLoadBalancingV2::TargetGroup": (
        "Name",
        "IpAddressType Port Protocol ProtocolVersion TargetType VpcId",
    ),
    "AWS::SecretsManager::Secret": ("Name", ""),
    "AWS::SSM::Parameter": ("Name", ""),
}
"""Type → the property that gives it a custom name, and the others that require replacement."""


def is_required(kind: str, change: Change) -> bool:
    """Whether the change needs a new physical resource."""
    return any(requires_recreation(kind, name) == "Always" for name in change.differing)


def requires_recreation(kind: str, property_name: str) -> str:
    """Return a change set's ``RequiresRecreation`` for a change to this property."""
    if kind == custom.TYPE:
        return "Conditionally"  # its function decides
    name, others = _CREATE_ONLY.get(kind, ("", ""))
    return "Always" if kind in _IMMUTABLE or property_name in (name, *others.split()) else "Never"


def check_name(kind: str, change: Change) -> None:
    """Raise ``ValueError`` if the replacement would have the old resource's name. CloudFormation
    creates the new resource before it deletes the old one."""
    key, _ = _CREATE_ONLY.get(kind, ("", ""))
    if key in change.after and key not in change.differing:
        raise ValueError(
            "CloudFormation cannot update a stack when a custom-named resource requires replacing. "
            f"Rename {change.after[key]} and update the stack again."
        )
