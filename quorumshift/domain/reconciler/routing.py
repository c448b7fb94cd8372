"""Detects listeners that forward to the wrong tasks, and builds the command that fixes it.

The command only changes listeners. It doesn't stop a task or release a lock, so it can't cost
the quorum, even if the votes move before someone runs it.
"""

import json
import shlex
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.serving import Routing, merge_groups, summarize_serving
from quorumshift.domain.reconciler.gaps import ProtectionGap

MISROUTED = "misrouted"
TEST_MISROUTED = "test-misrouted"
"""Only the test listener is wrong. That blocks deployments, but doesn't affect users."""
_FINAL_ACTIONS = ("forward", "redirect", "fixed-response")
_CHECK_TARGETS = "run `quorumshift doctor` to see why the load balancer has no healthy targets"
_NO_RULE = ProtectionGap(
    MISROUTED,
    "No rule on the production listener forwards to the service's target groups",
    "recreate the service's listener rule, then check it with `quorumshift doctor`",
)


def find_misrouting(
    routings: Sequence[Routing],
    cluster: ClusterObservation,
    revisions: Mapping[str, str],
    test_routings: Sequence[Routing] = (),
) -> ProtectionGap | None:
    """Report traffic that doesn't reach the right tasks. Call it only between deployments, when
    the blue tasks are the service's primary ones. ``revisions`` maps addresses to revisions.

    ``test_routings`` must forward to the primary tasks too before the next deployment can start.
    """
    ready = {node.address for node in cluster.nodes if node.ready}
    primary = {node.address for node in cluster.nodes if node.colour is Colour.BLUE} & ready
    voters = {node.address for node in cluster.voters} & ready
    if not routings:  # the default action may belong to another service, so don't change it
        return _NO_RULE if voters else None
    groups = {arn: group for routing in routings for arn, group in routing.groups.items()}
    # ``unchecked`` targets have no health result, as in a group that no listener uses.
    targets = {arn: {*group.healthy, *group.unchecked} for arn, group in groups.items()}
    active_groups = list(
        dict.fromkeys(arn for routing in routings for arn in _list_active_groups(routing))
    )

    # Requests that succeed are only moved to primary tasks that vote. Once those tasks have lost
    # all their votes, they may be unable to read the data.
    preferred_tasks = [primary & voters]
    is_failing = not active_groups or not all(targets[arn] & ready for arn in active_groups)
    if is_failing:
        preferred_tasks += [voters, primary]
    matching = (
        arn
        for tasks in preferred_tasks
        for arn in (*active_groups, *targets)
        if targets[arn] & tasks
    )
    destination = next(matching, None)
    is_primary = destination is not None and bool(targets[destination] & primary)
    routings_to_fix = [*routings, *test_routings] if is_primary else routings
    if destination is not None and active_groups == [destination]:  # production is correct
        name = groups[destination].group
        return _check_test_listener(test_routings, destination, name) if is_primary else None
    serving = summarize_serving(merge_groups(routings), revisions).sentence
    if destination is None:
        # Without a ready voter, the service is still starting or has lost its quorum.
        if not (is_failing and voters):
            return None
        return ProtectionGap(MISROUTED, f"The cluster is running, but {serving}", _CHECK_TARGETS)
    name = groups[destination].group
    command = _build_repair_command(routings_to_fix, destination)
    return ProtectionGap(
        MISROUTED,
        f"All production traffic should go to target group {name}, but {serving}",
        f"send the traffic to {name} by running `{command}`",
    )


def may_be_temporary(problem: ProtectionGap) -> bool:
    """Return whether the problem ends once the tasks pass the load balancer's health check."""
    return problem.fix == _CHECK_TARGETS


