"""Fails a first installation whose functions cannot reach ECS or the nodes: it would lock nothing.
Also fails the update that adds the table, if they cannot reach that.

A function without a route to AWS could not even answer CloudFormation. So one outside the VPC asks
one that is inside.
"""

from __future__ import annotations

import json
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_message
from quorumshift.adapters.aws.functions import error
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.text import and_list
from quorumshift.names import FIRST, MIGRATE
from quorumshift.ports.system import Clock

_PAUSE_SECONDS = 5.0
_NO_ROUTE = (Transient.__name__, "Sandbox.Timedout", error(None)[0])


def why_unreached(lambdas: Any, function: str, clock: Clock, seconds: int, *, nodes: bool) -> str:
    """Say what ``function`` cannot reach in time; empty: it reaches all. ``nodes``: they run
    already, so a majority must answer. One that is down must not leave the others unguarded."""
    until = clock.now() + seconds
    while (why := _ask(lambdas, function, nodes=nodes)) and clock.now() < until:
        clock.sleep(_PAUSE_SECONDS)
    return why


def why_not_migrated(
    lambdas: Any, function: str, clock: Clock, seconds: int, *, first: bool = False
) -> str:
    """Have ``function`` fill the guard's table. Say why it cannot in time; empty: it has.
    ``first``: the stack is new."""
    until = clock.now() + seconds
    while (
        why := _migrate(lambdas, function, {MIGRATE: True, FIRST: first})
    ) and clock.now() < until:
        clock.sleep(_PAUSE_SECONDS)
    return why


def _migrate(lambdas: Any, function: str, event: dict[str, bool]) -> str:
    try:
        answer = lambdas.invoke(FunctionName=function, Payload=json.dumps(event).encode())
    except (ClientError, Transient) as refusal:
        said = aws_error_message(refusal) if isinstance(refusal, ClientError) else refusal
        return f"Could not invoke Lambda function {function}: {said}"
    if not answer.get("FunctionError"):
        return ""
    _, text = error(json.loads(answer["Payload"].read()))
    if "DynamoDB" not in text:
        return f"Cannot migrate the guard's records: {text[:400]}"
    return (
        f"The guard's Lambda functions cannot access DynamoDB ({text[:300]}). If their subnets "
        "have no NAT gateway, add the free gateway endpoint com.amazonaws.REGION.dynamodb to the "
        "subnets' route tables"
    )


def _ask(lambdas: Any, function: str, *, nodes: bool) -> str:
    try:
        answer = lambdas.invoke(FunctionName=function, Payload=HandoverInput("").text().encode())
    except (ClientError, Transient) as refusal:
        said = aws_error_message(refusal) if isinstance(refusal, ClientError) else refusal
        return f"Could not invoke Lambda function {function}: {said}"
    response = json.loads(answer["Payload"].read())
    if answer.get("FunctionError"):
        kind, text = error(response)
        if kind in _NO_ROUTE:
            return (
                f"The guard's Lambda functions cannot reach the AWS APIs ({text[:300]}). They have "
                "no public IP address, so the subnets in adopt.private_subnets need a NAT gateway "
                "or VPC endpoints"
            )
        return f"The guard cannot read the cluster's state: {text[:400]}" if nodes else ""
    tasks = [node for node in parse_cluster_state(response).cluster.nodes if node.task]
    silent = [node.address for node in tasks if not node.report]
    if not nodes or len(tasks) - len(silent) >= quorum(len(tasks)):
        return ""
    if not tasks:
        return "The guard found no running tasks to connect to"
    return (
        f"The guard's Lambda functions got no response from {and_list(silent)}. Check raft.port "
        "and the credentials, and make sure that the tasks' security group allows traffic from the "
        "functions"
    )
