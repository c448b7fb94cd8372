"""Finds the obstacles to adopting a running service.

:func:`refuse_unsupported` rejects services that no configuration can describe. For all others,
:func:`list_to_dos` lists what the operator must add to the draft or decide. Every existing setting
must end up either in the draft or in that list.

``running`` is what ``init`` read from AWS. Its less obvious attributes are:

``rolls``: the service uses rolling deployments, and not blue/green.
``is_ours_to_deploy``: the service can be adopted. Otherwise, the draft creates a second service.
``siblings``: the other nodes' ECS services. ``services`` also includes this one.
``stem``: the service's name, or the common prefix of all the services' names.
``app``: the container whose image is deployed.
``groups``, ``production``, ``test``: the target groups and the two listeners.
``has_group``, ``without_group``: whether the service has a CodeDeploy deployment group.
``secured``: the lifecycle hooks must use HTTPS.
``chosen``: the value of ``--server``.
``counts_votes``: quorumshift tracks this server's voters, and not only each node's readiness.
``targets``: the number of target groups that each task is in.
``our_stack``, ``namesake``: an existing stack, ours or someone else's, with the name that we'd use.
``neighbour``: other ECS services whose guard already has that name.
``raft_keys``: the drafted ``[raft]`` table, with ``[raft.declared]`` under ``registry.ANY_SERVER``.

To *adopt* a service is to manage the existing one, instead of creating one in quorumshift's stacks.
"""

from collections.abc import Iterator

from quorumshift import registry
from quorumshift.adapters.aws.load_balancer import Listener
from quorumshift.adopt import presets
from quorumshift.adopt.recognition import is_sidecar
from quorumshift.adopt.running_service import RunningService
from quorumshift.config.deployment import MAX_OWN_ALARMS
from quorumshift.config.load_balancer import accepts_any_2xx, accepts_only_2xx
from quorumshift.config.service import MAX_DECLARED_NODES, looks_secret
from quorumshift.doctor import membership
from quorumshift.doctor.liveness import LIVENESS_ONLY_WARNING
from quorumshift.doctor.preset_fit import CLUSTER_MODE, PresetSettings, find_preset_mismatches
from quorumshift.domain.deployment.appspec import TOO_MANY_ALARMS
from quorumshift.domain.deployment.existing_service import LEFT_BEHIND
from quorumshift.domain.deployment.percentages import Percentages, list_percentage_problems
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list
from quorumshift.servers.base import OWN_RAFT_PAGE

SUPPORTED_NODE_COUNTS = (3, 5, 7, 9)
"""How many tasks a Raft service may have. An even number survives no more failures."""
SECRETS_MANAGER = ":secretsmanager:"
"""The substring that distinguishes a Secrets Manager ARN from a Parameter Store reference."""


def refuse_unsupported(running: RunningService) -> None:
    """Raise ``InvalidRequest`` if no configuration can describe this service and its siblings.

    To be adopted together, services must use rolling deployments and run one task each. With a
    preset, they may run more than one.
    """
    if running.chosen and not running.rolls:
        raise InvalidRequest(
            f"--server {running.chosen} requires rolling deployments, but {running.service} uses "
            "blue/green deployments. Nothing was written"
        )
    if not running.counts_votes and running.nodes > MAX_DECLARED_NODES:
        raise InvalidRequest(
            f"{and_list([node.service for node in running.services])}: found {running.nodes} "
            f"nodes, but a guard supports at most {MAX_DECLARED_NODES}. Nothing was written"
        )
    for node in running.services:
        if reasons := [*_find_unsupported_features(node)]:
            raise InvalidRequest(
                f"{node.service} cannot be adopted: {'; '.join(reasons)}. Nothing was written. "
                "Configure a new service with `quorumshift init --name NAME` and migrate to it "
                "(docs/blue-green/adopting.md)"
            )
        if not running.siblings:
            continue
        if not (node.rolls and (node.desired == 1 or (running.preset and node.desired))):
            reason = (
                f"its desired count is {node.desired}"
                if node.rolls
                else "it does not use rolling deployments"
            )
            raise InvalidRequest(
                f"{node.service} cannot be adopted together with other services because {reason}. "
                "Nothing was written. Pass either a single service, or one service per node, each "
                "with one task and rolling deployments"
            )


