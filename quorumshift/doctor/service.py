"""The ECS service, and the task definition that serves.

What blue/green deployments need of a service: Amazon ECS Developer Guide, "CodeDeploy blue/green
deployments for Amazon ECS".
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorumshift.config.service import looks_secret
from quorumshift.doctor.checks import Checklist, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import ClusterFacts, Container, Definition, Facts, ServiceFacts
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.domain.deployment.existing_service import OF_CODEDEPLOY
from quorumshift.domain.handover.ending_voters import DEPARTURE_SECONDS
from quorumshift.domain.request.revisions import lacking

_JSON_KEYS = (1, 4)
"""The first platform version of Fargate that can read one key of a JSON secret (Amazon ECS
Developer Guide, "Pass Secrets Manager secrets through Amazon ECS environment variables")."""
FARGATE_SECONDS = 30
"""The stop timeout of a container that names none (Amazon ECS API Reference,
ContainerDefinition)."""
_LONG_ARN = (
    'give it a long ARN, which ends no task (Amazon ECS Developer Guide, "Migrate an Amazon ECS '
    'short service ARN to a long ARN"): our roles name that one, and ECS tags no other'
)
_MOST_PORTS = 10
"""That a check lists: a container may map a whole range."""
_IN_SERVICE = ("controller", "desired count", "steady", "capacity providers", "platform version")
_IN_DEFINITION = ("container", "ports", "stop timeout", "secrets", "variables")


def service(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """Cluster, service and task definition. An adopted service decides by itself what its tasks
    are: then ``[service]`` only describes them for rehearsals."""
    checks = Checklist("service")
    names, adopt, fix = expected.names, expected.adopt, f"correct [names], or {AGAIN}"
    missing = f"there is no active cluster {names.cluster}"
    not_yet = "" if adopt.cluster else stage.service
    cluster = checks.value(facts.cluster, "cluster", missing, fix, not_yet)
    if cluster is not None:
        checks.ok("cluster", f"{names.cluster} is {cluster.status}")
    missing = f"there is no active service {names.service} in {names.cluster}"
    of_service = stage.deployment if expected.created_for_ecs else stage.service
    not_yet = "" if adopt.service else of_service
    found = checks.value(facts.service, "service", missing, fix, not_yet)
    if found is None:
        checks.skip(because(f"the service {names.service} is not known"), *_IN_SERVICE)
    else:
        checks.ok("service", f"{names.service} is {found.status}")
        if found.short_arn:
            checks.ng("ARN of the service", "it does not name the cluster", _LONG_ARN)
        _service(checks, expected, found, cluster)
    _definition(checks, expected, facts)
    return checks.group()


def _service(
    checks: Checklist, expected: Expected, found: ServiceFacts, cluster: ClusterFacts | None
) -> None:
    controller = "ECS" if expected.by_ecs else OF_CODEDEPLOY
    moves = expected.moves(found.controller)
    next_step = f"; deploy the stack {expected.names.root}-deployment, then `quorumshift deploy`"
    checks.require(
        moves or found.controller == controller,
        "controller",
        found.controller + (f"{next_step} gives the service to ECS" if moves else ""),
        _other_controller(expected, found.controller),
    )
    later = found.desired_later
    tasks = found.desired if later is None else later
    voters = expected.raft.policy.wanted_voters(tasks) or tasks
    checks.require(
        tasks >= 3 and (tasks % 2 == 1 or voters % 2 == 1),
        "desired count",
        f"{found.desired} tasks ({expected.service.desired_count} in the configuration)"
        + ("" if later is None else f"; {later} again when a node has been replaced"),
        f"set it to 3, 5, 7 or 9, with `aws ecs update-service {expected.which} --desired-count` "
        "or the limits of the scaling: fewer than 3 survive no failure, and an even number "
        "survives no more failures than one task less",
    )
    if not moves and found.controller != controller:
        checks.skip(because(f"its controller is not {controller}"), *_IN_SERVICE[2:])
        return
    _steady(checks, found)
    _providers(checks, expected, found, cluster)
    platform = found.primary.platform if found.primary else ""
    checks.require(
        _reads_keys(platform),
        "platform version",
        platform or "LATEST",
        "use LATEST, or 1.4.0 or newer: older ones cannot read one key of a JSON secret",
    )


def _other_controller(expected: Expected, controller: str) -> str:
    """What to do if the service does not have the controller that it should."""
    if not expected.by_ecs and expected.adopt.service and controller == "ECS":
        return 'set deployment.engine = "ecs" (docs/engines.md)'
    if not expected.by_ecs:
        return (
            "create a second service beside this one and move to it (docs/adopting.md): a "
            "controller cannot be changed to CODE_DEPLOY"
        )
    if controller == OF_CODEDEPLOY:
        return (
            "set deployment.moved_from_codedeploy = true, and deploy no stack before that: the "
            "service would end, with all its votes (docs/engines.md)"
        )
    return "create a second service beside this one and move to it (docs/adopting.md)"


def _steady(checks: Checklist, found: ServiceFacts) -> None:
    primary = found.primary
    if primary is None:
        checks.ng(
            "steady",
            "it has no primary task set",
            "read the service's events in the console: a service under CODE_DEPLOY gets its first "
            "task set when it is created",
        )
        return
    checks.require(
        primary.steady and primary.running >= primary.wanted,
        "steady",
        f"{primary.running} of {primary.wanted} tasks run, "
        f"{'STEADY_STATE' if primary.steady else 'STABILIZING'}",
        "wait, or find out why tasks stop: events in `aws ecs describe-services`, stoppedReason in "
        "`aws ecs describe-tasks`",
    )


def _providers(
    checks: Checklist, expected: Expected, found: ServiceFacts, cluster: ClusterFacts | None
) -> None:
    has = found.primary.providers if found.primary else found.providers
    base = found.primary.on_demand_base if found.primary else 0
    name, shown = "capacity providers", _shown(has, base) or "none"
    unknown = set(has) - cluster.providers if cluster else set()
    wanted = {one: weight for one, weight in expected.service.capacity_providers.items() if weight}
    if unknown:
        fix = f"add {listed(unknown)} to the cluster (`aws ecs put-cluster-capacity-providers`)"
        checks.ng(name, f"{shown}; the cluster has no {listed(unknown)}", fix)
        return
    checks.require(
        expected.adopt.service or (_same(has, wanted) and base == expected.service.on_demand_base),
        name,
        shown,
        f"the configuration says {_shown(wanted, expected.service.on_demand_base)}: correct "
        "service.capacity_providers and on_demand_base, or create the service again; a deployment "
        "keeps the providers that the service has",
    )


def _same(has: Mapping[str, int], wanted: Mapping[str, int]) -> bool:
    """Whether both are the same. The weight of a single provider does not matter."""
    used = {one: weight for one, weight in has.items() if weight}
    return used.keys() == wanted.keys() and (len(wanted) == 1 or used == wanted)


def _shown(providers: Mapping[str, int], base: int) -> str:
    """``FARGATE_SPOT 1, after 3 on demand``."""
    weights = ((name, weight) for name, weight in sorted(providers.items()) if weight)
    text = ", ".join(f"{name} {weight}" for name, weight in weights)
    return f"{text}, after {base} on demand" if base else text


def _reads_keys(platform: str) -> bool:
    if platform in ("", "LATEST"):
        return True
    parts = platform.split(".")
    return all(part.isdigit() for part in parts) and tuple(map(int, parts)) >= _JSON_KEYS


def _definition(checks: Checklist, expected: Expected, facts: Facts) -> None:
    name = "task definition"
    if facts.service.value is None:
        checks.skip(because("the service is not known"), name, *_IN_DEFINITION)
        return
    missing, fix = "the one that serves was deregistered or deleted", "deploy an active revision"
    found = checks.value(facts.definition, name, missing, fix)
    if found is None:
        checks.skip(because("the task definition could not be read"), *_IN_DEFINITION)
        return
    family = expected.names.family
    checks.require(
        found.network_mode == "awsvpc" and found.short.partition(":")[0] == family,
        name,
        f"{found.short}, network mode {found.network_mode}",
        f"it must be of the family {family}, in network mode awsvpc: correct names.family, or "
        "register and deploy such a revision",
    )
    wanted = expected.service.container
    container = next((one for one in found.containers if one.name == wanted), None)
    has = listed(one.name for one in found.containers)
    checks.require(
        container is not None,
        "container",
        wanted if container else f"it has {has}",
        f"correct service.container, or register a revision with a container {wanted}",
    )
    if container is None:
        checks.skip(because(f"there is no container {wanted}"), *_IN_DEFINITION[1:])
    else:
        _container(checks, expected, facts, found, container)


def _container(
    checks: Checklist, expected: Expected, facts: Facts, found: Definition, container: Container
) -> None:
    _mapped(checks, expected, facts, found)
    node = found.running_raft(expected.raft_ports, container.name) or container
    of_node = "" if node is container else f" of {node.name}"
    _stop_timeout(checks, expected, node, of_node)
    if node.optional:
        checks.ng(
            "essential",
            f"the task goes on without {node.name}, so ECS does not replace a voter that has died",
            f"register and deploy a revision in which {node.name} is essential",
        )
    _secrets(checks, expected, found, container)
    _variables(checks, expected, container)


def _mapped(checks: Checklist, expected: Expected, facts: Facts, found: Definition) -> None:
    """All containers of a task share its address. With awsvpc only the load balancer's port needs a
    mapping, so another owner's service may lack the others."""
    service, primary = expected.service, facts.service.there.primary
    mapped = {port for one in found.containers for port in one.ports}
    needed = {service.port, service.health[0], *expected.raft_ports}
    lacking, shown = needed - mapped, mapped if len(mapped) <= _MOST_PORTS else mapped & needed
    seen = f"maps {_ports(shown)}" + (f", not {_ports(lacking)}" if lacking else "")
    targets = primary.target_ports if primary else ()
    if len(targets) > 1:
        checks.ng(
            "ports",
            f"the tasks are in {len(targets)} target groups, and a deployment moves one",
            "create a second service beside this one and move to it (docs/adopting.md)",
        )
    elif targets and service.port not in targets:
        seen = f"the load balancer talks to {targets[0]}, not to {service.port}"
        checks.ng("ports", seen, f"set service.port = {targets[0]}")
    elif lacking and expected.adopt.service and service.port in mapped:
        checks.skip(f"{seen}; the group Raft shows whether the nodes answer there", "ports")
    else:
        fix = "correct the ports in [service] and [raft], or register a revision that maps them"
        checks.require(not lacking, "ports", seen, fix)


