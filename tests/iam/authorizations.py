"""Lists what AWS authorizes for an API call, according to the Service Authorization Reference.

Each function takes the call's IAM action and parameters, and yields (action, resource, condition
keys). The evaluator rejects a resource whose type doesn't suit the action.
"""

from awsstage.core.world import ACCOUNT, REGION

_WITHOUT_RESOURCE = (
    *("application-autoscaling:Describe", "cloudwatch:GetMetricData", "ec2:Describe"),
    *("ecs:DescribeTaskDefinition", "ecs:ListTaskDefinitions", "elasticloadbalancing:Describe"),
    *("codedeploy:PutLifecycleEventHookExecutionStatus", "codedeploy:StopDeployment"),
    *("codedeploy:GetDeploymentTarget", "codedeploy:ContinueDeployment", "states:SendTask"),
)
"""Prefixes of the actions that have no resource type."""
_ARN_PARAMETERS = (
    *("executionArn", "stateMachineArn", "TopicArn", "ListenerArn", "RuleArn", "ResourceARN"),
)


def list_authorizations(action, parameters):
    if action.startswith(_WITHOUT_RESOURCE):
        return [(action, "*", {})]
    return list(_SERVICES.get(action.partition(":")[0], _by_arn)(action, parameters))


def _arn(service, resource, name):
    return (
        name
        if name.startswith("arn:")
        else f"arn:aws:{service}:{REGION}:{ACCOUNT}:{resource}{name}"
    )


def _by_arn(action, parameters):
    arns = [parameters[name] for name in _ARN_PARAMETERS if name in parameters]
    assert arns, f"add {action} to {__file__}; its parameters are {sorted(parameters)}"
    tags = list(parameters.get("Tags") or parameters.get("TagKeys") or ())
    yield action, arns[0], {"aws:TagKeys": tags} if tags else {}


def _by_name(resource, parameter):
    """Return the function for a service whose calls all name their resource in one parameter."""

    def authorize(action, parameters):
        yield action, _arn(action.partition(":")[0], resource, parameters[parameter]), {}

    return authorize


def _ecs(action, parameters):
    cluster = parameters.get("cluster", "default").rpartition("/")[2]
    in_cluster = {"ecs:cluster": _arn("ecs", "cluster/", cluster)}
    tags = parameters.get("tagKeys") or [tag["key"] for tag in parameters.get("tags", ())]
    tagging = {"aws:TagKeys": tags} if tags else {}
    if action == "ecs:RegisterTaskDefinition":
        revision = _arn("ecs", "task-definition/", f"{parameters['family']}:1")
        yield action, revision, tagging
        if tags:
            yield "ecs:TagResource", revision, tagging | {"ecs:CreateAction": action[4:]}
        for role in filter(None, map(parameters.get, ("taskRoleArn", "executionRoleArn"))):
            yield "iam:PassRole", role, {"iam:PassedToService": "ecs-tasks.amazonaws.com"}
    elif action == "ecs:ListTasks":
        yield action, _arn("ecs", "container-instance/", f"{cluster}/any"), in_cluster
    elif "resourceArn" in parameters:
        yield action, parameters["resourceArn"], tagging
    else:
        resources = [
            _arn("ecs", f"{kind}/{cluster}/", name)
            for kind in ("service", "task", "serviceDeploymentArn", "serviceRevisionArn")
            for name in parameters.get(f"{kind}s") or filter(None, [parameters.get(kind)])
        ]
        assert resources, f"add {action} to {__file__}"
        yield from ((action, resource, in_cluster) for resource in resources)


def _codedeploy(action, parameters):
    names = parameters["applicationName"], parameters["deploymentGroupName"]
    group = _arn("codedeploy", "deploymentgroup:", "/".join(names))
    yield action, group, {}
    if action == "codedeploy:CreateDeployment":
        # AWS CodeDeploy User Guide, "CodeDeploy permissions reference".
        config = parameters.get("deploymentConfigName", "CodeDeployDefault.ECSAllAtOnce")
        yield "codedeploy:GetDeploymentConfig", _arn("codedeploy", "deploymentconfig:", config), {}
        for verb in ("Get", "Register"):
            application = _arn("codedeploy", "application:", names[0])
            yield f"codedeploy:{verb}ApplicationRevision", application, {}
        if "overrideAlarmConfiguration" in parameters:
            yield "codedeploy:UpdateDeploymentGroup", group, {}


def _codebuild(action, parameters):
    named = (parameters.get(key) for key in ("projectName", "id"))
    for name in parameters.get("ids") or parameters.get("names") or filter(None, named):
        project = name.rpartition("/")[2].partition(":")[0]  # a build's ID is PROJECT:UUID
        yield action, _arn("codebuild", "project/", project), {}


def _logs(action, parameters):
    stream = f":log-stream:{parameters['logStreamName']}" if "logStreamName" in parameters else ""
    yield action, _arn("logs", "log-group:", parameters["logGroupName"] + stream), {}


def _s3(action, parameters):
    bucket, _, key = parameters["path"].strip("/").partition("/")
    arn = f"arn:aws:s3:::{bucket}"
    yield action, f"{arn}/{key}" if key else arn, {"aws:ResourceAccount": ACCOUNT}
    if action in ("s3:GetObject", "s3:PutObject"):
        # The snapshot bucket has a KMS key, and a multipart upload decrypts too.
        context = {"kms:ViaService": f"s3.{REGION}.amazonaws.com"}
        context["kms:EncryptionContext:aws:s3:arn"] = arn
        for verb in ("Decrypt", "GenerateDataKey") if action == "s3:PutObject" else ("Decrypt",):
            yield f"kms:{verb}", _arn("kms", "key/", "any"), context


def _secrets(action, parameters):
    name = parameters["SecretId"]
    yield action, _arn("secretsmanager", "secret:", name if ":" in name else f"{name}-AbCdEf"), {}


def _alarms(action, parameters):
    for name in parameters.get("AlarmNames") or [f"{parameters.get('AlarmNamePrefix', '')}any"]:
        yield action, _arn("cloudwatch", "alarm:", name), {}


def _scaling(action, parameters):
    if action != "application-autoscaling:RegisterScalableTarget":
        yield from _by_arn(action, parameters)
        return
    context = {
        "application-autoscaling:service-namespace": parameters["ServiceNamespace"],
        "application-autoscaling:scalable-dimension": parameters["ScalableDimension"],
    }
    yield action, _arn("application-autoscaling", "scalable-target/", "any"), context


def _lambda(action, parameters):
    yield action, _arn("lambda", "function:", parameters["path"].split("/")[3]), {}


def _queues(action, parameters):
    yield action, _arn("sqs", "", parameters["QueueUrl"].rpartition("/")[2]), {}


def _stacks(action, parameters):
    name = parameters["StackName"]
    yield action, _arn("cloudformation", "stack/", name if ":" in name else f"{name}/any"), {}


_SERVICES = {
    "application-autoscaling": _scaling,
    "cloudformation": _stacks,
    "cloudwatch": _alarms,
    "codebuild": _codebuild,
    "codedeploy": _codedeploy,
    "dynamodb": _by_name("table/", "TableName"),
    "ecr": lambda action, parameters: (
        (action, _arn("ecr", "repository/", name), {})
        for name in parameters.get("repositoryNames") or [parameters["repositoryName"]]
    ),
    "ecs": _ecs,
    "lambda": _lambda,
    "logs": _logs,
    "s3": _s3,
    "secretsmanager": _secrets,
    "sqs": _queues,
}
