"""Sample values for the ``[adopt]`` table, grouped by the resources that they adopt."""

from typing import Any

CERTIFICATE = "arn:aws:acm:eu-west-1:123456789012:certificate/5f0c6e52-93f5-4f0e-9d55-3c1c8f0b7a21"


ELB_ARN_PREFIX = "arn:aws:elasticloadbalancing:us-east-1:123456789012"
_BALANCER = "app/shared/0123456789abcdef"
ROLE = "arn:aws:iam::123456789012:role/tasks"
VPC: dict[str, Any] = {
    "vpc": "vpc-0a1b2c3d4e5f60718",
    "private_subnets": ["subnet-0a1b2c3d", "subnet-1a1b2c3d", "subnet-2a1b2c3d"],
}
PUBLIC: dict[str, Any] = {
    "public_subnets": ["subnet-3a1b2c3d", "subnet-4a1b2c3d"],
    "outgoing_addresses": ["203.0.113.7"],
}
BALANCER = {
    "load_balancer": f"{ELB_ARN_PREFIX}:loadbalancer/{_BALANCER}",
    "load_balancer_dns_name": "shared-1234.us-east-1.elb.amazonaws.com",
    "load_balancer_security_group": "sg-0a1b2c3d",
}
GROUPS = {
    "blue_target_group": f"{ELB_ARN_PREFIX}:targetgroup/blue/0123456789abcdef",
    "green_target_group": f"{ELB_ARN_PREFIX}:targetgroup/green/0123456789abcdef",
}
PRODUCTION = {"production_listener": f"{ELB_ARN_PREFIX}:listener/{_BALANCER}/0000000000000001"}
LISTENERS = {
    **PRODUCTION,
    "test_listener": f"{ELB_ARN_PREFIX}:listener/{_BALANCER}/0000000000000002",
}
SERVICE: dict[str, Any] = {
    "service": True,
    "cluster": True,
    "tasks_security_group": "sg-1a1b2c3d",
    "task_role": ROLE,
    "execution_role": f"{ROLE}-execution",
}
TRAFFIC = {**VPC, **BALANCER, **GROUPS, **LISTENERS}
"""Adopts the VPC, the load balancer, both target groups and both listeners."""
ALL = {**TRAFFIC, **SERVICE, "functions_security_group": "sg-2a1b2c3d"}
"""Also adopts the ECS cluster and service, with their roles and security groups."""
