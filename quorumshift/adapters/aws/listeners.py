"""Where the two listeners send requests: the test listener to green, the production listener to the
tasks that serve.

ECS names the rule that it changes. CodeDeploy names only the listener, so on a team's listener we
find the service's rules by their target groups (``rule_groups``, which is otherwise empty).
"""

import urllib.parse
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.domain.deployment.serving import ForwardedGroup, Routing, merge_groups
from quorumshift.domain.errors import MissingResource


class _Listeners:
    """The reads of listeners and target groups that the routes share."""

    _elbv2: Any

    def _describe(self, arn: str) -> tuple[str, list[dict[str, Any]]]:
        """Return the ARN through which the actions can be modified, and the actions. Raises
        ``MissingResource``."""
        if ":listener-rule/" in arn:
            rules = self._elbv2.describe_rules(RuleArns=[arn])["Rules"]
            actions = [rule["Actions"] for rule in rules]
            if rules and rules[0].get("IsDefault"):  # ModifyRule rejects a default rule
                arn = arn.replace(":listener-rule/", ":listener/").rpartition("/")[0]
        else:
            listeners = self._elbv2.describe_listeners(ListenerArns=[arn])["Listeners"]
            actions = [listener["DefaultActions"] for listener in listeners]
        if not actions:
            raise MissingResource(f"{arn} was not found; run `quorumshift doctor`")
        return arn, list(actions[0])

    def _find_rules(self, listener: str, groups: Collection[str]) -> dict[str, list[Any]]:
        """Return the actions of the service's rules, by the ARN through which they're modified."""
        rules = paginate(
            self._elbv2.describe_rules,
            "Rules",
            token="NextMarker",
            sent_as="Marker",
            ListenerArn=listener,
        )
        return {
            listener if rule.get("IsDefault") else rule["RuleArn"]: rule["Actions"]
            for rule in select_rules(rules, groups)
        }

    def _read_healthy_addresses(self, group: str) -> tuple[str, ...]:
        """Addresses of the healthy targets of a group (ARN)."""
        return self._read_group(group, weight=0).healthy  # the weight doesn't matter here

    def _read_group(self, arn: str, weight: int) -> ForwardedGroup:
        """Read the health of a target group's targets. ``weight``, the group's share of the
        listener's traffic, is only copied into the result."""
        targets = self._elbv2.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]

        def select(*states: str) -> tuple[str, ...]:
            return tuple(
                str(target["Target"]["Id"])
                for target in targets
                if target["TargetHealth"]["State"] in states
            )

        return ForwardedGroup(
            group=group_name(arn),
            weight=weight,
            healthy=select("healthy"),
            # These have no health check result: they're new, or no listener uses the group.
            unchecked=select("initial", "unused"),
        )


class _TestRoute(_Listeners, ABC):
    """Implements ``ports.TrialRoute``."""

    @abstractmethod
    def _read_route(self) -> tuple[str, list[dict[str, Any]]]:
        """Return the ARN of the listener or rule, and the actions for the service's requests."""

    def healthy_targets(self) -> frozenset[str]:
        """Addresses that the test listener sends requests to now. Raises ``MissingResource``."""
        groups = used_groups({"Actions": self._read_route()[1]})
        return frozenset(
            address for group in sorted(groups) for address in self._read_healthy_addresses(group)
        )

    def list_metric_dimensions(self) -> list[dict[str, str]]:
        """Return the CloudWatch dimensions of each target group that gets those requests."""
        arn, actions = self._read_route()
        balancer = "/".join(arn.split("/")[1:4])  # as in ``…:listener/app/NAME/ID/LISTENER``
        return [
            {"LoadBalancer": balancer, "TargetGroup": group.rpartition(":")[2]}
            for group in sorted(used_groups({"Actions": actions}))
        ]


class RuleRoute(_TestRoute):
    """Reads a rule of the test listener."""

    def __init__(self, elbv2: Any, rule: Callable[[], str]) -> None:
        """``rule``: returns its ARN."""
        self._elbv2 = elbv2
        self._rule = rule

    def _read_route(self) -> tuple[str, list[dict[str, Any]]]:
        return self._describe(self._rule())


class ListenerRoute(_TestRoute):
    """Reads a load balancer's test listener.

    The target groups change places with every deployment, so only the listener knows which one is
    green's.
    """

    def __init__(
        self, elbv2: Any, production_listener: str, test_url: str, rule_groups: Collection[str] = ()
    ) -> None:
        """``production_listener``: its ARN. The test listener belongs to the same load balancer,
        and listens on the port of ``test_url``."""
        self._elbv2 = elbv2
        self._production = production_listener
        self._rule_groups = rule_groups
        self._port = urllib.parse.urlsplit(test_url).port

    def _read_route(self) -> tuple[str, list[dict[str, Any]]]:
        listener = self.describe_listener()
        routes = [listener["DefaultActions"]]
        if self._rule_groups:
            routes = [*self._find_rules(listener["ListenerArn"], self._rule_groups).values()]
        return listener["ListenerArn"], [action for route in routes for action in route]

    def list_other_routes(self, production: Sequence[Routing]) -> list[str]:
        """Return the ARNs of the listeners and rules that forward to the serving target group, but
        that deployments don't update. ``production`` has the routes that they do update."""
        serving = {arn for route in production for arn in used_groups({"Actions": route.actions})}
        moved = {route.arn for route in production}
        names = {*map(group_name, serving)}
        return [
            arn
            for listener in self._list_listeners()
            if listener["Port"] != self._port
            for arn, actions in self._find_rules(listener["ListenerArn"], names).items()
            if arn not in moved and used_groups({"Actions": actions}) & serving
        ]

    def _list_listeners(self) -> Iterable[dict[str, Any]]:
        production = self._elbv2.describe_listeners(ListenerArns=[self._production])["Listeners"]
        return paginate(
            self._elbv2.describe_listeners,
            "Listeners",
            token="NextMarker",
            sent_as="Marker",
            LoadBalancerArn=production[0]["LoadBalancerArn"],
        )

    def describe_listener(self) -> dict[str, Any]:
        """Find the test listener by its port. Raises ``MissingResource``."""
        for listener in self._list_listeners():
            if listener["Port"] == self._port:
                return dict(listener)
        raise MissingResource(
            f"the load balancer has no test listener on port {self._port}; run `quorumshift doctor`"
        )