def _stop_timeout(checks: Checklist, expected: Expected, node: Container, whose: str) -> None:
    """A task that AWS ends gets SIGTERM, and SIGKILL after this time."""
    timeout = FARGATE_SECONDS if node.stop_timeout is None else node.stop_timeout
    wanted = DEPARTURE_SECONDS if expected.adopt.service else expected.service.stop_timeout_seconds
    checks.require(
        timeout >= wanted,
        "stop timeout",
        f"{timeout} s{whose}; a leader needs {DEPARTURE_SECONDS} s to hand over and be removed",
        f"register and deploy a revision with stopTimeout {wanted}: otherwise AWS kills a node "
        "that still votes",
    )


def _secrets(
    checks: Checklist, expected: Expected, found: Definition, container: Container
) -> None:
    plain = [
        name
        for one in found.containers
        for name, value in one.environment.items()
        if looks_secret(name, value) and name not in expected.service.not_secret
    ]
    where = "the container's `secrets`" if expected.adopt.service else "[service.secrets]"
    checks.require(
        not plain,
        "secrets",
        f"{listed(plain)} in plain text"
        if plain
        else f"none in plain text, {len(container.secrets)} by reference",
        "change the value, because everybody who may describe task definitions can read it; put "
        f"the new one into Secrets Manager, name it in {where}, and register a revision. If it is "
        "no secret, name it in service.not_secret",
    )


def _variables(checks: Checklist, expected: Expected, container: Container) -> None:
    wanted = expected.environment
    wrong = lacking(wanted, container.environment)
    checks.require(
        not wrong,
        "variables",
        f"{listed(wrong)} is not what {expected.dialect.name} needs"
        if wrong
        else "as the Raft dialect needs them",
        f"register a revision with {listed(f'{name}={wanted[name]}' for name in wrong)}: otherwise "
        "green's nodes vote by themselves, and the deployment is refused",
    )


def _ports(ports: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(ports)))
