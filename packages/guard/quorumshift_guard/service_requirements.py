"""Checks whether an ECS service can be deployed one node at a time.

Each check returns a ``Finding``. It passes if it has no fix, and is only a warning if it's
``unsure``. ``doctor`` shows the findings, and a failed one blocks our deployments before they
start.

``settings.services`` is ``cluster.services``, which normally lists one service per node. The
exception is a *pooled* cluster: a declared server or Kafka with several nodes in one service.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.config.keys import STATIC
from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.cluster.storage import Storage
from quorumshift.domain.deployment.percentages import Percentages, describe_unguarded_deployment
from quorumshift.domain.ecs.services import ServiceDescription, parse_service
from quorumshift.domain.ecs.task_definitions import Container, Definition
from quorumshift.domain.ecs.volumes import (
    SHARED_STORAGE,
    classify_persistence,
    find_writable_volumes,
)
from quorumshift.domain.request.images import list_missing_variables, repository_of
from quorumshift_guard.model.observation import GuardSettings

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings
    from quorumshift.servers.base import ServerKind

Json = Mapping[str, Any]
CONTROLLER, NETWORK_MODE = "controller", "network mode"
READY = "ready"
"""The name of the finding about a declared server's container. It must not block a rollback."""
_MIN_NODES = 3
_SECOND_SERVICE = "create a second service and migrate to it (docs/blue-green/adopting.md)"


def build_guard_settings(
    settings: Settings, *, compares: bool = False, promotes: bool = False
) -> GuardSettings:
    """Collect the settings that the guard's decisions need.

    ``compares``: whether the server can compare its replicas' data.
    ``promotes``: whether the server makes new nodes voters automatically.
    """
    kind = registry.server_kind(settings.dialect)
    return GuardSettings(
        managed=settings.manages_members,
        node_seconds=settings.node_minutes * 60,
        bake_seconds=settings.node_bake_seconds,
        roll_back_others=settings.roll_back_others,
        can_compare_data=compares,
        requests=kind.list_restart_steps(settings),
        irreversible_upgrades=kind.find_irreversible_upgrades(settings),
        recovers=bool(settings.recovery_port),
        promotes_automatically=settings.manages_members and promotes,
        may_scale_to_zero=settings.may_scale_to_zero,
        bootstraps=bool(settings.bootstrap_port),
        saves_daily=bool(settings.daily_snapshot_days),
        has_checks=bool(settings.checks),
        service_count=len(settings.ecs_services),
    )


def check_service_requirements(
    settings: Settings,
    service: Json,
    definition: Definition | None,
    serving: Definition | None = None,
) -> tuple[Finding, ...]:
    """Check a service's desired count, percentages, storage, ports and container.

    ``definition`` is the task definition to deploy, if known, and ``serving`` is the one that it
    replaces.
    """
    if obstacles := tuple(_find_obstacles(parse_service(service), definition)):
        return obstacles
    desired = int(service["desiredCount"])
    node = _find_node_container(settings, definition or Definition())
    if settings.services and desired != 1 and not settings.pooled:
        fix = "set the desired count to 1, because each service in cluster.services runs one node"
        return (Finding("tasks", f"the desired count is {desired}", fix),)
    kind = registry.server_kind(settings.dialect)
    # Without the variables that make it wait to be added, a new node may vote on its own.
    votes_by_itself = kind.full_capabilities.automatic_promotion or bool(
        node.name
        and list_missing_variables(kind.environment(settings.raft_waits_with), node.environment)
    )
    findings = (
        [_build_percentages(settings, service, votes_by_itself).check_safety()] if desired else []
    )
    if definition and settings.membership == STATIC:
        findings.append(_check_disk(kind, kind.may_lose_disk(settings), definition, node))
        findings += kind.check_task_definition(settings, definition)
        findings += kind.check_static_node(settings, node, find_volumes(settings, definition))
    if definition and definition.network_mode != "awsvpc":
        findings += _check_host_ports(settings, service, definition)
    if node.name:
        serving_node = _find_node_container(settings, serving or Definition(), default=node)
        findings += kind.check_container(node, serving_node)
        findings += kind.check_upgrade(node, serving_node)
    return tuple(findings)