class ListenerReader(_Listeners):
    """Reads the service's routes on one listener. Implements ``ports.ProductionRoute``."""

    def __init__(
        self, elbv2: Any, listener: Callable[[], str], rule_groups: Collection[str] = ()
    ) -> None:
        """``listener``: returns the ARN of the listener, or of its rule."""
        self._elbv2 = elbv2
        self._listener = listener
        self._rule_groups = rule_groups

    def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
        """The target groups that the listener sends requests to. Raises ``MissingResource``."""
        return merge_groups(self.read_routings({}))

    def read_routings(self, service: Mapping[str, Any]) -> tuple[Routing, ...]:
        """Read each of the service's routes. ``service`` comes from DescribeServices, and supplies
        any target group that was removed from the listener. Raises ``MissingResource``."""
        if self._rule_groups:
            routes = self._find_rules(self._listener(), self._rule_groups)
        else:
            routes = dict([self._describe(self._listener())])
        routings = []
        for arn, actions in routes.items():
            shares = dict.fromkeys(_list_target_groups(service), 0) | parse_weights(actions)
            groups = {group: self._read_group(group, weight) for group, weight in shares.items()}
            routings.append(Routing(arn, tuple(actions), groups))
        return tuple(routings)


def set_actions(elbv2: Any, arn: str, actions: Sequence[Mapping[str, Any]]) -> None:
    """Replace a rule's actions, or a listener's default actions."""
    if ":listener-rule/" in arn:
        elbv2.modify_rule(RuleArn=arn, Actions=actions)
    else:
        elbv2.modify_listener(ListenerArn=arn, DefaultActions=actions)


def select_rules(
    rules: Iterable[Mapping[str, Any]], groups: Collection[str]
) -> list[Mapping[str, Any]]:
    """Return the rules of one listener that send requests to the target groups with these names,
    by priority, with the default rule last. If none does, return those that give them weight 0."""

    def includes_ours(arns: Iterable[str]) -> bool:
        return any(group_name(arn) in groups for arn in arns)

    attached = [rule for rule in rules if includes_ours(parse_weights(rule.get("Actions") or ()))]
    service_rules = [rule for rule in attached if includes_ours(used_groups(rule))] or attached
    selected = [rule for rule in service_rules if not rule.get("IsDefault")]
    selected.sort(key=lambda rule: int(rule["Priority"]))
    if not any(map(catches_all, selected)):
        selected += [rule for rule in service_rules if rule.get("IsDefault")]
    return selected


def used_groups(rule: Mapping[str, Any]) -> set[str]:
    """ARNs of the target groups to which a rule sends requests."""
    weights = (parse_weights([action]) for action in rule.get("Actions") or ())
    return {arn for by_group in weights for arn, weight in by_group.items() if weight}


def catches_all(rule: Mapping[str, Any]) -> bool:
    """Whether a rule matches every request, so that the default action is never used."""
    conditions = rule.get("Conditions") or []
    if len(conditions) != 1 or conditions[0].get("Field") != "path-pattern":
        return False
    paths = conditions[0].get("PathPatternConfig", conditions[0]).get("Values") or ()
    return "/*" in paths or "*" in paths


def find_green_groups(service: Mapping[str, Any], deployment: str) -> list[str]:
    """Return the target group ARNs of the task set that a CodeDeploy deployment created."""
    task_sets = [
        task_set
        for task_set in service.get("taskSets") or ()
        if task_set.get("externalId") == deployment
    ]
    return _list_target_groups({"taskSets": task_sets})


def _list_target_groups(service: Mapping[str, Any]) -> list[str]:
    """Return the target group ARNs in an ECS service's description, including those of its task
    sets and the alternate group for ECS blue/green deployments."""
    arns = []
    for owner in (service, *(service.get("taskSets") or ())):
        for balancer in owner.get("loadBalancers") or ():
            advanced = balancer.get("advancedConfiguration") or {}
            arns += [balancer.get("targetGroupArn"), advanced.get("alternateTargetGroupArn")]
    return [arn for arn in arns if arn]


def group_name(arn: str) -> str:
    """Extract the name from a target group's ARN, which ends with ``targetgroup/NAME/ID``."""
    return arn.rpartition("targetgroup/")[2].split("/")[0]


def parse_weights(actions: Iterable[Mapping[str, Any]]) -> dict[str, int]:
    """Map each target group's ARN to its weight in a listener's or rule's actions."""
    group_weights: dict[str, int] = {}
    for action in actions:
        weighted = (action.get("ForwardConfig") or {}).get("TargetGroups") or []
        group_weights |= {
            str(group["TargetGroupArn"]): int(group.get("Weight", 1)) for group in weighted
        }
        if not weighted and action.get("TargetGroupArn"):
            group_weights[str(action["TargetGroupArn"])] = 1
    return group_weights