def _find_unsupported_features(running: RunningService) -> Iterator[str]:
    """Yield each reason why this ECS service can't be adopted at all."""
    if running.ecs.is_express:
        yield "ECS Express Mode manages its load balancer and deployments"
    elif not (running.ecs.serving_targets or running.rolls):
        yield "it has no load balancer, which blue/green deployments need to shift traffic"
    if running.balancer_kind not in ("", "application"):
        yield (
            f"it uses a {running.balancer_kind.title()} Load Balancer, but blue/green deployments "
            "require an Application Load Balancer"
        )
    if running.ecs.is_daemon:
        yield (
            "it uses the DAEMON scheduling strategy, so its tasks start and stop with the "
            "container instances"
        )
    supported_modes = ("awsvpc", "host", "bridge") if running.rolls else ("awsvpc",)
    if (mode := running.definition.network_mode) not in ("", *supported_modes):
        yield (
            f"it uses the {mode} network mode, but each node needs its own IP address (awsvpc mode)"
        )
    if running.target_group.ipv6:
        yield "its target groups use IPv6, but quorumshift identifies nodes by IPv4 address"


def list_to_dos(running: RunningService) -> tuple[str, ...]:
    """List what the operator must add or decide, most serious first. This includes anything that
    ``init`` couldn't read (``unseen``)."""
    return (
        *_review_service(running),
        *running.unseen,
        *_review_percentages(running),
        *_review_siblings(running),
        *_review_routing(running),
        *_review_safeguards(running),
        *_review_health_check(running),
        *_review_containers(running),
        *_review_secrets(running),
        *_review_network(running),
    )


def _review_service(running: RunningService) -> Iterator[str]:
    """Yield a to-do if the service can't be adopted, is already managed or being deployed, needed a
    different name, or has an unsupported number of nodes."""
    if running.obstacle:
        yield (
            f"{running.service} cannot be adopted because {running.obstacle}. This configuration "
            "creates a second service alongside it (docs/blue-green/adopting.md). Set "
            "names.service to a new name, and load_balancer.listener_port to an unused port"
        )
    elif running.is_guarded or running.our_stack:
        stack_advice = (
            f". If {running.our_stack} belongs to a different service, change service.name"
        )
        yield (
            "adopt.service: this service appears to be managed by quorumshift already. If so, keep "
            "using the original configuration file, and do not deploy stacks from this one"
            + (stack_advice if running.our_stack else "")
        )
    if any(node.ecs.is_deploying for node in running.services):
        yield "a deployment is in progress. Generate this file again after the deployment finishes"
    if running.namesake:
        yield (
            f"service.name: using {running.name} because {running.namesake} already exists and "
            "was not created by quorumshift"
        )
    elif running.neighbour:
        yield (
            f"service.name: using {running.name} because {running.neighbour} already has a guard "
            f"named {running.stem}"
        )
    elif running.name != running.stem:
        yield (
            f"service.name: review the generated name. {running.stem} is too long or contains "
            "unsupported characters"
        )
    is_supported_size = (
        running.nodes in SUPPORTED_NODE_COUNTS if running.counts_votes else running.nodes >= 2
    )
    if not is_supported_size:
        allowed_counts = "3, 5, 7 or 9" if running.counts_votes else f"2 to {MAX_DECLARED_NODES}"
        per_node_advice = (
            ". If each node has its own ECS service, pass them all to --from-service"
            if running.rolls and running.desired == 1
            else ""
        )
        yield (
            f"service.desired_count: must be {allowed_counts}, but is currently "
            f"{running.nodes}{per_node_advice}"
        )


