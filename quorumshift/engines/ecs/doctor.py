"""Checks the lifecycle hooks, listener rules and alarms that a service under the ECS controller
names.

An *adopted* service is the team's own, and only gets our hooks and alarms with our first
deployment. ``pending.deployment`` is the reason to skip a check while our deployment stack doesn't
exist yet.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.ecs.reader import find_service
from quorumshift.adapters.aws.load_balancer import group_name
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
from quorumshift.doctor.queries import Aws, Facts
from quorumshift.doctor.roles import Permission
from quorumshift.doctor.service import SERVICE_NOT_FOUND_CODES, read_service
from quorumshift.doctor.traffic import (
    check_setup_listeners,
    check_setup_targets,
    our_listeners,
    read_listeners,
    read_targets,
)
from quorumshift.domain.deployment.existing_service import (
    OF_CODEDEPLOY,
    ROLLS,
    hook_roles,
    listener_of,
)
from quorumshift.domain.deployment.strategy import list_hook_stages
from quorumshift.domain.ecs.services import ServiceDescription
from quorumshift.engines.blue_green.doctor import BlueGreenNeeds

_RULE_KEYS = ("productionListenerRule", "testListenerRule")
_READ_ACTIONS = (
    "DescribeListeners",
    "DescribeRules",
    "DescribeTargetGroups",
    "DescribeTargetHealth",
)
_REMAINING_CHECKS = ("rules", "target groups of the service", "alarms", "under way")


class EcsNeeds(BlueGreenNeeds):
    not_found = SERVICE_NOT_FOUND_CODES

    def read_setup(self, aws: Aws) -> DeploymentSetup | None:
        """Read the service's deployment settings, or return ``None`` if the service doesn't
        exist."""
        names = aws.expected.names
        service = find_service(aws("ecs"), names.cluster, names.service)
        return _parse_setup(service, f"{names.cluster}/{names.service}") if service else None

    def role_permissions(self, aws: Aws, setup: DeploymentSetup) -> tuple[Permission, ...]:
        """Return the permissions of AmazonECSInfrastructureRolePolicyForLoadBalancers."""
        needed = {
            **dict.fromkeys(_READ_ACTIONS, frozenset({"*"})),
            "RegisterTargets": setup.target_arns,
            "DeregisterTargets": setup.target_arns,
            "ModifyRule": setup.rules,
            "ModifyListener": setup.production | setup.test,
        }
        return tuple(
            Permission(f"elasticloadbalancing:{name}", tuple(sorted(resources)))
            for name, resources in needed.items()
        )

    def shifts_by_rule(self, expected: Expected) -> bool:
        """Return whether traffic is shifted in a listener rule. A service migrated from CodeDeploy
        uses the default action."""
        return not expected.configuration.deployment.moved_from_codedeploy

    def takes_over(self, expected: Expected, controller: str) -> bool:
        """Return whether the next deployment will migrate the service from CodeDeploy to ECS's
        controller."""
        return (
            expected.configuration.deployment.moved_from_codedeploy and controller == OF_CODEDEPLOY
        )

    def controller_fix(self, expected: Expected, controller: str) -> str:
        """Return the advice for a service whose deployment controller isn't ECS."""
        if controller != OF_CODEDEPLOY:
            return SECOND_SERVICE
        return (
            "set deployment.moved_from_codedeploy = true before you deploy any stack. Otherwise, "
            "the service will be deleted along with all its voters (docs/blue-green/engines.md)"
        )


NEEDS = EcsNeeds()


def _parse_setup(service: ServiceDescription, name: str) -> DeploymentSetup:
    """Convert a service to the deployment settings that ``doctor`` checks."""
    configuration = service.configuration
    alarms = configuration.get("alarms") or {}
    advanced = [target.advanced for target in service.targets if target.group]
    production, test = (
        frozenset(str(entry[key]) for entry in advanced if entry.get(key)) for key in _RULE_KEYS
    )
    return DeploymentSetup(
        platform="ECS",
        role=next((str(entry.get("roleArn") or "") for entry in advanced), ""),
        services=(name,),
        targets=frozenset(map(group_name, service.target_groups)),
        production=frozenset(map(listener_of, production)),
        test=frozenset(map(listener_of, test)),
        rollback=frozenset(),
        alarms=tuple(alarms.get("alarmNames") or ()),
        alarms_off=alarms.get("enable") is False,
        rules=production | test,
        hooks=frozenset(_parse_hooks(configuration)),
        hook_roles=hook_roles(configuration),
        target_arns=frozenset(service.target_groups),
    )


