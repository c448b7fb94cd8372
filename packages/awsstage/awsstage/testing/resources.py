"""Test helpers for IAM roles and Lambda function ARNs."""

import json
import uuid

from awsstage.core.world import ACCOUNT, REGION, World


def make_role(world: World, *actions: str) -> str:
    """Create a role that allows ``actions`` on all resources, and return its ARN."""
    iam = world.client("iam")
    name = f"role-{uuid.uuid4().hex[:8]}"
    iam.create_role(RoleName=name, AssumeRolePolicyDocument="{}")
    statement = {"Effect": "Allow", "Action": list(actions), "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": [statement]}
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=json.dumps(policy))
    return f"arn:aws:iam::{ACCOUNT}:role/{name}"


def function_arn(name: str) -> str:
    return f"arn:aws:lambda:{REGION}:{ACCOUNT}:function:{name}"
