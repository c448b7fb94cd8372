"""Reads how CodeDeploy deploys a running service, for ``init --from-service``."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.adapters.aws.load_balancer import describe_target_groups
from quorumshift.adopt.reading import Json, ServiceReader
from quorumshift.adopt.running_service import RunningService, Safeguards
from quorumshift.domain.deployment.strategy import get_shift_minutes
from quorumshift.engines.codedeploy.groups import (
    TrafficShifts,
    find_deployment_group,
    get_blue_green_options,
    parse_alarm_configuration,
    read_appspec_hooks,
)


def read_deployments(reader: ServiceReader, seen: RunningService) -> RunningService:
    """Add the deployment group, its listeners and its safeguards to ``seen``."""
    codedeploy = reader.ask("codedeploy")
    group = reader.attempt(
        "the CodeDeploy deployment group",
        lambda: find_deployment_group(codedeploy, seen.cluster, seen.service),
        {},
    )
    if not group:
        return reader.with_listeners(replace(seen, without_group=group is None), "", "", set())
    (pair, *_) = (group.get("loadBalancerInfo") or {}).get("targetGroupPairInfoList") or [{}]
    production, test = (
        next(iter((pair.get(key) or {}).get("listenerArns") or ()), "")
        for key in ("prodTrafficRoute", "testTrafficRoute")
    )
    seen = replace(
        seen,
        application=str(group["applicationName"]),
        deployment_group=str(group["deploymentGroupName"]),
        groups=reader.attempt(
            "the other target group", lambda: _both(reader, seen, pair), seen.groups
        ),
        safeguards=_safeguards(reader, group),
    )
    return reader.with_listeners(seen, production, test, set())


def _both(reader: ServiceReader, seen: RunningService, pair: Json) -> tuple[str, ...]:
    names = [str(one["name"]) for one in pair["targetGroups"]]
    found = describe_target_groups(reader.ask("elbv2"), Names=names)
    return tuple(dict.fromkeys((*seen.groups, *(one.arn for one in found))))


def _safeguards(reader: ServiceReader, group: Json) -> Safeguards:
    codedeploy, config = reader.ask("codedeploy"), str(group.get("deploymentConfigName") or "")
    minutes = get_shift_minutes(config)
    if config and not config.startswith("CodeDeployDefault."):
        steps = TrafficShifts(codedeploy, "", "").steps
        minutes = reader.attempt(
            f"the traffic shifting steps of {config}", lambda: steps(config)[-1].minute, 0
        )
    hooks = reader.attempt("the AppSpec hooks", lambda: read_appspec_hooks(codedeploy, group), ())
    if hooks is None:
        reader.unseen.append(
            "[[checks]]: the existing AppSpec is stored in S3 and was not read. quorumshift "
            "generates its own AppSpec, so convert each of your hooks to a [[checks]] entry (see "
            "docs/guides/checks.md)"
        )
    alarms, (ready, ends) = parse_alarm_configuration(group), get_blue_green_options(group)
    manual = ready.get("actionOnTimeout") == "STOP_DEPLOYMENT"
    return Safeguards(
        config=config,
        traffic_minutes=minutes,
        wait_minutes=ends.get("terminationWaitTimeInMinutes"),
        manual_minutes=max(1, ready.get("waitTimeInMinutes") or 0) if manual else 0,
        keeps_blue=ends.get("action") == "KEEP_ALIVE",
        alarms=() if alarms.off else alarms.names,
        alarms_off=alarms.names if alarms.off else (),
        appspec_hooks=hooks or (),
    )
