"""Handles resource properties that don't map directly to the parameters of an API call.

Most functions rewrite a resource's properties before the call that creates it. Those that take a
``response`` make follow-up calls afterwards. ``kinds.py`` assigns the functions to resource types.
"""

import json
from collections.abc import Callable
from typing import Any

from awsstage.core.unsupported import NotStaged
from awsstage.lambdas.code import build_zip_package

Properties = dict[str, Any]
Clients = Callable[[str], Any]


def _without(properties: Properties, *keys: str) -> Properties:
    return {key: value for key, value in properties.items() if key not in keys}


def rename_properties(**names: str) -> Callable[[Properties, Clients], Properties]:
    """Return a function that renames properties, specified as ``TemplateName="ApiName"``."""
    return lambda properties, _: {names.get(key, key): value for key, value in properties.items()}


def bucket_policy(properties: Properties, _: Clients) -> Properties:
    """Drop the statements that require TLS, because the simulator uses only plain HTTP."""
    policy = properties["PolicyDocument"]
    statements = [
        statement
        for statement in policy["Statement"]
        if statement.get("Condition") != {"Bool": {"aws:SecureTransport": "false"}}
    ]
    return {
        **_without(properties, "PolicyDocument"),
        "Policy": {**policy, "Statement": statements},
    }


def machine_definition(properties: Properties, _: Clients) -> Properties:
    """Apply a state machine's ``DefinitionSubstitutions``, and rename its properties for the
    API."""
    api_names = {"StateMachineName": "Name", "StateMachineType": "Type"}
    rest = _without(properties, "DefinitionString", "DefinitionSubstitutions")
    definition = properties["DefinitionString"]
    for name, value in properties.get("DefinitionSubstitutions", {}).items():
        definition = definition.replace(f"${{{name}}}", str(value))
    return {
        "Type": "STANDARD",
        **{api_names.get(key, key): value for key, value in rest.items()},
        "Definition": definition,
    }


def secret_value(properties: Properties, client: Clients) -> Properties:
    """Replace ``GenerateSecretString``, if present, with a generated ``SecretString``."""
    if "GenerateSecretString" not in properties:
        return properties
    options = dict(properties["GenerateSecretString"])
    template, key = (
        options.pop("SecretStringTemplate", None),
        options.pop("GenerateStringKey", None),
    )
    password = client("secretsmanager").get_random_password(**options)["RandomPassword"]
    value = password if key is None else json.dumps({**json.loads(template), key: password})
    return {**_without(properties, "GenerateSecretString"), "SecretString": value}


def parameter_tags(properties: Properties, _: Clients) -> Properties:
    """Convert an SSM parameter's tags from the template's map to the API's list."""
    tags = [{"Key": key, "Value": value} for key, value in properties.get("Tags", {}).items()]
    return {**properties, "Tags": tags}


def function_code(properties: Properties, _: Clients) -> Properties:
    """Convert a Lambda function's inline code, if it has any, to a zip archive."""
    if "ZipFile" not in properties["Code"]:
        return properties
    return {
        **properties,
        "Code": {"ZipFile": build_zip_package({"index.py": properties["Code"]["ZipFile"]})},
    }


def project_source(properties: Properties, _: Clients) -> Properties:
    """Add a dummy location to a CodeBuild project without a source, because moto requires one."""
    source = properties["Source"]
    if source["Type"] == "NO_SOURCE":
        source = {"Location": "none", **source}
    return {**properties, "Source": source}


def capacity_providers(properties: Properties, _: Clients) -> Properties:
    """Default to an empty capacity provider strategy, because the API requires the parameter."""
    return {"DefaultCapacityProviderStrategy": [], **properties}


def topic_policy(properties: Properties, _: Clients) -> Properties:
    """Convert an SNS topic policy to the parameters of SetTopicAttributes."""
    if len(properties["Topics"]) != 1:
        raise NotStaged("one policy for several topics")
    return {
        "TopicArn": properties["Topics"][0],
        "AttributeName": "Policy",
        "AttributeValue": properties["PolicyDocument"],
    }