def _review_percentages(running: RunningService) -> Iterator[str]:
    """Yield a to-do for rolling services whose minimum and maximum percentages don't let ECS
    replace one node at a time."""
    capabilities = registry.server_kind(running.dialect).full_capabilities
    promotes_automatically = capabilities.automatic_promotion
    is_static = bool(running.siblings or running.preset)
    is_shared_preset = bool(running.preset and not running.siblings)
    # One service that runs all of a preset's nodes needs two. _review_service reports fewer.
    min_nodes = 2 if is_shared_preset else 1
    findings = {
        node.service: Percentages(
            service=node.ecs.described,
            voters=node.desired,
            static=is_static,
            votes_by_itself=promotes_automatically,
            allows_overlap=is_shared_preset,
        ).check_safety()
        for node in running.services
        if node.rolls and running.nodes >= min_nodes
    }
    yield from list_percentage_problems(findings)


def _review_siblings(running: RunningService) -> Iterator[str]:
    """Ask the operator to review the services that ``init`` noticed and that look like more nodes
    of this cluster. The advice depends on whether the draft includes them."""
    if running.noticed:
        included = running.noticed[0] in (node.service for node in running.services)
        advice = "Remove any that are not" if included else "Add any that are"
        yield (
            "cluster.services: found other single-task services with the same image "
            f"({and_list(running.noticed)}). {advice} part of this Raft cluster"
        )


def _review_routing(running: RunningService) -> Iterator[str]:
    """Yield to-dos for the hostname, target groups and listeners that blue/green deployments need,
    and for routes that a deployment wouldn't shift."""
    if running.secured:
        yield (
            "load_balancer.host: set this to the hostname that clients connect to. It must match "
            "the certificate"
        )
    if not running.is_ours_to_deploy:
        return
    if running.without_group and len(running.groups) < 2:
        yield (
            "adopt.blue_target_group and adopt.green_target_group: no deployment group with a "
            "second target group was found. Create a copy of the existing target group, then add "
            "both target groups and the listeners to [adopt]"
        )
    if running.test is None and running.production is not None:
        group_advice = "Also add it to the deployment group as the test listener"
        yield (
            "adopt.test_listener: create a listener that forwards to the active target group, and "
            "set this key to its ARN. "
            f"{group_advice if running.has_group else 'Do not change the ECS service'}"
        )
    if running.test is not None and _authenticates(running.test):
        yield (
            "adopt.test_listener: the listener requires authentication, which the lifecycle hooks "
            "do not support. Remove the authentication, and allow access only from the Lambda "
            "functions"
        )
    if running.test and running.test.route.conditions and not running.test.route.catches_all:
        fields = (condition["Field"] for condition in running.test.route.conditions)
        yield (
            "adopt.test_listener: the listener rule has conditions "
            f"({', '.join(fields)}). Check that they match the lifecycle hooks' "
            "test requests, which go to the trial path on "
            + ("load_balancer.host" if running.secured else running.balancer.dns_name)
        )
    if running.secured and running.production and running.production.protocol != "HTTPS":
        yield (
            "adopt.test_listener: the test listener uses HTTPS, but the production listener uses "
            "HTTP. Use the same protocol for both"
        )
    for route in running.left_behind:
        yield f"{route} also forwards to the service's target groups: {LEFT_BEHIND}"


