"""Checks that a new guard can reach ECS and the nodes, since it would otherwise lock nothing. The
update that adds the DynamoDB table checks access to the table too.

A Lambda function without a route to AWS couldn't even respond to CloudFormation, so these checks
run outside the VPC and invoke a function inside it.
"""

import json
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_message, parse_function_error
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.text import and_list
from quorumshift.names import IS_NEW_STACK, MIGRATE
from quorumshift.ports.system import Clock

_PAUSE_SECONDS = 5.0
_NO_ROUTE_ERRORS = (Transient.__name__, "Sandbox.Timedout", parse_function_error(None)[0])
"""The errors of a function that can't reach AWS. The last stands for an error without a type."""


def why_unreached(lambdas: Any, function: str, clock: Clock, seconds: int, *, nodes: bool) -> str:
    """Retry ``function`` for ``seconds``, and describe what it can't reach, or return an empty
    string.

    Set ``nodes`` if the nodes are already running. Only a majority must respond, so that one failed
    node doesn't leave the others unguarded.
    """
    deadline = clock.now() + seconds
    while (
        problem := _check_connectivity(lambdas, function, nodes=nodes)
    ) and clock.now() < deadline:
        clock.sleep(_PAUSE_SECONDS)
    return problem


def why_not_migrated(
    lambdas: Any, function: str, clock: Clock, seconds: int, *, first: bool = False
) -> str:
    """Have ``function`` fill the guard's table, retrying for ``seconds``. Return the last problem,
    or an empty string on success. ``first`` means that the stack is new."""
    deadline = clock.now() + seconds
    event = {MIGRATE: True, IS_NEW_STACK: first}
    while (problem := _try_migration(lambdas, function, event)) and clock.now() < deadline:
        clock.sleep(_PAUSE_SECONDS)
    return problem


def _try_migration(lambdas: Any, function: str, event: dict[str, bool]) -> str:
    """Invoke the migration once, and return the problem or an empty string."""
    try:
        invocation = lambdas.invoke(FunctionName=function, Payload=json.dumps(event).encode())
    except (ClientError, Transient) as refusal:
        message = aws_error_message(refusal) if isinstance(refusal, ClientError) else refusal
        return f"Could not invoke Lambda function {function}: {message}"
    if not invocation.get("FunctionError"):
        return ""
    _, text = parse_function_error(json.loads(invocation["Payload"].read()))
    if "DynamoDB" not in text:
        return f"Cannot migrate the guard's records: {text[:400]}"
    return (
        f"The guard's Lambda functions cannot access DynamoDB ({text[:300]}). If their subnets "
        "have no NAT gateway, add the free gateway endpoint com.amazonaws.REGION.dynamodb to the "
        "subnets' route tables"
    )


def _check_connectivity(lambdas: Any, function: str, *, nodes: bool) -> str:
    """Observe the cluster once through ``function``, and return the problem or an empty string.

    ``nodes`` means that the nodes should be running. Without it, only access to AWS is checked.
    """
    try:
        invocation = lambdas.invoke(
            FunctionName=function, Payload=HandoverInput(deployment="").text().encode()
        )
    except (ClientError, Transient) as refusal:
        message = aws_error_message(refusal) if isinstance(refusal, ClientError) else refusal
        return f"Could not invoke Lambda function {function}: {message}"
    response = json.loads(invocation["Payload"].read())
    if invocation.get("FunctionError"):
        kind, text = parse_function_error(response)
        if kind in _NO_ROUTE_ERRORS:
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