def _find_obstacles(
    service: ServiceDescription, definition: Definition | None
) -> Iterator[Finding]:
    """Yield what rules out a rolling deployment altogether."""
    if service.controller != "ECS":
        yield Finding(CONTROLLER, service.controller, suggest_controller_fix(service.controller))
    elif service.strategy != "ROLLING":
        fix = (
            'this strategy shifts traffic, so set deployment.engine = "ecs" '
            "(docs/blue-green/adopting.md)"
        )
        yield Finding("strategy", service.strategy, fix)
    if service.is_daemon:
        why = "daemon tasks start and stop with their instances, even when protected"
        yield Finding(
            "scheduling", "the service uses DAEMON scheduling", f"{why}; {_SECOND_SERVICE}"
        )
    if definition and definition.network_mode == "none":
        yield Finding(
            NETWORK_MODE,
            "none",
            f"the nodes are unreachable in this network mode; {_SECOND_SERVICE}",
        )


def _check_host_ports(
    settings: Settings, service: Json, definition: Definition
) -> Iterator[Finding]:
    """Yield the problems with reaching and replacing nodes that use host or bridge networking."""
    name = "host ports"
    ports = definition.host_ports
    port = settings.raft_port
    if definition.network_mode != "host" and port not in ports:
        yield Finding(
            name, f"no container maps port {port}", "add the port mapping, or fix raft.port"
        )
        return
    if settings.membership == STATIC:  # the remaining problems only affect adding new members
        return
    if remapped_ports := [
        number for number in (port, settings.raft_peer_port) if ports.get(number, number) != number
    ]:
        fix = 'set hostPort to match containerPort, or set cluster.membership = "static"'
        yield Finding(
            name,
            f"port {remapped_ports[0]} maps to a different host port, so new members would be "
            "added with the wrong port",
            fix,
        )
        return
    desired = int(service["desiredCount"])
    minimum_percent = (service.get("deploymentConfiguration") or {}).get(
        "minimumHealthyPercent", 100
    )
    min_running = -(-desired * minimum_percent // 100) if desired else 0  # ECS rounds up
    if desired and min_running >= desired:
        problem = (
            "each new task needs a free container instance, because ECS is not allowed to stop an "
            "old task first"
        )
        suggested_percent = 100 * (desired - 1) // desired
        fix = f"keep a spare instance, or set minimumHealthyPercent to {suggested_percent}"
        yield Finding(name, problem, fix, unsure=True)


def suggest_controller_fix(controller: str) -> str:
    """Return the advice for a service whose deployment controller isn't ECS."""
    engine = registry.engine_of_controller(controller)
    advice = f'set deployment.engine = "{engine}"' if engine else _SECOND_SERVICE
    return f"rolling deployments require the ECS deployment controller; {advice}"


def _find_node_container(
    settings: Settings, definition: Definition, default: Container | None = None
) -> Container:
    """Return the container that maps a Raft port, or else the configured one. Fall back to
    ``default``, or to an empty container."""
    names = (settings.container, *settings.other_containers)
    ports = (settings.raft_peer_port, settings.raft_port)
    return definition.find_container(*names, ports=ports) or default or Container()


def build_percentage_correction(settings: Settings, service: Json) -> dict[str, Any]:
    """Return the UpdateService parameters that fix unsafe deployment percentages, if there are any.

    The percentages must stay safe when a desired count that's too low is raised again.
    """
    automatic = registry.server_kind(settings.dialect).full_capabilities.automatic_promotion
    if settings.manages_members and not settings.services:
        service = {**service, "desiredCount": max(int(service["desiredCount"]), _MIN_NODES)}
    return _build_percentages(settings, service, automatic).build_correction()


def describe_risk_without_guard(settings: Settings, services: Iterable[Json]) -> str:
    """Describe what ECS would do in these services' next deployment if there were no guard."""
    return describe_unguarded_deployment(
        [_build_percentages(settings, service, votes_by_itself=False) for service in services]
    )


def _build_percentages(settings: Settings, service: Json, votes_by_itself: bool) -> Percentages:
    """Collect the inputs for checking ``minimumHealthyPercent`` and ``maximumPercent``.
    ``votes_by_itself`` means that a new task becomes a voter without being promoted."""
    desired = int(service["desiredCount"])
    voters = settings.policy.wanted_voters(desired) or desired
    is_single_pool = settings.pooled and len(settings.ecs_services) == 1
    return Percentages(
        service,
        voters,
        static=settings.membership == STATIC,
        votes_by_itself=votes_by_itself,
        allows_overlap=is_single_pool,
    )


def _check_disk(
    kind: ServerKind, may_lose_disk: bool | None, definition: Definition, node: Container
) -> Finding:
    """Check that a replaced node keeps its data, or can rejoin without it. ``may_lose_disk`` is
    ``None`` if it's unknown whether the server supports that."""
    volumes = find_writable_volumes(definition.described, node.described)
    if persistent := volumes.get("instance"):
        return Finding(
            "disk", f"volume {persistent} is persistent; make sure that the data is stored there"
        )
    if may_lose_disk:
        return Finding("disk", "nodes can safely rejoin with an empty disk")
    if local := volumes.get("task"):
        fix = "make sure that a placement constraint keeps the task on that instance"
        return Finding("disk", f"volume {local} is local to one instance", fix, unsure=True)
    problem = (
        "there is no persistent volume, so a replaced node rejoins with its old member ID and an "
        "empty disk"
    )
    if may_lose_disk is None:
        fix = (
            "make sure that your server supports this. A node that loses its log and voting state "
            "can lose committed writes"
        )
        return Finding("disk", problem, fix, unsure=True)
    alternative = (
        'cluster.membership = "managed" if each new task waits to be added with a new member ID'
    )
    if not kind.full_capabilities.removal:  # managed membership needs to remove members
        problem = "there is no persistent volume, so a replaced node rejoins with an empty disk"
        alternative = f"raft.{kind.name}.empty_disk = true if the server officially supports this"
    fix = "store the data on a persistent volume that your server supports"
    if kind.has_alternative_to_volume(node):
        fix += f", or set {alternative}"
    return Finding("disk", f"{problem}, which can lose committed writes", fix)


def find_volumes(settings: Settings, definition: Definition) -> tuple[str, ...]:
    """Return the paths at which the node's container can write to a persistent volume."""
    return tuple(_find_mounts(definition, _find_node_container(settings, definition)))


def read_storage(settings: Settings, definition: Definition) -> Storage:
    """Return where a revision stores the server's data."""
    node = _find_node_container(settings, definition)
    return Storage(
        _find_mounts(definition, node),
        registry.server_kind(settings.dialect).find_data_directories(node),
        # The image's name without its registry, its tag or Docker Hub's implicit ``library/``.
        repository_of(node.image).partition("/")[2].removeprefix("library/"),
    )


def _find_mounts(definition: Definition, container: Container) -> dict[str, str]:
    """Map the path of each writable, persistent mount in a container to its volume's identity."""
    volumes = filter(classify_persistence, definition.described.get("volumes") or ())
    sources = {volume["name"]: _identify_volume(volume) for volume in volumes}
    return {
        mount["containerPath"]: sources[mount["sourceVolume"]]
        for mount in container.described.get("mountPoints") or ()
        if mount.get("sourceVolume") in sources and not mount.get("readOnly")
        if mount.get("containerPath")
    }


def _identify_volume(volume: Json) -> str:
    """Return a path that changes only if a persistent volume would contain other files."""
    if docker := volume.get("dockerVolumeConfiguration"):
        return f"docker:{docker.get('driver', 'local')}:{volume['name']}"
    shared = next((volume[key] for key in SHARED_STORAGE if key in volume), None)
    if shared is None:
        return f"host:/{volume['host']['sourcePath']}"
    system = shared.get("fileSystemId") or shared.get("fileSystemArn")
    authorization = shared.get("authorizationConfig") or {}
    access_point = authorization.get("accessPointId") or shared.get("accessPointArn")
    return f"{system}:{access_point}/{shared.get('rootDirectory') or '/'}"