def _review_safeguards(running: RunningService) -> Iterator[str]:
    """Yield a to-do for each current deployment setting, such as an alarm, hook or pause, that the
    draft can't carry over unchanged."""
    safeguards = running.safeguards
    if not running.rolls and (excess_alarms := running.own_alarms[MAX_OWN_ALARMS:]):
        yield (
            f"alarms.own: left out {', '.join(excess_alarms)} because "
            f"the limit is {MAX_OWN_ALARMS} "
            "alarms. In both this file and the "
            f"{'deployment group' if running.has_group else 'service'}, {TOO_MANY_ALARMS}"
        )
    if safeguards.alarms_off:
        yield (
            f"alarms.own: left out {', '.join(safeguards.alarms_off)} because alarm monitoring is "
            "currently disabled. Add any alarms that should trigger a rollback"
        )
    if safeguards.rounded:
        yield (
            f"deployment.config: {safeguards.rounded:g}% was rounded because only whole "
            "percentages are supported"
        )
    for event, function in safeguards.appspec_hooks:
        kind = 'a check with when = "pre-deploy"' if event == "BeforeInstall" else "a check"
        yield (
            f"[[checks]]: your {event} hook {function} will no longer run, because quorumshift "
            f"generates the AppSpec. Convert the hook to {kind} (docs/guides/checks.md)"
        )
    if safeguards.manual_minutes:
        yield (
            "deployment.approve: the deployment group waits for `aws deploy continue-deployment` "
            "before it shifts traffic. To use `quorumshift approve` instead, configure the group "
            'to reroute traffic immediately, and set approve = ["before-traffic"]'
        )
    if safeguards.keeps_blue:
        yield (
            "the deployment group keeps the old tasks running after a deployment (KEEP_ALIVE). "
            "Configure it to terminate them"
        )
    if safeguards.pauses:
        yield (
            "deployment.deadline_minutes: this service's deployments pause at "
            f"{', '.join(safeguards.pauses)}. Increase the deadline to allow time for someone to "
            "continue them"
        )


def _authenticates(listener: Listener) -> bool:
    """Whether the listener requires a client certificate, a login or a token."""
    actions = (action["Type"] for action in listener.route.actions)
    return listener.verifies_clients or any(
        action.startswith(("authenticate", "jwt")) for action in actions
    )


def _review_health_check(running: RunningService) -> Iterator[str]:
    """Yield to-dos if the lifecycle hooks can't reuse the target group's health check or protocol
    to test new tasks."""
    endpoint_advice = (
        "service.health_path and service.health_port: set these to an HTTP endpoint on the task "
        "that returns 200"
    )
    codes = running.target_group.health_codes or "200"
    if running.grpc:
        yield endpoint_advice
    elif running.target_group.health_protocol == "HTTPS":
        yield (
            f"{endpoint_advice}. The target group's health check uses HTTPS, but the lifecycle "
            "hooks can only check tasks over HTTP"
        )
    elif not accepts_any_2xx(codes):
        yield f"{endpoint_advice}. The target group's health check expects {codes} instead"
    elif not accepts_only_2xx(codes):
        yield (
            "service.health_path: check that this path returns a 2xx status. The target group "
            f"accepts {codes}, but the lifecycle hooks accept only 2xx"
        )
    if running.health_elsewhere:
        yield (
            "service.trial_path or service.websocket_path: set one of these to a path on the "
            "container's traffic port, because the health check uses a different port"
        )
    if running.target_group.protocol == "HTTP2":
        yield (
            "load_balancer.grpc: the target groups use HTTP/2, but the lifecycle hooks support "
            "only HTTP/1.1 and gRPC. Set this key if the tasks serve gRPC. Otherwise, use "
            "different target groups"
        )


def _review_preset(running: RunningService) -> Iterator[str]:
    """Yield a to-do for each distinct conflict between the preset and the services' task
    definitions."""
    if not running.preset:
        return
    raft = running.raft_keys
    settings = PresetSettings(
        server=running.preset,
        port=raft["port"],
        peer_port=raft["peer_port"],
        ready=str(raft[registry.ANY_SERVER].get("ready", "")),
        stabilisation_seconds=raft.get("stabilisation_seconds", 0),
        members=str(raft[registry.ANY_SERVER].get("members", "")),
    )
    all_mismatches = (
        mismatch
        for service in running.services
        for mismatch in find_preset_mismatches(settings, service.containers)
    )
    for mismatch in dict.fromkeys(all_mismatches):
        yield f"raft.declared: {mismatch.problem}; {mismatch.fix}"


