"""How ECS itself deploys the service: its hooks, rules, target groups and alarms."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.listeners import group_name
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import DeploymentGroup
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.domain.deployment.existing_service import hook_roles, listener_of

_RULES = ("productionListenerRule", "testListenerRule")


def group(clients: Clients, expected: Expected) -> Fact[DeploymentGroup]:
    """What a deployment group says of a service that CodeDeploy deploys."""

    def ask() -> DeploymentGroup | None:
        names = expected.names
        found = active_service.find(clients("ecs"), names.cluster, names.service)
        return _group(found, f"{names.cluster}/{names.service}") if found else None

    return look_up(ask, "ClusterNotFoundException", "ServiceNotFoundException")


def _group(service: Mapping[str, Any], name: str) -> DeploymentGroup:
    has = service.get("deploymentConfiguration") or {}
    alarms = has.get("alarms") or {}
    balancers = [one for one in service.get("loadBalancers") or () if one.get("targetGroupArn")]
    advanced = [one.get("advancedConfiguration") or {} for one in balancers]
    production, test = (
        frozenset(str(one[key]) for one in advanced if one.get(key)) for key in _RULES
    )
    groups = [
        *(str(one["targetGroupArn"]) for one in balancers),
        *(str(one["alternateTargetGroupArn"]) for one in advanced if one),
    ]
    return DeploymentGroup(
        platform="ECS",
        role=next((str(one.get("roleArn") or "") for one in advanced), ""),
        services=(name,),
        targets=frozenset(map(group_name, groups)),
        production=frozenset(map(listener_of, production)),
        test=frozenset(map(listener_of, test)),
        rollback=frozenset(),
        alarms=tuple(alarms.get("alarmNames") or ()),
        alarms_off=alarms.get("enable") is False,
        rules=production | test,
        hooks=frozenset(_hooks(has)),
        hook_roles=hook_roles(has),
        target_arns=frozenset(groups),
    )


def _hooks(configuration: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for hook in configuration.get("lifecycleHooks") or ():
        function = str(hook.get("hookTargetArn") or "").rpartition(":")[2]
        yield from ((str(stage), function) for stage in hook.get("lifecycleStages") or ())
