"""Checks the functions and the state machines, and gives the engines the checks that they share:
of the alarms, and of the active deployment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.alarms import described
from quorumshift.config.settings import PREFIX
from quorumshift.doctor.checks import (
    NOT_CREATED,
    Checklist,
    PendingStacks,
    QueryResult,
    because,
    check,
    join_sorted,
)
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, look_up, query, query_each, read_identity
from quorumshift.doctor.service import Placement

_INVOCABLE = ("Active", "Inactive")
"""States in which a function can be called. Inactive means that nobody has called it for weeks (AWS
Lambda Developer Guide, "Lambda function states")."""


@dataclass(frozen=True, slots=True)
class DeploymentSetup:
    """How the engine is set up to deploy the service: a deployment group, or the service's own
    deployment configuration.

    ``role``: the ARN of the role that deployments use.
    ``services``: ``cluster/service`` of each service that it deploys.
    ``targets``, ``target_arns``: the names and the ARNs of the target groups.
    ``production``, ``test``: the ARNs of the listeners.
    ``rollback``: the events that start a rollback; empty if rollbacks are off.
    ``rules``: the ARNs of the listener rules that deployments change.
    ``hooks``: each lifecycle stage with the name of the function that is invoked there.
    ``hook_roles``: the name of each such function with the ARN of the role that invokes it.
    ``waits``: the most minutes that a deployment waits before and after it shifts the traffic.
    ``keeps_blue``: deployments never stop the old tasks.
    """

    platform: str
    role: str
    services: tuple[str, ...]
    targets: frozenset[str]
    production: frozenset[str]
    test: frozenset[str]
    rollback: frozenset[str]
    alarms: tuple[str, ...]
    alarms_off: bool = False
    rules: frozenset[str] = frozenset()
    hooks: frozenset[tuple[str, str]] = frozenset()
    hook_roles: frozenset[tuple[str, str]] = frozenset()
    target_arns: frozenset[str] = frozenset()
    waits: int = 0
    keeps_blue: bool = False


@dataclass(frozen=True, slots=True)
class Function:
    """A Lambda function.

    ``problem``: why it cannot be invoked, or was not updated; empty: nothing is wrong.
    ``placement``: ``None`` if it is in no VPC.
    ``snapshots``: the name of its bucket for snapshots; empty: it has none.
    """

    problem: str
    role: str
    placement: Placement | None
    snapshots: str = ""


@query()
def read_setup(aws: Aws) -> DeploymentSetup | None:
    """Read how the engine is set up. That needs only the actions of `quorumshift status`."""
    engine = aws.expected.engine
    return look_up(lambda: engine.read_setup(aws), *engine.not_found).unwrap()


@query()
def read_active(aws: Aws) -> str | None:
    """Read the id of the active deployment; empty: there is none."""
    return look_up(
        lambda: aws.observe.under_way() or "", *aws.expected.engine.not_deployable
    ).unwrap()


@query("cloudwatch:DescribeAlarms")
def read_alarms(aws: Aws) -> Mapping[str, str] | None:
    """Read the state of each alarm that watches deployments."""
    setup = aws[read_setup].value
    names = setup.alarms if setup else aws.expected.configuration.layout.watched_alarms
    if not names:
        return None
    return {one["AlarmName"]: one["StateValue"] for one in described(aws("cloudwatch"), names)}


@query_each("lambda:GetFunction")
def read_functions(aws: Aws) -> Mapping[str, QueryResult[Function]]:
    """Read the functions of the stack."""
    return aws.each(get_function, aws.expected.functions)


@query_each("lambda:GetFunction")
def read_own_functions(aws: Aws) -> Mapping[str, QueryResult[Function]]:
    """Read the functions that ``[[checks]]`` names."""
    return aws.each(get_function, aws.expected.configuration.functions_of_checks)


def get_function(aws: Aws, name: str) -> QueryResult[Function]:
    """Read one function. We use GetFunction, because Lambda allows a hundred of these calls a
    second, but only fifteen of the others (Developer Guide, "Lambda quotas")."""
    return look_up(
        lambda: _parse_function(aws("lambda").get_function(FunctionName=name)["Configuration"]),
        "ResourceNotFoundException",
    )


def _parse_function(found: Mapping[str, Any]) -> Function:
    state = str(found.get("State") or "Active")
    update = str(found.get("LastUpdateStatus") or "Successful")
    problem = ""
    if state not in _INVOCABLE:
        problem = f"{state} {found.get('StateReason') or ''}".strip()
    elif update == "Failed":
        problem = f"last update failed: {found.get('LastUpdateStatusReason') or 'no reason given'}"
    vpc = found.get("VpcConfig") or {}
    variables = (found.get("Environment") or {}).get("Variables") or {}
    return Function(
        problem=problem,
        role=str(found.get("Role") or ""),
        placement=Placement(tuple(vpc["SubnetIds"]), tuple(vpc.get("SecurityGroupIds") or ()))
        if vpc.get("SubnetIds")
        else None,
        snapshots=str(variables.get(f"{PREFIX}SNAPSHOTS") or ""),
    )


@query_each("states:DescribeStateMachine")
def read_machines(aws: Aws) -> Mapping[str, QueryResult[str]]:
    """Read the status of each state machine."""
    return aws.each(_status, aws.expected.machines)


def _status(aws: Aws, machine: str) -> QueryResult[str]:
    arn = aws[read_identity].required.arn_of("states", f"stateMachine:{machine}")
    return look_up(
        lambda: str(aws("stepfunctions").describe_state_machine(stateMachineArn=arn)["status"]),
        "StateMachineDoesNotExist",
    )


def check_alarms(checks: Checklist, facts: Facts, group: DeploymentSetup) -> None:
    """Check that the setup's alarms exist and are switched on, and that none is in ALARM."""
    if not group.alarms:
        checks.fail("alarms", "no alarms are configured for deployments", checks.redeploy)
        return
    if group.alarms_off and not group.hooks:
        off = "these alarms are disabled for deployments and can't trigger a rollback"
        checks.fail("alarms", f"{off}: {join_sorted(group.alarms)}", checks.redeploy)
        return
    check_named_alarms(checks, facts, group.alarms, off=group.alarms_off)


