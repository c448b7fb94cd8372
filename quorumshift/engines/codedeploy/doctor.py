"""Checks CodeDeploy's application and deployment group.

An *adopted* group or service is the team's own, which our stacks don't create. ``facts[query]`` has
the query's ``value``, or its error in ``unknown``. While a stack doesn't exist yet,
``pending.service`` or ``pending.deployment`` holds the reason to skip its resources.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.load_balancer import Listener
from quorumshift.doctor.checks import (
    REDEPLOY,
    Checklist,
    PendingStacks,
    because,
    check,
    join_sorted,
)
from quorumshift.doctor.deployment import DeploymentSetup, check_active, check_alarms, read_setup
from quorumshift.doctor.expected import SECOND_SERVICE, Expected
from quorumshift.doctor.queries import Aws, Facts, query, read_identity
from quorumshift.doctor.resource_types import APPLICATION, DEPLOYMENT_GROUP
from quorumshift.doctor.roles import Permission, build_invoke_permission, list_pass_role_permissions
from quorumshift.doctor.service import read_definition
from quorumshift.doctor.traffic import (
    check_setup_listeners,
    check_setup_targets,
    our_listeners,
    read_listeners,
)
from quorumshift.domain.deployment.appspec import ROLLBACK_EVENTS
from quorumshift.domain.deployment.existing_service import OF_CODEDEPLOY
from quorumshift.domain.deployment.strategy import get_shift_minutes
from quorumshift.engines.blue_green.doctor import BlueGreenNeeds
from quorumshift.engines.codedeploy.groups import (
    find_deployment_group,
    get_blue_green_options,
    list_services,
    parse_alarm_configuration,
)

_NOT_FOUND_ERRORS = ("ApplicationDoesNotExistException", "DeploymentGroupDoesNotExistException")
_NOT_SUBSCRIBED = "SubscriptionRequiredException"
_UPDATE_GROUP_ADVICE = "update the deployment group (`aws deploy update-deployment-group`)"
_SERVICE_CHECK, _LISTENERS_CHECK, _TARGETS_CHECK = (
    "service of the group",
    "listeners of the group",
    "target groups of the group",
)
_REMAINING_CHECKS = ("auto rollback", "alarms", "under way")


@query("codedeploy:GetApplication", absent=_NOT_FOUND_ERRORS)
def read_application(aws: Aws) -> str:
    """Read the application's compute platform."""
    response = aws("codedeploy").get_application(applicationName=aws.expected.names.application)
    return str(response["application"].get("computePlatform") or "")


@query("codedeploy:ListApplications", "codedeploy:ListDeploymentGroups")
def read_conflicting_group(aws: Aws) -> tuple[str, str] | None:
    """Return the application and name of an adopted service's existing deployment group, which
    would conflict with the one that our stack creates."""
    adopt, names = aws.expected.adopt, aws.expected.names
    if adopt.deployment_group or not adopt.service:
        return None
    group = find_deployment_group(aws("codedeploy"), names.cluster, names.service)
    return (group["applicationName"], group["deploymentGroupName"]) if group else None


class CodeDeployNeeds(BlueGreenNeeds):
    controller = OF_CODEDEPLOY
    principal = "codedeploy.amazonaws.com"
    not_found = not_deployable = _NOT_FOUND_ERRORS
    stack_resources = (read_application,)
    needs_matching_listeners = True

    def read_setup(self, aws: Aws) -> DeploymentSetup:
        """Read the deployment group's settings for ``doctor``."""
        names = aws.expected.names
        response = aws("codedeploy").get_deployment_group(
            applicationName=names.application, deploymentGroupName=names.deployment_group
        )
        added_alarms = aws.expected.configuration.layout.brought_alarms
        return _parse_group(response["deploymentGroupInfo"], added_alarms)

    def role_permissions(self, aws: Aws, setup: DeploymentSetup) -> tuple[Permission, ...]:
        """Return the permissions that CodeDeploy's service role needs to deploy this service."""
        identity, names = aws[read_identity].required, aws.expected.names
        task_sets = identity.arn_of("ecs", f"task-set/{names.cluster}/{names.service}/*")
        listeners = tuple(sorted(setup.production | setup.test))
        rules = _list_rules(aws.expected, aws[read_listeners].value or ())
        return (
            Permission("ecs:CreateTaskSet", (task_sets,)),
            Permission("elasticloadbalancing:ModifyListener", listeners),
            *([Permission("elasticloadbalancing:ModifyRule", rules)] if rules else []),
            build_invoke_permission(identity, aws.expected.hooks),
            *list_pass_role_permissions(aws[read_definition].required),
        )

    def shifts_by_rule(self, expected: Expected) -> bool:
        """Return whether traffic may be shifted in a listener rule instead of the default
        action."""
        return bool(expected.configuration.layout.rule_groups)

    def controller_fix(self, expected: Expected, controller: str) -> str:
        """Return the advice for a service whose deployment controller isn't CodeDeploy."""
        if expected.adopt.service and controller == "ECS":
            return (
                'set deployment.engine = "ecs", or "rolling" if the service uses rolling '
                "deployments"
            )
        return f"{SECOND_SERVICE}. An existing service's controller can't be changed to CODE_DEPLOY"


