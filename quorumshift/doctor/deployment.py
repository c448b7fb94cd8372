"""Checks the Lambda functions and the state machines.

Also provides the checks of the alarms and the active deployment, which the engines share.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``. ``look_up(read, *codes)`` builds a result, treating those AWS error codes as
absent.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.
``expected.before_update`` is what the installed configuration expects. ``pending.upgrades`` means
that ``install`` is replacing another release of quorumshift, which may have different resources.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.alarms import fetch_alarms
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
from quorumshift.doctor.resource_types import ALARM, FUNCTION, STATE_MACHINE, describe_resource
from quorumshift.domain.deleted_resources import RECREATE
from quorumshift.domain.ecs.services import NetworkPlacement

_INVOCABLE_STATES = ("Active", "Inactive")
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
    ``waits``: the maximum minutes that a deployment waits before and after it shifts the traffic.
    ``alarms_off``: the ``alarms`` are configured, but deployments ignore them.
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

    ``problem``: why the function can't be invoked or its last update failed, or an empty string.
    ``placement``: its subnets and security groups, or ``None`` if it isn't in a VPC.
    ``snapshots``: the name of its S3 bucket for snapshots, if it has one.
    """

    problem: str
    role: str
    placement: NetworkPlacement | None
    snapshots: str = ""


@query()
def read_setup(aws: Aws) -> DeploymentSetup | None:
    """Read how the engine is set up to deploy the service. This needs no IAM actions beyond those
    of `quorumshift status`."""
    engine = aws.expected.engine
    return look_up(lambda: engine.read_setup(aws), *engine.not_found).unwrap()


@query()
def read_active(aws: Aws) -> str | None:
    """Read the ID of the active deployment, or an empty string if there is none.

    ``not_deployable`` lists the error codes that mean that no deployment can exist yet.
    """
    return look_up(
        lambda: aws.observe.under_way() or "", *aws.expected.engine.not_deployable
    ).unwrap()


@query("cloudwatch:DescribeAlarms")
def read_alarms(aws: Aws) -> Mapping[str, str] | None:
    """Read the state of each alarm that watches deployments, by name. Without a deployment setup,
    the names come from the configuration."""
    setup = aws[read_setup].value
    names = setup.alarms if setup else aws.expected.configuration.layout.watched_alarms
    if not names:
        return None
    return {
        alarm["AlarmName"]: alarm["StateValue"] for alarm in fetch_alarms(aws("cloudwatch"), names)
    }


@query_each("lambda:GetFunction")
def read_functions(aws: Aws) -> Mapping[str, QueryResult[Function]]:
    """Read the functions of the stack."""
    return aws.each(fetch_function, aws.expected.functions)


@query_each("lambda:GetFunction")
def read_own_functions(aws: Aws) -> Mapping[str, QueryResult[Function]]:
    """Read the functions that ``[[checks]]`` names."""
    return aws.each(fetch_function, aws.expected.configuration.functions_of_checks)


def fetch_function(aws: Aws, name: str) -> QueryResult[Function]:
    """Read one Lambda function."""

    def read() -> Function | None:
        configuration = describe_resource(aws, FUNCTION, name)
        return None if configuration is None else _parse_function(configuration)

    return look_up(read)


def _parse_function(configuration: Mapping[str, Any]) -> Function:
    state = str(configuration.get("State") or "Active")
    update_status = str(configuration.get("LastUpdateStatus") or "Successful")
    problem = ""
    if state not in _INVOCABLE_STATES:
        problem = f"{state} {configuration.get('StateReason') or ''}".strip()
    elif update_status == "Failed":
        reason = configuration.get("LastUpdateStatusReason") or "no reason given"
        problem = f"last update failed: {reason}"
    vpc = configuration.get("VpcConfig") or {}
    variables = (configuration.get("Environment") or {}).get("Variables") or {}
    placement = None
    if vpc.get("SubnetIds"):
        placement = NetworkPlacement(
            tuple(vpc["SubnetIds"]), tuple(vpc.get("SecurityGroupIds") or ())
        )
    return Function(
        problem=problem,
        role=str(configuration.get("Role") or ""),
        placement=placement,
        snapshots=str(variables.get(f"{PREFIX}SNAPSHOTS") or ""),
    )


@query_each("states:DescribeStateMachine")
def read_machines(aws: Aws) -> Mapping[str, QueryResult[str]]:
    """Read the status of each state machine."""
    return aws.each(_fetch_machine_status, aws.expected.machines)


def _fetch_machine_status(aws: Aws, machine: str) -> QueryResult[str]:
    arn = aws[read_identity].required.arn_of("states", f"stateMachine:{machine}")
    return look_up(lambda: (describe_resource(aws, STATE_MACHINE, arn) or {}).get("status"))


