"""Reads a running service, or one for each node, part by part. A part that cannot be read is
reported, and the rest is used."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeVar

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift import registry
from quorumshift.adapters.aws.client import (
    aws_error_code,
    chunks,
    describe_organization_denial,
    paginate,
)
from quorumshift.adapters.aws.ecs.architecture import read_architecture
from quorumshift.adapters.aws.ecs.instances import EcsInstances, host_ports
from quorumshift.adapters.aws.ecs.service import capacity_of, on_demand_base
from quorumshift.adapters.aws.installed_services import InstalledService, read_installed_service
from quorumshift.adapters.aws.listeners import (
    catches_all,
    group_name,
    parse_weights,
    select_rules,
    used_groups,
)
from quorumshift.adopt.recognition import parse_container
from quorumshift.adopt.running_service import (
    RunningListener,
    RunningService,
    Safeguards,
    short_name,
)
from quorumshift.doctor.inventory import list_stack_names
from quorumshift.domain.deployment.existing_service import hook_roles, listener_of
from quorumshift.domain.deployment.strategy import get_shift_minutes, identify_strategy
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import EcrRegistry
from quorumshift.guard.service_requirements import keeps_data

T = TypeVar("T")
Json = Mapping[str, Any]
Ask = Callable[[str], Any]
"""AWS service → its client."""

_KINDS = {"app": "application", "net": "network", "gwy": "gateway"}
"""A part of a load balancer's ARN → the load balancer's type."""
_AT_ONCE = 10
"""The most services that one call of DescribeServices takes."""


def read_running_service(ask: Ask, cluster: str, services: Sequence[str]) -> RunningService:
    """Read the first service, with the others as its siblings. A single one with one task gets the
    siblings that its cluster has. Raises ``InvalidRequest`` if a service does not exist."""
    reader = ServiceReader(ask, cluster)
    seen, *siblings = map(reader.read, services)
    if seen.rolls and seen.desired == 1:
        alike = reader.attempt(
            "the other services in the ECS cluster", lambda: reader.alike(seen), []
        )
        noticed = tuple(name for name in alike if name not in services)
        if not siblings:
            seen, *siblings = map(reader.read, sorted((seen.service, *noticed)))
        seen = replace(seen, noticed=noticed)
    seen = replace(seen, siblings=tuple(siblings))
    seen = reader.attempt(
        "the existing CloudFormation stacks", lambda: reader.with_namesakes(seen), seen
    )
    return replace(seen, unseen=tuple(dict.fromkeys(reader.unseen)))


class ServiceReader:
    """Reads services of one cluster. ``unseen``: what could not be read, one sentence each."""

    def __init__(self, ask: Ask, cluster: str) -> None:
        self.ask, self._cluster = ask, cluster
        self.unseen: list[str] = []

    def read(self, name: str) -> RunningService:
        """Read one service. Raises ``InvalidRequest`` if it does not exist."""
        service = self._described(name)
        sets = service.get("taskSets") or []
        live = next((one for one in sets if one.get("status") == "PRIMARY"), service)
        targets = live.get("loadBalancers") or service.get("loadBalancers") or []
        seen = _service(service, live, self._cluster, name, len(targets))
        if seen.rolls:
            return self._in_place(seen, service, targets[0] if targets else {})
        if seen.express or not targets:
            return seen
        target = targets[0]
        if not target.get("targetGroupArn"):
            return replace(seen, balancer_kind="classic")
        seen = self._with_definition(seen, live, target)
        seen = self._with_balancer(seen, str(target["targetGroupArn"]))
        if engine := registry.engine_of_controller(seen.controller):
            return registry.engine_package(engine, "adopt").read_deployments(self, seen)
        return self._of_ecs(seen, service, target.get("advancedConfiguration") or {})

    def _in_place(self, seen: RunningService, service: Json, target: Json) -> RunningService:
        """A load balancer of any kind stays as it is. It tells the VPC, and a health check."""
        group: dict[str, Any] = {}

        def vpc() -> str:
            if arn := target.get("targetGroupArn"):
                groups = self.ask("elbv2").describe_target_groups(TargetGroupArns=[arn])
                group.update(groups["TargetGroups"][0])
                return str(group["VpcId"])
            found = self.ask("ec2").describe_subnets(SubnetIds=[seen.subnets[0]])
            return str(found["Subnets"][0]["VpcId"])

        has = _safeguards(service.get("deploymentConfiguration") or {})
        seen = self._with_definition(seen, service, target)
        if seen.network_mode in ("host", "bridge"):
            seen = self._with_instances(seen)
        return replace(
            seen,
            vpc=self.attempt("adopt.vpc: the tasks' VPC", vpc, "")
            if seen.subnets or target
            else "",
            safeguards=Safeguards(alarms=has.alarms, alarms_off=has.alarms_off),
            target_check=_target_check(group),
        )

    def alike(self, seen: RunningService) -> list[str]:
        """Name the rolling services of the cluster that run one task with the same image."""
        ecs, found = self.ask("ecs"), []
        arns = [*paginate(ecs.list_services, "serviceArns", cluster=self._cluster, maxResults=100)]
        for some in chunks(arns, _AT_ONCE):
            for one in ecs.describe_services(cluster=self._cluster, services=some)["services"]:
                if one.get("status") == "ACTIVE" and one.get("desiredCount") == 1 and _rolls(one):
                    revision = ecs.describe_task_definition(taskDefinition=one["taskDefinition"])
                    containers = revision["taskDefinition"]["containerDefinitions"]
                    if seen.app and any(seen.app.image == each.get("image") for each in containers):
                        found.append(str(one["serviceName"]))
        return sorted(found)

    def _described(self, name: str) -> Json:
        try:
            found = self.ask("ecs").describe_services(
                cluster=self._cluster, services=[name], include=["TAGS"]
            )
        except ClientError as error:
            if aws_error_code(error) != "ClusterNotFoundException":
                raise
            raise InvalidRequest(
                f"ECS cluster {self._cluster} was not found. Check the name, account and region"
            ) from error
        if not found["services"] or found["services"][0].get("status", "ACTIVE") != "ACTIVE":
            raise InvalidRequest(
                f"service {name} was not found in ECS cluster {self._cluster}. Check the name, "
                "account and region"
            )
        return dict(found["services"][0])

    def _with_instances(self, seen: RunningService) -> RunningService:
        """Its tasks have the network of their instances."""
        instances = EcsInstances(self.ask("ecs"), self.ask("ec2"), self._cluster)
        found = self.attempt(
            "the container instances", lambda: instances.list_for_service(seen.service), []
        )
        if not found:
            self.unseen.append(
                "[adopt]: fill in the container instances' VPC, subnets and security group"
            )
        return replace(
            seen,
            subnets=tuple(dict.fromkeys(one.subnet for one in found)),
            security_groups=tuple(dict.fromkeys(each for one in found for each in one.groups)),
        )

    def _with_definition(self, seen: RunningService, live: Json, target: Json) -> RunningService:
        def read() -> Json:
            asked = self.ask("ecs").describe_task_definition(taskDefinition=live["taskDefinition"])
            return dict(asked["taskDefinition"])

        found = self.attempt("the task definition", read, {})
        port = int(target.get("containerPort") or 0)
        containers = [
            parse_container(one, port if one["name"] == target.get("containerName") else 0)
            for one in found.get("containerDefinitions") or ()
        ]
        return replace(
            seen,
            family=str(found.get("family") or ""),
            network_mode=str(found.get("networkMode") or "bridge") if found else "",
            host_ports=host_ports(found),
            empty_disks=bool(found) and not keeps_data(found),
            cpu=_number(found.get("cpu")),
            memory=_number(found.get("memory")),
            architecture=read_architecture(found),
            task_role=str(found.get("taskRoleArn") or ""),
            execution_role=str(found.get("executionRoleArn") or ""),
            container=next((one for one in containers if one.port), None),
            others=tuple(one for one in containers if not one.port),
        )

    def _with_balancer(self, seen: RunningService, serving: str) -> RunningService:
        elbv2 = self.ask("elbv2")
        group: Json = self.attempt(
            "the target group",
            lambda: elbv2.describe_target_groups(TargetGroupArns=[serving])["TargetGroups"][0],
            {},
        )
        arn = str(next(iter(group.get("LoadBalancerArns") or []), ""))
        if group and not arn:
            self.unseen.append(
                "adopt.load_balancer: no listener forwards to the service's target group"
            )

        def read() -> Json:
            return dict(elbv2.describe_load_balancers(LoadBalancerArns=[arn])["LoadBalancers"][0])

        balancer = self.attempt("the load balancer", read, {}) if arn else {}
        return replace(
            seen,
            vpc=str(group.get("VpcId") or ""),
            health_path=str(group.get("HealthCheckPath") or ""),
            health_port=_number(group.get("HealthCheckPort")),
            health_codes=str((group.get("Matcher") or {}).get("HttpCode") or ""),
            health_secured=group.get("HealthCheckProtocol") == "HTTPS",
            protocol=str(group.get("ProtocolVersion") or "").upper(),
            ipv6=group.get("IpAddressType") == "ipv6",
            groups=(serving,),
            balancer=arn,
            balancer_kind=_KINDS.get(arn.partition(":loadbalancer/")[2].partition("/")[0], ""),
            balancer_dns=str(balancer.get("DNSName") or ""),
            balancer_groups=tuple(balancer.get("SecurityGroups") or ()),
        )

    def _of_ecs(self, seen: RunningService, service: Json, advanced: Json) -> RunningService:
        rules = [advanced.get(key) or "" for key in ("productionListenerRule", "testListenerRule")]
        other = advanced.get("alternateTargetGroupArn")
        seen = replace(
            seen,
            groups=(*seen.groups, str(other)) if other else seen.groups,
            safeguards=_safeguards(service.get("deploymentConfiguration") or {}),
        )
        production, test = (listener_of(one) if ":listener-rule/" in one else one for one in rules)
        return self.with_listeners(seen, production, test, {one for one in rules if one})

    def with_listeners(
        self, seen: RunningService, production: str, test: str, rules: set[str]
    ) -> RunningService:
        """Add the listeners. ``production``, ``test``: those that deployments change, or empty.
        ``rules``: the rules that ECS changes; CodeDeploy changes the default actions."""
        if not seen.balancer or seen.balancer_kind != "application":
            return seen
        listeners = self.attempt(
            "the load balancer's listeners", lambda: self._listeners(seen.balancer), {}
        )
        routes = {
            arn: self.attempt(
                f"the listener rules for port {one['Port']}", lambda a=arn: self._rules(a), []
            )
            for arn, one in listeners.items()
        }
        names = [group_name(arn) for arn in seen.groups]
        chosen = {
            arn: next((rule for rule in own if rule.get("IsDefault")), own[0])
            for arn in routes
            if (own := select_rules(routes[arn], names))
        }
        forwarded = {
            arn: parse_weights(chosen[arn]["Actions"]) if arn in chosen else _named(listener)
            for arn, listener in listeners.items()
        }
        if not production:
            leading = (arn for arn in listeners if seen.groups[0] in forwarded[arn])
            production = max(leading, key=lambda arn: listeners[arn]["Protocol"], default="")
        if seen.without_group and production in listeners:
            groups = tuple(dict.fromkeys((*seen.groups, *forwarded[production])))
            seen = replace(seen, groups=groups if len(groups) == 2 else seen.groups)

        def moved(listener: str, rule: Json) -> bool:
            if rules:
                return rule["RuleArn"] in rules
            if listener not in (production, test):
                return False
            return rule == chosen[listener] if listener in chosen else bool(rule.get("IsDefault"))

        def described(arn: str) -> RunningListener | None:
            if arn not in listeners:
                return None
            rule = next((one for one in routes[arn] if moved(arn, one)), {})
            return _listener(listeners[arn], rule)

        ours = {arn: one for arn in (production, test) if (one := described(arn))}
        behind = [
            route
            for arn, listener in listeners.items()
            for route in _left_behind(listener, routes[arn], {*seen.groups}, moved)
        ]
        return replace(
            seen, production=ours.get(production), test=ours.get(test), left_behind=tuple(behind)
        )

    def _listeners(self, balancer: str) -> dict[str, Json]:
        asked = self.ask("elbv2").describe_listeners
        found = paginate(asked, "Listeners", "NextMarker", "Marker", LoadBalancerArn=balancer)
        return {str(one["ListenerArn"]): one for one in found}

    def _rules(self, listener: str) -> list[Json]:
        asked = self.ask("elbv2").describe_rules
        return list(paginate(asked, "Rules", "NextMarker", "Marker", ListenerArn=listener))

    def with_namesakes(self, seen: RunningService) -> RunningService:
        """``cdk deploy`` would replace the resources of a stack that is named like one of ours."""
        name = short_name(seen.stem)
        for stack in sorted(list_stack_names(name)):  # the deployment stack first
            try:
                (found,) = self.ask("cloudformation").describe_stacks(StackName=stack)["Stacks"]
            except ClientError as error:
                if aws_error_code(error) != "ValidationError":  # which means that there is none
                    raise
                continue
            if not str(found.get("Description")).startswith(f"Service {name}: "):
                return replace(seen, namesake=f"the stack {stack}")
            guard = self._guard(name)
            services = [one.service for one in seen.services]
            if guard and seen.rolls and not guard.covers(seen.cluster, services):
                return replace(seen, neighbour=guard.place)
            if guard:
                seen = replace(seen, by_guard=guard.by_guard, by_region=guard.by_region)
            seen = replace(seen, our_stack=seen.our_stack or stack)
        if seen.without_group and not seen.our_stack:
            listing = self.ask("codedeploy").list_applications
            if name in paginate(listing, "applications"):
                return replace(seen, namesake=f"the CodeDeploy application {name}")
        return seen

    def _guard(self, name: str) -> InstalledService | None:
        ask = self.ask("cloudformation")
        return self.attempt(f"the guard {name}", lambda: read_installed_service(ask, name), None)

    def attempt(self, what: str, do: Callable[[], T], otherwise: T) -> T:
        """Return the result of ``do``. If it fails, record that ``what`` could not be read."""
        try:
            return do()
        except (ClientError, BotoCoreError, InvalidRequest, KeyError, IndexError) as error:
            why = "AWS returned no result"
            if denial := describe_organization_denial(error):
                why = denial
            elif isinstance(error, ClientError):
                why = f"{error.operation_name}: {aws_error_code(error)}"
            elif isinstance(error, BotoCoreError):
                why = type(error).__name__
            self.unseen.append(f"{what} could not be read ({why})")
            return otherwise


def _service(service: Json, live: Json, cluster: str, name: str, targets: int) -> RunningService:
    """Parse the result of DescribeServices. ``live``: the serving task set, or the service."""
    network = (live.get("networkConfiguration") or {}).get("awsvpcConfiguration") or {}
    region, account = str(service["serviceArn"]).split(":")[3:5]
    parts = service.get("taskSets") or service.get("deployments") or ()
    return RunningService(
        cluster=cluster,
        service=name,
        controller=str((service.get("deploymentController") or {}).get("type") or "ECS"),
        desired=int(service.get("desiredCount") or 0),
        registry=EcrRegistry(account, region),
        express=service.get("resourceManagementType") == "ECS",
        daemon=service.get("schedulingStrategy") == "DAEMON",
        rolls=_rolls(service),
        deploying=any(one.get("status") == "ACTIVE" for one in parts) and len(parts) > 1,
        launch_type=str(live.get("launchType") or ""),
        capacity={one.provider: one.weight for one in capacity_of(live) if one.weight},
        on_demand_base=on_demand_base(capacity_of(live)),
        grace_seconds=int(service.get("healthCheckGracePeriodSeconds") or 0),
        subnets=tuple(network.get("subnets") or ()),
        public_ip=network.get("assignPublicIp") == "ENABLED",
        security_groups=tuple(network.get("securityGroups") or ()),
        targets=targets,
        described=service,
    )


def _rolls(service: Json) -> bool:
    """A service with a second target group is prepared for blue/green, whatever its strategy."""
    targets = service.get("loadBalancers") or ()
    return (
        (service.get("deploymentController") or {}).get("type", "ECS") == "ECS"
        and (service.get("deploymentConfiguration") or {}).get("strategy", "ROLLING") == "ROLLING"
        and service.get("resourceManagementType") != "ECS"
        and not any(one.get("advancedConfiguration") for one in targets)
    )


def _safeguards(has: Json) -> Safeguards:
    config, rounded = identify_strategy(has)
    alarms = has.get("alarms") or {}
    names = tuple(alarms.get("alarmNames") or ())
    pauses = (one for one in has.get("lifecycleHooks") or () if one.get("targetType") == "PAUSE")
    return Safeguards(
        config=config,
        traffic_minutes=get_shift_minutes(config),
        rounded=rounded,
        wait_minutes=has.get("bakeTimeInMinutes") if config else None,
        alarms=names if alarms.get("enable") else (),
        alarms_off=() if alarms.get("enable") else names,
        hook_roles=hook_roles(has),
        pauses=tuple(stage for one in pauses for stage in one.get("lifecycleStages") or ()),
    )


def _target_check(group: Json) -> tuple[int, str] | None:
    codes = str((group.get("Matcher") or {}).get("HttpCode") or "")
    is_usable = group.get("HealthCheckProtocol") == "HTTP" and codes.startswith("200")
    path = str(group.get("HealthCheckPath") or "")
    return (_number(group.get("HealthCheckPort")), path) if is_usable else None


def _named(listener: Json) -> Mapping[str, int]:
    return parse_weights(listener.get("DefaultActions") or ())


def _listener(found: Json, rule: Json) -> RunningListener:
    """Parse a listener. ``rule``: the rule that deployments change."""
    actions = rule.get("Actions") or ()
    conditions = () if catches_all(rule) else rule.get("Conditions") or ()
    certificates = found.get("Certificates") or [{}]
    return RunningListener(
        arn=str(found["ListenerArn"]),
        port=int(found["Port"]),
        secured=found.get("Protocol") == "HTTPS",
        certificate=str(certificates[0].get("CertificateArn") or ""),
        authenticates=(found.get("MutualAuthentication") or {}).get("Mode") == "verify"
        or any(str(one["Type"]).startswith(("authenticate", "jwt")) for one in actions),
        conditions=tuple(str(one["Field"]) for one in conditions),
    )


def _left_behind(
    listener: Json, rules: list[Json], groups: set[str], moved: Callable[[str, Json], bool]
) -> Iterator[str]:
    """The rules of one listener that send requests to ``groups``, and that no deployment moves."""
    arn, where = listener["ListenerArn"], f"the listener on port {listener['Port']}"
    hidden = any(map(catches_all, rules))
    for rule in rules:
        if moved(arn, rule) or not groups & used_groups(rule):
            continue
        if not rule.get("IsDefault"):
            yield f"rule {rule['Priority']} of {where}"
        elif not hidden:
            yield where


def _number(text: object) -> int:
    """Parse a number; 0 for anything else, such as ``traffic-port``."""
    return int(str(text)) if str(text).isdecimal() else 0