def _parse_hooks(configuration: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a (lifecycle stage, function name) pair for every stage of every configured hook."""
    for hook in configuration.get("lifecycleHooks") or ():
        function = str(hook.get("hookTargetArn") or "").rpartition(":")[2]
        yield from ((str(stage), function) for stage in hook.get("lifecycleStages") or ())


def required_hooks(expected: Expected) -> frozenset[tuple[str, str]]:
    """List each lifecycle stage at which ECS must invoke a hook, with the hook's function."""
    return frozenset(
        (stage, expected.names.function(entry.hook))
        for entry in list_hook_stages()
        for stage in entry.stages
    )


@check("deployment")
def check_ecs(checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks) -> None:
    """Check that the service names our hooks, both rules, both target groups and the alarms."""
    name = "lifecycle hooks"
    missing = f"ECS service {expected.names.service} is missing or inactive"
    fix = f"correct [names]. {expected.advise_if_deleted()}"
    setup = checks.require_value(facts[read_setup], name, missing, fix, pending.deployment)
    if setup is None:
        checks.skip(because("the ECS service is missing or unreadable"), *_REMAINING_CHECKS)
        return
    if (service := facts[read_service].value) and NEEDS.takes_over(expected, service.controller):
        reason = because(
            "these settings will be added by the deployment that switches the service to the ECS "
            "controller"
        )
        checks.skip(reason, name, *_REMAINING_CHECKS[:-1])  # ``check_active`` does the last one
        _check_target_groups_attached(checks, expected, facts)
        check_active(checks, facts)
        return
    adopted = expected.configuration.adopted_from_ecs
    if adopted and not setup.production:
        checks.fail(name, "the service has no listener rule or alternate target group", fix=ROLLS)
        checks.skip(because("ECS can't shift the service's traffic"), *_REMAINING_CHECKS)
        return
    _check_hooks(checks, name, expected, setup, pending)
    never_deployed = adopted and not required_hooks(expected) & setup.hooks
    if never_deployed and not setup.test:  # the first deployment names the rule
        setup = replace(setup, test=frozenset({expected.adopt.test_listener}))
    check_setup_listeners(
        checks, "rules", expected, facts, setup, "correct [adopt]" if adopted else REDEPLOY
    )
    fix = "check [names]" if adopted else REDEPLOY
    check_setup_targets(checks, "target groups of the service", facts, setup, fix)
    dropped_alarms = {*setup.alarms} - {*expected.configuration.alarms.own, *expected.names.alarms}
    if never_deployed and dropped_alarms and not setup.alarms_off:
        problem = (
            f"{join_sorted(dropped_alarms)} would be removed from the service's deployment alarms"
        )
        checks.fail(
            "alarms",
            problem,
            "add these alarms to alarms.own, or the first deployment will be rejected",
        )
    elif never_deployed:
        checks.skip(because("the first deployment adds the alarms"), "alarms")
    else:
        check_alarms(checks, expected, facts, setup)
    check_active(checks, facts)


def _check_target_groups_attached(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that each target group is attached to the production or test listener. ECS requires
    that, though CodeDeploy doesn't."""
    name = "target groups of the listeners"
    listeners, targets = facts[read_listeners].value, facts[read_targets].value
    if listeners is None or targets is None:
        checks.skip(because("the listeners or target groups are missing or unreadable"), name)
        return
    service_listeners = our_listeners(expected, listeners)
    attached = {
        group for resource in service_listeners if resource for group in resource.route.weights
    }
    unattached = [resource.name for resource in targets if resource.arn not in attached]
    checks.require(
        not unattached,
        name,
        f"{join_sorted(unattached)} isn't attached to either listener"
        if unattached
        else "both target groups are attached to a listener",
        "add the target group to both listeners' default actions with weight 0 (`aws elbv2 "
        "modify-listener`). ECS can only deploy to target groups that are attached to a listener",
    )


def _check_hooks(
    checks: Checklist, name: str, expected: Expected, setup: DeploymentSetup, pending: PendingStacks
) -> None:
    """Check that the service has all our lifecycle hooks, and that ``adopt.hook_roles`` lists the
    roles of its other hooks."""
    deployments_add_hooks = expected.configuration.layout.brings_hooks
    required = required_hooks(expected)
    missing_stages = {stage for stage, _ in required - setup.hooks}
    if pending.deployment:
        checks.skip(pending.deployment, name)
    else:
        checks.require(
            not missing_stages,
            name,
            f"quorumshift's hooks are missing for {join_sorted(missing_stages)}"
            if missing_stages
            else f"{len(required)} stages",
            f"{'run `quorumshift deploy` to add them' if deployments_add_hooks else REDEPLOY}. "
            "Until then, the quorum is unprotected during those stages",
        )
    roles = {role for function, role in setup.hook_roles if function not in expected.hooks}
    if deployments_add_hooks and roles:
        unknown = roles - set(expected.adopt.hook_roles)
        checks.require(
            not unknown,
            "roles of its own hooks",
            join_sorted(unknown or roles),
            f"add these roles to adopt.hook_roles and {REDEPLOY}. Deployments keep your existing "
            "hooks, so they need permission to pass the hooks' roles",
        )
