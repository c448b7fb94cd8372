"""Reads a running service, or one for each node, part by part. A part that cannot be read is
reported, and the rest is used."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeVar

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift import registry
from quorumshift.adapters.aws.client import (
    aws_error_code,
    describe_organization_denial,
    paginate,
)
from quorumshift.adapters.aws.ecs.instances import EcsInstances
from quorumshift.adapters.aws.ecs.reader import describe_definition, describe_services, find_service
from quorumshift.adapters.aws.installed_services import InstalledService, read_installed_service
from quorumshift.adapters.aws.load_balancer import (
    Balancer,
    Listener,
    ListenerRule,
    TargetGroup,
    describe_balancers,
    describe_listeners,
    describe_rules,
    describe_target_groups,
    group_name,
    select_rules,
)
from quorumshift.adopt.running_service import (
    RunningService,
    Safeguards,
    short_name,
)
from quorumshift.doctor.inventory import list_stack_names
from quorumshift.domain.deployment.existing_service import hook_roles, listener_of
from quorumshift.domain.deployment.strategy import get_shift_minutes, identify_strategy
from quorumshift.domain.ecs.services import ServiceDescription, Target
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.ecs.volumes import keeps_data
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import EcrRegistry

T = TypeVar("T")
Json = Mapping[str, Any]
Ask = Callable[[str], Any]
"""AWS service → its client."""

_KINDS = {"app": "application", "net": "network", "gwy": "gateway"}
"""A part of a load balancer's ARN → the load balancer's type."""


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
        targets = service.serving_targets
        seen = _service(service, self._cluster, name)
        if seen.rolls:
            return self._in_place(seen, service, targets[0] if targets else Target())
        if service.is_express or not targets:
            return seen
        target = targets[0]
        if not target.group:
            return replace(seen, balancer_kind="classic")
        seen = self._with_definition(seen, service.serving.definition, target)
        seen = self._with_balancer(seen, target.group)
        if engine := registry.engine_of_controller(seen.controller):
            return registry.engine_package(engine, "adopt").read_deployments(self, seen)
        return self._of_ecs(seen, service, target.advanced)

    def _in_place(
        self, seen: RunningService, service: ServiceDescription, target: Target
    ) -> RunningService:
        """A load balancer of any kind stays as it is. It tells the VPC, and a health check."""
        group = TargetGroup()

        def vpc() -> str:
            nonlocal group
            if target.group:
                group = describe_target_groups(self.ask("elbv2"), TargetGroupArns=[target.group])[0]
                return group.vpc
            found = self.ask("ec2").describe_subnets(SubnetIds=[seen.subnets[0]])
            return str(found["Subnets"][0]["VpcId"])

        has = _safeguards(service.configuration)
        seen = self._with_definition(seen, service.definition, target)
        if seen.definition.network_mode in ("host", "bridge"):
            seen = self._with_instances(seen)
        return replace(
            seen,
            vpc=self.attempt("adopt.vpc: the tasks' VPC", vpc, "")
            if seen.subnets or service.serving_targets
            else "",
            safeguards=Safeguards(alarms=has.alarms, alarms_off=has.alarms_off),
            target_check=_target_check(group),
        )

    def alike(self, seen: RunningService) -> list[str]:
        """Name the rolling services of the cluster that run one task with the same image."""
        ecs, found = self.ask("ecs"), []
        arns = [*paginate(ecs.list_services, "serviceArns", cluster=self._cluster, maxResults=100)]
        for one in describe_services(ecs, self._cluster, arns):
            if one.is_active and one.desired == 1 and _rolls(one):
                containers = describe_definition(ecs, one.definition).containers
                if seen.app and any(seen.app.image == each.image for each in containers):
                    found.append(one.name)
        return sorted(found)

    def _described(self, name: str) -> ServiceDescription:
        try:
            found = find_service(self.ask("ecs"), self._cluster, name, tags=True)
        except ClientError as error:
            if aws_error_code(error) != "ClusterNotFoundException":
                raise
            raise InvalidRequest(
                f"ECS cluster {self._cluster} was not found. Check the name, account and region"
            ) from error
        if found is None:
            raise InvalidRequest(
                f"service {name} was not found in ECS cluster {self._cluster}. Check the name, "
                "account and region"
            )
        return found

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

    def _with_definition(self, seen: RunningService, arn: str, target: Target) -> RunningService:
        found = self.attempt(
            "the task definition", lambda: describe_definition(self.ask("ecs"), arn), Definition()
        )
        empty_disks = bool(found.described) and not keeps_data(found.described)
        return replace(seen, definition=found, target=target, empty_disks=empty_disks)

    def _with_balancer(self, seen: RunningService, serving: str) -> RunningService:
        elbv2 = self.ask("elbv2")
        group = self.attempt(
            "the target group",
            lambda: describe_target_groups(elbv2, TargetGroupArns=[serving])[0],
            TargetGroup(),
        )
        arn = group.balancer
        if group.arn and not arn:
            self.unseen.append(
                "adopt.load_balancer: no listener forwards to the service's target group"
            )

        def read() -> Balancer:
            return describe_balancers(elbv2, LoadBalancerArns=[arn])[0]

        balancer = self.attempt("the load balancer", read, Balancer(arn)) if arn else Balancer()
        return replace(
            seen,
            vpc=group.vpc,
            target_group=group,
            groups=(serving,),
            balancer=balancer,
            balancer_kind=_KINDS.get(arn.partition(":loadbalancer/")[2].partition("/")[0], ""),
        )

    def _of_ecs(
        self, seen: RunningService, service: ServiceDescription, advanced: Json
    ) -> RunningService:
        rules = [advanced.get(key) or "" for key in ("productionListenerRule", "testListenerRule")]
        other = advanced.get("alternateTargetGroupArn")
        seen = replace(
            seen,
            groups=(*seen.groups, str(other)) if other else seen.groups,
            safeguards=_safeguards(service.configuration),
        )
        production, test = (listener_of(one) if ":listener-rule/" in one else one for one in rules)
        return self.with_listeners(seen, production, test, {one for one in rules if one})

    def with_listeners(
        self, seen: RunningService, production: str, test: str, rules: set[str]
    ) -> RunningService:
        """Add the listeners. ``production``, ``test``: those that deployments change, or empty.
        ``rules``: the rules that ECS changes; CodeDeploy changes the default actions."""
        if not seen.balancer.arn or seen.balancer_kind != "application":
            return seen
        listeners = self.attempt(
            "the load balancer's listeners", lambda: self._listeners(seen.balancer.arn), {}
        )
        listeners = {arn: self._with_rules(one) for arn, one in listeners.items()}
        names = [group_name(arn) for arn in seen.groups]
        chosen = {
            arn: next((rule for rule in own if rule.is_default), own[0])
            for arn, listener in listeners.items()
            if (own := select_rules(listener.rules, names))
        }
        forwarded = {arn: chosen.get(arn, one.route).weights for arn, one in listeners.items()}
        if not production:
            leading = (arn for arn in listeners if seen.groups[0] in forwarded[arn])
            production = max(leading, key=lambda arn: listeners[arn].protocol, default="")
        if seen.without_group and production in listeners:
            groups = tuple(dict.fromkeys((*seen.groups, *forwarded[production])))
            seen = replace(seen, groups=groups if len(groups) == 2 else seen.groups)

        def moved(listener: str, rule: ListenerRule) -> bool:
            if rules:
                return rule.arn in rules
            if listener not in (production, test):
                return False
            return rule == chosen[listener] if listener in chosen else rule.is_default

        def described(arn: str) -> Listener | None:
            if arn not in listeners:
                return None
            route = next((one for one in listeners[arn].rules if moved(arn, one)), ListenerRule())
            return replace(listeners[arn], route=route)

        behind = tuple(
            _name_route(one, rule)
            for one in listeners.values()
            for rule in one.reachable_rules
            if not moved(one.arn, rule) and rule.used_groups.intersection(seen.groups)
        )
        return replace(
            seen, production=described(production), test=described(test), left_behind=behind
        )

    def _listeners(self, balancer: str) -> dict[str, Listener]:
        found = describe_listeners(self.ask("elbv2"), LoadBalancerArn=balancer)
        return {one.arn: one for one in found}

    def _with_rules(self, listener: Listener) -> Listener:
        rules = self.attempt(
            f"the listener rules for port {listener.port}",
            lambda: describe_rules(self.ask("elbv2"), ListenerArn=listener.arn),
            (),
        )
        return replace(listener, rules=rules)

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


def _service(service: ServiceDescription, cluster: str, name: str) -> RunningService:
    region, account = service.arn.split(":")[3:5]
    return RunningService(
        cluster=cluster,
        service=name,
        controller=service.controller,
        desired=service.desired,
        registry=EcrRegistry(account, region),
        ecs=service,
        rolls=_rolls(service),
        subnets=service.serving.placement.subnets,
        security_groups=service.serving.placement.groups,
    )


def _rolls(service: ServiceDescription) -> bool:
    """A service with a second target group is prepared for blue/green, whatever its strategy."""
    return (
        service.is_rolling
        and not service.is_express
        and not any(one.advanced for one in service.targets)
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


def _target_check(group: TargetGroup) -> tuple[int, str] | None:
    is_usable = group.health_protocol == "HTTP" and group.health_codes.startswith("200")
    return (group.health_port, group.health_path) if is_usable else None


def _name_route(listener: Listener, rule: ListenerRule) -> str:
    where = f"the listener on port {listener.port}"
    return where if rule.is_default else f"rule {rule.priority} of {where}"