def check_alarms(
    checks: Checklist, expected: Expected, facts: Facts, setup: DeploymentSetup
) -> None:
    """Check that the setup's alarms exist and are enabled, and that none is in ALARM.

    Disabled alarms pass if the setup has lifecycle hooks (the ``ecs`` engine), because options such
    as ``--allow-degraded`` turn them off there until quorumshift's next ordinary deployment.
    """
    if not setup.alarms:
        checks.fail("alarms", "no alarms are configured for deployments", checks.redeploy)
        return
    if setup.alarms_off and not setup.hooks:
        problem = "these alarms are disabled for deployments and can't trigger a rollback"
        checks.fail("alarms", f"{problem}: {join_sorted(setup.alarms)}", checks.redeploy)
        return
    check_named_alarms(
        checks, facts, setup.alarms, expected.names.alarms, disabled=setup.alarms_off
    )


def check_named_alarms(
    checks: Checklist,
    facts: Facts,
    names: Sequence[str],
    built_in: Collection[str] = (),
    *,
    disabled: bool = False,
) -> None:
    """Check that these alarms exist, and that none is in ALARM.

    ``built_in`` lists the alarms that the stacks create. ``disabled`` means that the alarms are
    switched off until quorumshift's next deployment.
    """
    states = facts[read_alarms].value
    if states is None:
        checks.skip(
            facts[read_alarms].unknown or because("the alarms were not looked up"), "alarms"
        )
        return
    missing = set(names) - states.keys()
    firing = [name for name in names if states.get(name) == "ALARM"]
    if missing:
        fixes = [RECREATE] if missing.intersection(built_in) else []
        if own := missing.difference(built_in):
            fixes.append(
                f"create {join_sorted(own)}, or else remove your alarm from `[alarms] own` and "
                f"{checks.redeploy}"
            )
        checks.missing.update((ALARM, name) for name in missing)
        checks.fail("alarms", f"alarm not found: {join_sorted(missing)}", ". Also ".join(fixes))
        return
    if disabled and not firing:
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
    """Report whether a deployment is in progress. The check passes either way."""
    if facts[read_active].unknown:
        checks.skip(facts[read_active].unknown, "under way")
    else:
        deployment_id = facts[read_active].value
        in_progress_text = f"{deployment_id} is in progress; follow it with `quorumshift watch`"
        checks.ok("under way", in_progress_text if deployment_id else "no deployment in progress")


@check("deployment")
def check_functions(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the stack's Lambda functions exist and can be invoked, reporting the hooks
    separately. A function that the next stack update adds may be missing."""
    must_exist = () if pending.upgrades else expected.before_update.functions
    functions = {
        name: QueryResult(unknown=NOT_CREATED) if fact.absent and name not in must_exist else fact
        for name, fact in facts[read_functions].items()
    }
    hooks = {name: fact for name, fact in functions.items() if name in expected.hooks}
    others = {name: fact for name, fact in functions.items() if name not in hooks}
    if hooks:
        _check_function_group(checks, "functions of the hooks", hooks, pending)
    _check_function_group(checks, "functions of the states", others, pending)


def _check_function_group(
    checks: Checklist,
    check_name: str,
    functions: Mapping[str, QueryResult[Function]],
    pending: PendingStacks,
) -> None:
    """Add a single result for all of these functions, which reports the most serious problem."""
    missing = [name for name, fact in functions.items() if fact.absent]
    skip_reasons = [fact.unknown for fact in functions.values() if fact.unknown]
    broken = [
        f"{name} ({fact.value.problem})"
        for name, fact in functions.items()
        if fact.value is not None and fact.value.problem
    ]
    if missing and pending.deployment:
        checks.skip(pending.deployment, check_name)
    elif missing:
        finding = f"Lambda function not found: {join_sorted(missing)}"
        checks.fail(check_name, finding, checks.advise_if_missing())
        checks.missing.update((FUNCTION, name) for name in missing)
    elif broken:
        fix = f"if the function is Pending, wait. Otherwise, fix the error and {checks.redeploy}"
        checks.fail(check_name, join_sorted(broken), fix)
    elif skip_reasons:  # a read error takes precedence over "not created yet"
        checks.skip(min(skip_reasons, key=lambda reason: reason == NOT_CREATED), check_name)
    else:
        checks.ok(check_name, f"{len(functions)} found, all active")


@check("deployment")
def check_machines(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the state machines are active. A machine that the next stack update adds may be
    missing."""
    for name, fact in facts[read_machines].items():
        label = f"state machine {name}"
        is_new = pending.upgrades or name not in expected.before_update.machines
        pending_reason = NOT_CREATED if is_new else pending.deployment
        fix, machine = checks.advise_if_missing(), (STATE_MACHINE, name)
        status = checks.require_value(
            fact, label, "state machine not found", fix, pending_reason, machine
        )
        if status is not None:
            fix = f"wait for the deletion to finish, then {RECREATE}"
            checks.require(status == "ACTIVE", label, status, fix)


@check("deployment")
def check_own_functions(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that the user's Lambda functions in ``[[checks]]`` exist and can be invoked."""
    for name, fact in facts[read_own_functions].items():
        label = f"function {name}"
        missing = "Lambda function not found, so every deployment would roll back"
        function = checks.require_value(
            fact, label, missing, "create the function, or correct its name in [[checks]]"
        )
        if function is not None:
            fix = "if the function is Pending, wait. Otherwise, fix the reported error"
            checks.require(not function.problem, label, function.problem or "exists", fix)