def check_named_alarms(
    checks: Checklist, facts: Facts, names: Sequence[str], *, off: bool = False
) -> None:
    """Check that these alarms exist, and that none is in ALARM. ``off``: until we deploy."""
    states = facts[read_alarms].value
    if states is None:
        checks.skip(
            facts[read_alarms].unknown or because("the alarms were not looked up"), "alarms"
        )
        return
    missing = set(names) - states.keys()
    firing = [name for name in names if states.get(name) == "ALARM"]
    if missing:
        own = "if this is your own alarm, create it or remove it from `[alarms] own`. Then"
        checks.fail(
            "alarms", f"alarm not found: {join_sorted(missing)}", f"{own} {checks.redeploy}"
        )
        return
    if off and not firing:
        checks.ok("alarms", f"{join_sorted(names)}: disabled until the next quorumshift deployment")
        return
    checks.require(
        not firing,
        "alarms",
        f"{join_sorted(firing)} in ALARM" if firing else f"{len(names)} found, none in ALARM",
        "resolve the cause or wait for the alarm to clear. A deployment started now would roll "
        "back immediately",
    )


def check_active(checks: Checklist, facts: Facts) -> None:
    """Report the active deployment, which is no fault."""
    if facts[read_active].unknown:
        checks.skip(facts[read_active].unknown, "under way")
    else:
        running = facts[read_active].value
        follow = f"{running} is in progress; follow it with `quorumshift watch`"
        checks.ok("under way", follow if running else "no deployment in progress")


@check("deployment")
def check_functions(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that all functions of the stack exist and can be invoked."""
    existing = () if pending.upgrades else expected.before_update.functions
    functions = {
        name: QueryResult(unknown=NOT_CREATED) if fact.absent and name not in existing else fact
        for name, fact in facts[read_functions].items()
    }
    hooks = {name: fact for name, fact in functions.items() if name in expected.hooks}
    others = {name: fact for name, fact in functions.items() if name not in hooks}
    if hooks:
        _of_kind(checks, "functions of the hooks", hooks, pending)
    _of_kind(checks, "functions of the states", others, pending)


def _of_kind(
    checks: Checklist,
    kind: str,
    functions: Mapping[str, QueryResult[Function]],
    pending: PendingStacks,
) -> None:
    missing = [name for name, fact in functions.items() if fact.absent]
    unknown = [fact.unknown for fact in functions.values() if fact.unknown]
    broken = [
        f"{name} ({fact.value.problem})"
        for name, fact in functions.items()
        if fact.value is not None and fact.value.problem
    ]
    if missing and pending.deployment:
        checks.skip(pending.deployment, kind)
    elif missing:
        checks.fail(kind, f"Lambda function not found: {join_sorted(missing)}", checks.redeploy)
    elif broken:
        fix = f"if the function is Pending, wait. Otherwise, fix the error and {checks.redeploy}"
        checks.fail(kind, join_sorted(broken), fix)
    elif unknown:
        checks.skip(min(unknown, key=lambda why: why == NOT_CREATED), kind)
    else:
        checks.ok(kind, f"{len(functions)} found, all active")


@check("deployment")
def check_machines(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the state machines are active."""
    for name, fact in facts[read_machines].items():
        label = f"state machine {name}"
        is_new = pending.upgrades or name not in expected.before_update.machines
        not_yet = NOT_CREATED if is_new else pending.deployment
        status = checks.value(fact, label, "state machine not found", checks.redeploy, not_yet)
        if status is not None:
            fix = f"wait for the deletion to finish, then {checks.redeploy}"
            checks.require(status == "ACTIVE", label, status, fix)


@check("deployment")
def check_own_functions(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check the functions that ``[[checks]]`` names."""
    for name, fact in facts[read_own_functions].items():
        label = f"function {name}"
        missing = "Lambda function not found, so every deployment would roll back"
        found = checks.value(
            fact, label, missing, "create the function, or correct its name in [[checks]]"
        )
        if found is not None:
            fix = "if the function is Pending, wait. Otherwise, fix the reported error"
            checks.require(not found.problem, label, found.problem or "exists", fix)