def _review_containers(running: RunningService) -> Iterator[str]:
    """Yield to-dos for what ``init`` inferred from the task definition: the server type and its
    preset, the membership, the server's container, the image repository and the execution role."""
    if not running.server_kind:
        yield (
            "raft.dialect and raft.port: the images and ports match no known server, so this file "
            "assumes your own Raft implementation. Configure how to query the nodes "
            f"({OWN_RAFT_PAGE}), or set the correct server type"
        )
    elif running.has_unsupported_mode:  # Redis or Valkey in cluster mode
        yield f"raft.guessed: {CLUSTER_MODE.problem}; {CLUSTER_MODE.fix}"
    elif running.is_guessed and running.preset == presets.OTHER:
        yield (
            "raft.guessed: the server was not recognised, so this file uses a generic readiness "
            "check. Make sure that the `ready` check fails until a node has caught up "
            "(docs/servers/any-server.md). If this is your own Raft implementation, see "
            + OWN_RAFT_PAGE
        )
    elif running.is_guessed:
        yield (
            f"raft.guessed: {running.recognised.server} was detected only by its port number. "
            "Review the settings in [raft]"
        )
    yield from presets.list_caveats(running.preset)
    yield from _review_preset(running)
    if running.preset == presets.OTHER and running.checks_only_life:
        yield (
            "raft.declared: your existing health check was not used as the `ready` check, because "
            f"it {LIVENESS_ONLY_WARNING}"
        )
    app = running.app
    if app is None:
        return
    is_managed = running.rolls and not running.siblings
    reason = (
        membership.why_static(running.dialect, app.environment, app.command) if is_managed else ""
    )
    if reason:
        yield f"cluster.membership: {reason}; {membership.FIX}"
    # Even a sidecar is a candidate if it receives the load balancer's traffic.
    other_candidates = [
        container.name
        for container in running.containers
        if container is not app and (container is running.container or not is_sidecar(container))
    ]
    if other_candidates:
        yield (
            f"service.container: check that {app.name} is the server's container. `deploy --image` "
            f"updates only that container, not {', '.join(other_candidates)}"
        )
    if running.repository and not (running.has_own_repository or running.rolls):
        yield (
            f"images.allow: {running.repository} is not an ECR repository in this account and "
            "region, so quorumshift cannot resolve its tags. Deploy its images by digest "
            "(NAME@sha256:…)"
        )
    if (
        running.is_ours_to_deploy
        and running.definition.family  # empty if the task definition couldn't be read
        and not (running.definition.execution_role or running.rolls)
    ):
        yield (
            "adopt.execution_role: the task definition has no execution role. Deploy a revision "
            "that has one, and set this key to the role's ARN"
        )


def _review_secrets(running: RunningService) -> Iterator[str]:
    """Yield a to-do for each plain-text variable that looks like a secret, and for each Parameter
    Store secret that can't be copied to a second service.

    An adopted service keeps all of its containers, so all are examined. A second service copies
    only ``app``.
    """
    app = running.app
    if app is None:
        return
    is_adopted = running.is_ours_to_deploy
    ending = ". Move it to Secrets Manager" if is_adopted else ", so it was not copied"
    for container in running.containers if is_adopted else (app,):
        for name, value in container.environment.items():
            if looks_secret(name, value):
                yield (
                    f"{name}: this plain-text environment variable looks like a secret{ending}. If "
                    "it is not a secret, add it to service.not_secret"
                )
    if is_adopted:
        return
    for name, reference in app.secrets.items():
        if SECRETS_MANAGER not in reference:
            yield (
                f"{name}: this secret was not copied because it is in Parameter Store. Store it in "
                "Secrets Manager, and add it to [adopt.secrets]"
            )


def _review_network(running: RunningService) -> Iterator[str]:
    """Yield a to-do if the draft had to choose between security groups, or if the tasks' public
    subnets won't work for the Lambda functions. Functions that only query ECS need no subnets."""
    if len(running.security_groups) > 1:
        yield (
            "adopt.tasks_security_group: the tasks have several security groups, and the first was "
            "selected. Check that it is the right one"
        )
    if len(running.balancer.placement.groups) > 1:
        yield (
            "adopt.load_balancer_security_group: the load balancer has several security groups, "
            "and the first was selected. Check that it is the right one"
        )
    if running.ecs.serving.placement.public_ip and not running.asks_only_ecs:
        yield (
            "adopt.private_subnets: the tasks use public IP addresses, which Lambda functions "
            "cannot have. Set this key to subnets that have a route to a NAT gateway"
        )
