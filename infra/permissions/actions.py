"""Groups of IAM actions. This module doesn't import the CDK, so reading it doesn't start Node."""

PULL_IMAGES = ("ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer")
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
        # Returns composite alarms only if granted on ``*`` (API reference of DescribeAlarms).
        "cloudwatch:DescribeAlarms",
        # A task set has no id before it is created. AWS's own policies for CodeDeploy grant all.
        "ecs:CreateTaskSet",
        # Real denials name ``*`` as its resource, although the reference lists a family.
        "ecs:RegisterTaskDefinition",
        "application-autoscaling:DescribeScalableTargets",
        "cloudwatch:GetMetricData",
        "codedeploy:GetDeploymentTarget",
        "codedeploy:PutLifecycleEventHookExecutionStatus",
        "codedeploy:StopDeployment",
        "ecr:GetAuthorizationToken",
        "ecr-public:GetAuthorizationToken",
        "ecs:DescribeTaskDefinition",
        "ecs:ListTaskDefinitions",
        "elasticloadbalancing:DescribeListeners",
        "elasticloadbalancing:DescribeRules",
        "elasticloadbalancing:DescribeTargetGroups",
        "elasticloadbalancing:DescribeTargetHealth",
        "states:SendTaskSuccess",
        "sts:GetServiceBearerToken",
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