def queue_policy(properties: Properties, _: Clients) -> Properties:
    """Convert an SQS queue policy to the parameters of SetQueueAttributes."""
    if len(properties["Queues"]) != 1:
        raise NotStaged("one policy for several queues")
    return {
        "QueueUrl": properties["Queues"][0],
        "Attributes": {"Policy": properties["PolicyDocument"]},
    }


def identify_scalable_target(_: Any, request: Properties) -> tuple[str, Properties]:
    """Return a new scalable target's physical ID and its (empty) attributes. As on AWS, the ID is
    ``ResourceId|ScalableDimension|ServiceNamespace``."""
    parts = ("ResourceId", "ScalableDimension", "ServiceNamespace")
    return "|".join(request[part] for part in parts), {}


def scaling_policy(properties: Properties, _: Clients) -> Properties:
    """Split ``ScalingTargetId`` into the three parameters with which the API identifies a
    target."""
    rest = _without(properties, "ScalingTargetId")
    if "ScalingTargetId" not in properties:
        return rest
    names = ("ResourceId", "ScalableDimension", "ServiceNamespace")
    return {**rest, **dict(zip(names, properties["ScalingTargetId"].split("|"), strict=True))}


def set_load_balancer_attributes(
    client: Any, response: dict[str, Any], properties: Properties
) -> None:
    """Set a new load balancer's attributes, which CreateLoadBalancer doesn't accept."""
    if attributes := properties.get("LoadBalancerAttributes"):
        arn = response["LoadBalancers"][0]["LoadBalancerArn"]
        client.modify_load_balancer_attributes(LoadBalancerArn=arn, Attributes=attributes)


def set_target_group_attributes(
    client: Any, response: dict[str, Any], properties: Properties
) -> None:
    """Set a new target group's attributes, which CreateTargetGroup doesn't accept."""
    if attributes := properties.get("TargetGroupAttributes"):
        arn = response["TargetGroups"][0]["TargetGroupArn"]
        client.modify_target_group_attributes(TargetGroupArn=arn, Attributes=attributes)


def add_namespace_details(client: Any, response: dict[str, Any], _: Properties) -> None:
    """Add the new Cloud Map namespace to the response, which has only an operation ID."""
    operation = client.get_operation(OperationId=response["OperationId"])["Operation"]
    response["Namespace"] = client.get_namespace(Id=operation["Targets"]["NAMESPACE"])["Namespace"]


def set_reserved_concurrency(client: Any, response: dict[str, Any], properties: Properties) -> None:
    """Set a new function's reserved concurrency, which CreateFunction doesn't accept."""
    if (reserved := properties.get("ReservedConcurrentExecutions")) is not None:
        client.put_function_concurrency(
            FunctionName=response["FunctionName"], ReservedConcurrentExecutions=reserved
        )


def validate_domain(properties: Properties, client: Clients) -> Properties:
    """Check that a certificate's validation record could go in its hosted zone. CloudFormation
    writes that record, so ACM's own API doesn't take the zone."""
    for option in properties.get("DomainValidationOptions", ()):
        zone = client("route53").get_hosted_zone(Id=option["HostedZoneId"])["HostedZone"]["Name"]
        if not f".{option['DomainName']}.".endswith(f".{zone}"):
            raise ValueError(f"DNS name {option['DomainName']} is not permitted in zone {zone}")
    return _without(properties, "DomainValidationOptions")


def build_record_change(action: str, properties: Properties) -> Properties:
    """Return the parameters of ``ChangeResourceRecordSets`` for an alias record."""
    record = _without(properties, "HostedZoneId")
    record["AliasTarget"] = {"EvaluateTargetHealth": False, **record["AliasTarget"]}
    changes = [{"Action": action, "ResourceRecordSet": record}]
    return {"HostedZoneId": properties["HostedZoneId"], "ChangeBatch": {"Changes": changes}}