NEEDS = CodeDeployNeeds()


def _parse_group(group: Mapping[str, Any], added_alarms: list[str] | None) -> DeploymentSetup:
    """Convert CodeDeploy's ``deploymentGroupInfo`` to the settings that ``doctor`` checks."""
    pairs = (group.get("loadBalancerInfo") or {}).get("targetGroupPairInfoList") or []
    rollback = group.get("autoRollbackConfiguration") or {}
    alarms = parse_alarm_configuration(group, added_alarms)
    ready, termination = get_blue_green_options(group)
    # With this option, CodeDeploy waits for someone to start the traffic shift.
    manual = ready.get("actionOnTimeout") == "STOP_DEPLOYMENT"
    return DeploymentSetup(
        platform=str(group.get("computePlatform") or ""),
        role=str(group.get("serviceRoleArn") or ""),
        services=list_services(group),
        targets=frozenset(
            target["name"] for pair in pairs for target in pair.get("targetGroups") or ()
        ),
        production=_collect_listener_arns(pairs, "prodTrafficRoute"),
        test=_collect_listener_arns(pairs, "testTrafficRoute"),
        rollback=frozenset(rollback.get("events") or () if rollback.get("enabled") else ()),
        alarms=alarms.names,
        alarms_off=alarms.off,
        waits=(ready.get("waitTimeInMinutes", 0) if manual else 0)
        + termination.get("terminationWaitTimeInMinutes", 0),
        keeps_blue=termination.get("action") == "KEEP_ALIVE",
    )


def _collect_listener_arns(pairs: list[dict[str, Any]], route: str) -> frozenset[str]:
    """Return the listener ARNs of the target group pairs' production or test ``route``."""
    return frozenset(
        arn for pair in pairs for arn in (pair.get(route) or {}).get("listenerArns") or ()
    )


def _list_rules(expected: Expected, listeners: Sequence[Listener]) -> tuple[str, ...]:
    """Return the ARNs of the service's rules on its production and test listeners."""
    return tuple(
        listener.route.arn
        for listener in our_listeners(expected, listeners)
        if listener and not listener.route.is_default
    )


