"""Groups of IAM actions, and the actions that can only be granted on ``*``.

This module does not import the CDK, which takes seconds.
"""

from __future__ import annotations

TRACING = ("xray:PutTraceSegments", "xray:PutTelemetryRecords")
SAMPLED_TRACING = (*TRACING, "xray:GetSamplingRules", "xray:GetSamplingTargets")
LOG_DELIVERY = tuple(
    f"logs:{verb}"
    for verb in (
        "CreateLogDelivery",
        "GetLogDelivery",
        "UpdateLogDelivery",
        "DeleteLogDelivery",
        "ListLogDeliveries",
        "PutResourcePolicy",
        "DescribeResourcePolicies",
        "DescribeLogGroups",
    )
)
NETWORK_INTERFACES = tuple(
    f"ec2:{verb}"
    for verb in (
        "CreateNetworkInterface",
        "DescribeNetworkInterfaces",
        "DescribeSubnets",
        "DeleteNetworkInterface",
        "AssignPrivateIpAddresses",
        "UnassignPrivateIpAddresses",
    )
)

# The service authorization reference lists no resource type for these
# (https://docs.aws.amazon.com/service-authorization/latest/reference/).
WITHOUT_RESOURCE = frozenset(
    {
        # Only with ``*`` it tells of composite alarms (API reference of DescribeAlarms).
        "cloudwatch:DescribeAlarms",
        # A task set has no id before it is created. AWS's own policies for CodeDeploy grant all.
        "ecs:CreateTaskSet",
        # Refusals in accounts name ``*`` as its resource, although a family is listed as its type.
        "ecs:RegisterTaskDefinition",
        "application-autoscaling:DescribeScalableTargets",
        "cloudwatch:GetMetricData",
        "codedeploy:GetDeploymentTarget",
        "codedeploy:PutLifecycleEventHookExecutionStatus",
        "codedeploy:StopDeployment",
        "ecr:GetAuthorizationToken",
        "ecs:DescribeTaskDefinition",
        "ecs:ListTaskDefinitions",
        "elasticloadbalancing:DescribeListeners",
        "elasticloadbalancing:DescribeRules",
        "elasticloadbalancing:DescribeTargetGroups",
        "elasticloadbalancing:DescribeTargetHealth",
        "states:SendTaskSuccess",
        # For the logs of Step Functions.
        "logs:CreateLogDelivery",
        "logs:DeleteLogDelivery",
        "logs:DescribeLogGroups",
        "logs:DescribeResourcePolicies",
        "logs:GetLogDelivery",
        "logs:ListLogDeliveries",
        "logs:PutResourcePolicy",
        "logs:UpdateLogDelivery",
        "xray:GetSamplingRules",
        "xray:GetSamplingTargets",
        "xray:PutTelemetryRecords",
        "xray:PutTraceSegments",
        # Lambda checks that a function's role may do these on any network interface before it
        # puts the function into a VPC (AWS Lambda Developer Guide, "Giving Lambda functions
        # access to resources in an Amazon VPC").
        "ec2:AssignPrivateIpAddresses",
        "ec2:CreateNetworkInterface",
        "ec2:DeleteNetworkInterface",
        "ec2:DescribeNetworkInterfaces",
        "ec2:DescribeSubnets",
        "ec2:UnassignPrivateIpAddresses",
    }
)
