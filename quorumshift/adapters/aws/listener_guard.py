"""A custom resource that fails a stack update before it can reset the listeners' weights.

Deployments change the weights, and the template keeps the first ones. When CloudFormation updates a
listener or a rule, for whatever property, it sends the template's actions too (aws/aws-cdk, issue
36649). If green serves, all users then reach an empty target group.

The listeners depend on this resource, and its properties change whenever theirs do. Its physical
id is a hash of the properties that it last accepted, so a rollback to those always succeeds.

This file is the function's whole code, and is inline in the template. It imports nothing of ours.
"""

import hashlib
import json
import urllib.request
from collections.abc import Iterator
from typing import Any

import botocore.session

Json = dict[str, Any]


def handler(event: Json, context: object) -> None:
    """Reject the update if it would reset the weights. Always respond, or CloudFormation would
    wait."""
    properties = event["ResourceProperties"]
    physical_id = event.get("PhysicalResourceId", "none")
    digest = hashlib.sha256(json.dumps(properties, sort_keys=True).encode()).hexdigest()
    refusal = ""
    if event["RequestType"] != "Delete" and digest != physical_id:
        try:
            elbv2 = botocore.session.get_session().create_client("elbv2")
            refusal = find_refusal(elbv2, properties, first=event["RequestType"] == "Create")
        except Exception as error:  # noqa: BLE001 # unknown weights must not be reset either
            refusal = (
                f"Cannot read the listeners' target group weights: {str(error)[:500]}. Try again."
            )
        if not refusal:
            physical_id = digest
    response = {
        **{key: event[key] for key in ("StackId", "RequestId", "LogicalResourceId")},
        "Status": "FAILED" if refusal else "SUCCESS",
        "Reason": refusal,
        "PhysicalResourceId": physical_id,
    }
    # The URL is signed for an empty content type.
    request = urllib.request.Request(
        event["ResponseURL"], json.dumps(response).encode(), {"Content-Type": ""}, method="PUT"
    )
    urllib.request.urlopen(request, timeout=20).close()


def find_refusal(elbv2: Any, properties: Json, *, first: bool) -> str:
    """Explain why the update is unsafe, or return an empty string.

    ``first`` means that this resource is new, so it has no earlier properties to compare. The
    update is then also safe if every route already exists with stickiness, as none will change.
    """
    (green,) = elbv2.describe_target_groups(TargetGroupArns=[properties["Green"]])["TargetGroups"]
    routes = [
        route
        for arn in green.get("LoadBalancerArns", ())
        for route in _list_route_actions(elbv2, arn)
    ]
    green_serves = any(_get_group_weight(action, properties["Green"]) for _, action in routes)
    sticky = {name for name, action in routes if _is_sticky(action)}
    if not green_serves or (first and sticky.issuperset(properties["Routes"])):
        return ""
    return (
        f"Cannot update a listener or listener rule while {green['TargetGroupName']} is receiving "
        "traffic, because CloudFormation would send all traffic to the other target group, which "
        "may be empty. No listener was changed. Wait for any deployment to finish. If this target "
        "group is still receiving traffic, run `quorumshift deploy` to move the traffic to the "
        "other target group. Then update the stack again."
    )


def route_name(*parts: object) -> str:
    """Name a listener by port, certificate and TLS policy, or a rule by priority and condition."""
    return " ".join(str(part) for part in parts if part)


def _list_route_actions(elbv2: Any, balancer: str) -> Iterator[tuple[str, Json]]:
    """Each action of the load balancer's listeners and rules, with the name of its route."""
    for listener in _paginate(elbv2, "describe_listeners", "Listeners", LoadBalancerArn=balancer):
        arns = [certificate["CertificateArn"] for certificate in listener.get("Certificates") or ()]
        tls_policy = listener.get("SslPolicy") if arns else None
        name = route_name(listener["Port"], *arns, tls_policy)
        yield from ((name, action) for action in listener["DefaultActions"])
        for rule in _paginate(
            elbv2, "describe_rules", "Rules", ListenerArn=listener["ListenerArn"]
        ):
            if not rule.get("IsDefault"):
                values = [
                    value
                    for condition in rule["Conditions"]
                    for value in condition.get("Values", ())
                ]
                name = route_name("rule", rule["Priority"], *values)
                yield from ((name, action) for action in rule["Actions"])


def _paginate(elbv2: Any, operation: str, key: str, **arguments: str) -> Iterator[Json]:
    for page in elbv2.get_paginator(operation_name=operation).paginate(**arguments):
        yield from page[key]


def _get_group_weight(action: Json, group: str) -> int:
    weighted = action.get("ForwardConfig", {}).get("TargetGroups")
    if not weighted:
        return int(action.get("TargetGroupArn") == group)
    return sum(target.get("Weight", 1) for target in weighted if target["TargetGroupArn"] == group)


def _is_sticky(action: Json) -> bool:
    """Whether the action has stickiness. Format 1 templates had none, so an update changes all
    their listeners."""
    stickiness = action.get("ForwardConfig", {}).get("TargetGroupStickinessConfig", {})
    return bool(stickiness.get("Enabled"))