@check("traffic")
def check_listener_rules(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Warn that a service behind a listener rule depends on undocumented behaviour."""
    if _list_rules(expected, facts[read_listeners].value or ()):
        checks.warn(
            "listener rules",
            "users report that CodeDeploy updates listener rules, but AWS doesn't document it",
            "try a deployment in staging first. If a rule stays on the old tasks, the deployment "
            "rolls back before any vote moves",
        )


@check("deployment")
def check_codedeploy(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the application and the group exist, and deploy this service."""
    if _NOT_SUBSCRIBED in facts[read_application].unknown:
        _report_missing_subscription(checks, pending)
        return
    application_name, group_name = expected.names.application, expected.names.deployment_group
    adopted = expected.adopt.deployment_group
    conflicting = facts[read_conflicting_group].value
    # Until our stack exists, even a group with the expected names belongs to someone else.
    if conflicting and (pending.deployment or conflicting != (application_name, group_name)):
        other_application, other_group = conflicting
        checks.fail(
            "deployment group",
            f"deployment group {other_group} in application {other_application} already deploys "
            "this service, and CodeDeploy allows only one group per service",
            f'set adopt.deployment_group = true, names.application = "{other_application}" and '
            f'names.deployment_group = "{other_group}"',
        )
        checks.skip(
            because("the existing deployment group hasn't been adopted"),
            _SERVICE_CHECK,
            _LISTENERS_CHECK,
            _TARGETS_CHECK,
            *_REMAINING_CHECKS,
        )
        return
    fix = "correct [names]" if adopted else checks.advise_if_missing()
    pending_reason = "" if adopted else pending.deployment
    missing = f"CodeDeploy application {application_name} not found"
    platform = checks.require_value(
        facts[read_application],
        "application",
        missing,
        fix,
        pending_reason,
        (APPLICATION, application_name),
    )
    if platform is not None and pending_reason:
        problem = f"{application_name} already exists, so the stack can't create it"
        checks.fail("application", problem, "set names.application to a different name")
    elif platform is not None:
        checks.require(
            platform == "ECS",
            "application",
            f"{application_name} (compute platform {platform})",
            "an application's compute platform can't be changed. Delete the application or "
            f"change names.application, then {REDEPLOY}",
        )
    missing = f"deployment group {group_name} not found in application {application_name}"
    group = checks.require_value(
        facts[read_setup],
        "deployment group",
        missing,
        fix,
        pending_reason,
        (DEPLOYMENT_GROUP, group_name),
    )
    if group is None:
        reason = because("the deployment group is missing or unreadable")
        checks.skip(reason, _SERVICE_CHECK, _LISTENERS_CHECK, _TARGETS_CHECK, *_REMAINING_CHECKS)
        return
    checks.ok("deployment group", group_name)
    _check_group_resources(checks, expected, facts, group)
    if adopted:
        _check_adopted_group(checks, expected, facts, group, pending)
    else:
        _check_auto_rollback(checks, group)
        check_alarms(checks, expected, facts, group)
    check_active(checks, facts)


def _report_missing_subscription(checks: Checklist, pending: PendingStacks) -> None:
    """Report that the account can't use CodeDeploy, and skip the checks that depend on it."""
    # Changing the engine of an existing service would replace it.
    switch = (
        'set deployment.engine = "ecs"'
        if pending.service
        else 'create a new service with deployment.engine = "ecs"'
    )
    checks.fail(
        "application",
        f"this account can't use CodeDeploy ({_NOT_SUBSCRIBED})",
        f"{switch}, which doesn't need CodeDeploy. Otherwise, check that the account is fully "
        "activated and on a paid plan, or contact AWS Support",
    )
    reason = because("CodeDeploy is unavailable")
    checks.skip(
        reason,
        "deployment group",
        _SERVICE_CHECK,
        _LISTENERS_CHECK,
        _TARGETS_CHECK,
        *_REMAINING_CHECKS,
    )


def _check_group_resources(
    checks: Checklist, expected: Expected, facts: Facts, group: DeploymentSetup
) -> None:
    """Check that the deployment group uses the expected service, listeners and target groups."""
    fix = _UPDATE_GROUP_ADVICE if expected.adopt.deployment_group else REDEPLOY
    wanted = f"{expected.names.cluster}/{expected.names.service}"
    checks.require(
        group.services == (wanted,),
        _SERVICE_CHECK,
        join_sorted(group.services) or "none",
        f"expected service {wanted}. Correct [names], or {fix}",
    )
    check_setup_listeners(checks, _LISTENERS_CHECK, expected, facts, group, fix)
    check_setup_targets(checks, _TARGETS_CHECK, facts, group, fix)


def _check_auto_rollback(checks: Checklist, group: DeploymentSetup) -> None:
    """Check that the group rolls back automatically after failures, alarms and stop requests."""
    missing = {*ROLLBACK_EVENTS} - group.rollback
    checks.require(
        not missing,
        "auto rollback",
        f"not enabled for {join_sorted(missing)}"
        if missing
        else "enabled for failures, alarms and stop requests",
        f"{REDEPLOY}. Until then, failed deployments won't roll back",
    )


def _check_adopted_group(
    checks: Checklist,
    expected: Expected,
    facts: Facts,
    group: DeploymentSetup,
    pending: PendingStacks,
) -> None:
    """Check an adopted group's waits and alarms. Each deployment brings its own rollback settings
    and our alarms."""
    checks.ok("auto rollback", "quorumshift enables it for each deployment")
    deployment = expected.configuration.deployment
    needed_minutes = group.waits + get_shift_minutes(deployment.config)
    if group.keeps_blue:
        problem = "the deployment group keeps the old tasks running (KEEP_ALIVE)"
        checks.fail("waits", problem, f"{_UPDATE_GROUP_ADVICE} to terminate the old tasks")
    else:
        checks.require(
            needed_minutes < deployment.deadline_minutes,
            "waits",
            f"the wait times and traffic shifting take {needed_minutes} min, and the "
            f"deployment timeout is {deployment.deadline_minutes} min",
            f"raise deployment.deadline_minutes above {needed_minutes}, or every deployment will "
            "time out and roll back",
        )
    not_created = expected.names.alarms if pending.deployment else ()
    existing = tuple(name for name in group.alarms if name not in not_created)
    if existing:
        check_alarms(checks, expected, facts, replace(group, alarms=existing))
    else:
        checks.skip(pending.deployment, "alarms")
