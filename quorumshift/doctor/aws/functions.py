"""The functions, the state machines, and what the function Observe sees."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.config.settings import PREFIX
from quorumshift.doctor.aws.codedeploy import MISSING
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.facts import Function
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.doctor.network_facts import Placement
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import ObservationFailed

_WELL = ("Active", "Inactive")
"""States in which a function can be called. Inactive means that nobody has called it for weeks (AWS
Lambda Developer Guide, "Lambda function states")."""


def function(clients: Clients, name: str) -> Fact[Function]:
    """One function. We use GetFunction, because Lambda allows a hundred of these calls a second,
    but only fifteen of the others (Developer Guide, "Lambda quotas")."""

    def ask() -> Function:
        return _function(clients("lambda").get_function(FunctionName=name)["Configuration"])

    return look_up(ask, "ResourceNotFoundException")


def machine(clients: Clients, arn: str) -> Fact[str]:
    """The state machine's status."""

    def ask() -> str:
        return str(clients("stepfunctions").describe_state_machine(stateMachineArn=arn)["status"])

    return look_up(ask, "StateMachineDoesNotExist")


def unreserved(clients: Clients) -> Fact[int]:
    """The account's concurrent executions that no function has reserved."""

    def ask() -> int:
        found = clients("lambda").get_account_settings()["AccountLimit"]
        return int(found["UnreservedConcurrentExecutions"])

    return look_up(ask)


def under_way(observe: ObserveFunction) -> Fact[str]:
    """Id of the deployment that runs; empty: none."""
    return look_up(lambda: observe.under_way() or "", *MISSING)


def seen(observe: ObserveFunction, deployment: str) -> tuple[Fact[ClusterState], str]:
    """What the function saw. The text says how it failed, if it was called and failed."""
    failed = ""

    def ask() -> ClusterState | None:
        nonlocal failed
        try:
            return observe.look(deployment or None)
        except ObservationFailed as error:
            if error.__cause__ is not None:  # AWS refused the call, or could not be reached
                raise
            failed = str(error)
            return None

    found = look_up(ask, "ResourceNotFoundException")
    return found, failed


def _function(found: Mapping[str, Any]) -> Function:
    state = str(found.get("State") or "Active")
    update = str(found.get("LastUpdateStatus") or "Successful")
    trouble = ""
    if state not in _WELL:
        trouble = f"{state} {found.get('StateReason') or ''}".strip()
    elif update == "Failed":
        trouble = f"its update failed: {found.get('LastUpdateStatusReason') or 'no reason given'}"
    vpc = found.get("VpcConfig") or {}
    variables = (found.get("Environment") or {}).get("Variables") or {}
    return Function(
        trouble=trouble,
        role=str(found.get("Role") or ""),
        placement=Placement(tuple(vpc["SubnetIds"]), tuple(vpc.get("SecurityGroupIds") or ()))
        if vpc.get("SubnetIds")
        else None,
        snapshots=str(variables.get(f"{PREFIX}SNAPSHOTS") or ""),
    )