def _check_test_listener(
    routings: Sequence[Routing], destination: str, name: str
) -> ProtectionGap | None:
    """Report a test listener that doesn't forward everything to the serving target group."""
    command = _build_repair_command(routings, destination)
    if not command:
        return None
    return ProtectionGap(
        TEST_MISROUTED,
        "Users are not affected, but deployments will fail until the test listener forwards to "
        f"target group {name}",
        f"point the test listener at {name} by running `{command}`",
    )


def _build_repair_command(routings: Sequence[Routing], destination: str) -> str:
    """Return one command line that fixes every wrong route, or nothing if all are correct."""
    misrouted = [routing for routing in routings if _list_active_groups(routing) != [destination]]
    return " && ".join(build_command(routing, destination) for routing in misrouted)


def _list_active_groups(routing: Routing) -> list[str]:
    """Return the ARNs of the target groups that receive traffic from this listener or rule."""
    return [arn for arn, group in routing.groups.items() if group.weight]


def _list_targets(routing: Routing, group: str) -> set[str]:
    return {*routing.groups[group].healthy, *routing.groups[group].unchecked}


def forwards_to_empty_group(routing: Routing) -> bool:
    """Return whether some of the route's requests go to a target group that can't serve them."""
    return not all(_list_targets(routing, arn) for arn in _list_active_groups(routing))


def find_destination(routing: Routing, serving: Collection[str]) -> str:
    """Return the ARN of the target group that has the ``serving`` tasks. Return an empty string if
    there is none, or if moving all traffic there would take it from other working targets."""
    groups = (arn for arn in routing.groups if _list_targets(routing, arn).intersection(serving))
    destination = next(groups, "")
    working = {arn for arn in _list_active_groups(routing) if _list_targets(routing, arn)}
    return destination if working <= {destination} else ""


def build_command(routing: Routing, destination: str) -> str:
    """Return the AWS CLI command that sends all traffic to the target group with this ARN."""
    if ":listener-rule/" in routing.arn:
        words = ["modify-rule", "--rule-arn", routing.arn, "--actions"]
    else:
        words = ["modify-listener", "--listener-arn", routing.arn, "--default-actions"]
    document = json.dumps(build_actions(routing, destination), separators=(",", ":"))
    region = destination.split(":")[3]
    return shlex.join(["aws", "elbv2", *words, document, "--region", region])


def build_actions(routing: Routing, destination: str) -> list[dict[str, Any]]:
    """Return the route's actions, changed to send all traffic to the target group with this ARN."""
    kept = (action for action in routing.actions if action["Type"] not in _FINAL_ACTIONS)
    return [*map(_reuse_secret, kept), _build_forward_action(routing, destination)]


def _build_forward_action(routing: Routing, destination: str) -> dict[str, Any]:
    """Build a listener action that gives ``destination`` all the weight, keeping other settings."""
    old_action = next(action for action in routing.actions if action["Type"] in _FINAL_ACTIONS)
    config = dict(old_action.get("ForwardConfig") or {})
    groups = dict.fromkeys((*routing.groups, destination))
    if len(config.get("TargetGroups") or ()) < len(groups):
        # AWS requires group stickiness if one of several target groups is sticky itself.
        config["TargetGroupStickinessConfig"] = {"Enabled": True, "DurationSeconds": 1}
    # ECS can only deploy to a target group that's attached, so the idle one stays.
    config["TargetGroups"] = [
        {"TargetGroupArn": arn, "Weight": 100 if arn == destination else 0} for arn in groups
    ]
    order = {"Order": old_action["Order"]} if "Order" in old_action else {}
    return {"Type": "forward", **order, "ForwardConfig": config}


def _reuse_secret(action: Mapping[str, Any]) -> dict[str, Any]:
    """Keep an OIDC action's client secret, which AWS requires but doesn't return."""
    if "AuthenticateOidcConfig" not in action:
        return dict(action)
    config = {**action["AuthenticateOidcConfig"], "UseExistingClientSecret": True}
    config.pop("ClientSecret", None)
    return {**action, "AuthenticateOidcConfig": config}
