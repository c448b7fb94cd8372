"""Writes a first ``quorumshift.toml``, from a name or from a running service.

What could not be read becomes a comment in the draft. A guessed server is marked, for ``doctor``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping

from quorumshift import registry
from quorumshift.adapters.aws.ecs.instances import FIRST_DYNAMIC, LAST_DYNAMIC
from quorumshift.adopt.obstacles import SECRETS_MANAGER, to_do
from quorumshift.adopt.running_service import RunningService
from quorumshift.adopt.team_tables import with_team_tables
from quorumshift.config.deployment import LONGEST_DEADLINE, OWN_ALARMS, Deployment
from quorumshift.config.raft import Raft
from quorumshift.config.service import looks_secret
from quorumshift.domain.deployment.appspec import ON_DEMAND, SPOT
from quorumshift.domain.handover.steps import DEPARTURE_SECONDS
from quorumshift.domain.releases import FORMAT

_LONGEST_WAIT_BY_ECS = 1380
_LONGEST_GRACE = 3600
_SPARE_MINUTES = 120
"""The part of a deadline that is reserved for green's start and for the handover."""
_BACKUP = (
    "# For a daily backup in S3, add these two. `quorumshift manual recovery` says what they need.",
    "# snapshot_days = 30",
    "# snapshot_daily = true",
)
_GUESSED = "guessed = true # TO DO: check this table, and then remove this line"


def draft(name: str) -> str:
    """Draft the configuration of a new service with this name."""
    text = _FRESH.replace("SERVER", "\n".join(_server_keys(Raft().dialect))).replace("NAME", name)
    return with_team_tables(text)


def draft_of(seen: RunningService) -> str:
    """Draft the configuration of a running service."""
    alarms = seen.own_alarms if seen.rolls else seen.own_alarms[:OWN_ALARMS]
    sections = [
        (None, _opening(seen)),
        ("service", _service(seen)),
        ("service.environment", _environment(seen)),
        ("cluster", _cluster(seen)),
        ("adopt", _adopt(seen)),
        ("adopt.secrets", _secrets(seen)),
        ("names", _names(seen)),
        (None, [_declared(seen)]) if seen.preset else _raft(seen),
        ("load_balancer", _balancer(seen)),
        ("images", _images(seen)),
        ("deployment", _deployment(seen)),
        ("alarms", [_key("own", alarms)] if alarms else []),
    ]
    text = "\n\n".join(
        "\n".join([*([f"[{title}]"] if title else []), *lines])
        for title, lines in ((title, list(lines)) for title, lines in sections)
        if lines
    )
    tags = {tag["key"]: tag.get("value", "") for tag in seen.described.get("tags") or ()}
    return with_team_tables(f"{text}\n", tags, seen.cluster)


def _opening(seen: RunningService) -> Iterator[str]:
    services = ",".join(one.service for one in seen.services)
    yield f"# Drafted by `quorumshift init --from-service {seen.cluster}/{services}`."
    yield "# `quorumshift manual configuration` explains every key. `doctor` says what is missing."
    for sentence in to_do(seen):
        yield f"# TO DO: {' '.join(sentence.split())}"
    yield _key("format", FORMAT)


def _service(seen: RunningService) -> Iterator[str]:
    yield _key("name", seen.name)
    if seen.app is not None:
        yield _key("container", seen.app.name)
    if port := _port(seen):
        yield _key("port", port)
    if seen.health_path and not seen.grpc:
        yield _key("health_path", seen.health_path)
    if seen.health_elsewhere:
        yield _key("health_port", seen.health_port)
        yield '# trial_path = "/"'
    yield _key("desired_count", seen.nodes)
    if seen.cpu and seen.memory and not (seen.rolls and seen.foreign_capacity):
        yield _key("cpu", seen.cpu)
        yield _key("memory", seen.memory)
    if seen.app is not None and seen.app.stop_seconds:
        yield _key("stop_timeout_seconds", min(max(seen.app.stop_seconds, DEPARTURE_SECONDS), 120))
    if seen.grace_seconds:
        yield _key("health_grace_seconds", min(seen.grace_seconds, _LONGEST_GRACE))
    if seen.capacity and seen.capacity.keys() <= {ON_DEMAND, SPOT}:
        shares = ", ".join(f"{name} = {weight}" for name, weight in sorted(seen.capacity.items()))
        yield f"capacity_providers = {{ {shares} }}"
        if seen.on_demand_base and SPOT in seen.capacity:
            yield _key("on_demand_base", min(seen.on_demand_base, 9))


def _port(seen: RunningService) -> int:
    """The port that users reach; 0: not known. Without a load balancer it is most likely the
    server's own, or else the first that the container maps."""
    behind_balancer = (seen.container.port,) if seen.container else ()
    if not seen.rolls:
        return next(iter(behind_balancer), 0)
    usual = seen.raft_keys
    of_server = (usual["port"],) if seen.server_kind else ()
    ports = (*behind_balancer, *of_server, *(seen.app.ports if seen.app else ()))
    return next((one for one in ports if one != usual.get("peer_port")), 0)


def _environment(seen: RunningService) -> Iterator[str]:
    """Draft the variables. An adopted service needs none: its live revision has them."""
    if seen.app is None or seen.is_ours_to_deploy:
        return
    for name, value in seen.app.environment.items():
        if not looks_secret(name, value):
            yield _key(name, value)


def _cluster(seen: RunningService) -> Iterator[str]:
    if seen.siblings:
        yield _key("services", tuple(one.service for one in seen.services))
    if seen.other_containers:
        yield _key("other_containers", seen.other_containers)


def _adopt(seen: RunningService) -> Iterator[str]:
    subnets = tuple(dict.fromkeys(each for one in seen.services for each in one.subnets))
    for name, value in (("vpc", seen.vpc), ("private_subnets", subnets)):
        if value:
            yield _key(name, value)
    if seen.security_groups:
        yield _key("tasks_security_group", seen.security_groups[0])
    if seen.other_security_groups:
        yield _key("other_security_groups", seen.other_security_groups)
    if ports := _host_ports(seen):
        yield _key("host_ports", ports)
    yield _key("cluster", True)
    if seen.balancer:
        yield _key("load_balancer", seen.balancer)
        yield _key("load_balancer_dns_name", seen.balancer_dns)
        if seen.balancer_groups:
            yield _key("load_balancer_security_group", seen.balancer_groups[0])
    if len(seen.groups) == 2 and seen.is_ours_to_deploy:
        yield _key("blue_target_group", seen.groups[0])
        yield _key("green_target_group", seen.groups[1])
        if seen.production is not None:
            yield _key("production_listener", seen.production.arn)
        if seen.test is not None:
            yield _key("test_listener", seen.test.arn)
    if seen.is_ours_to_deploy:
        yield _key("service", True)
        if seen.has_group:
            yield _key("deployment_group", True)
        if seen.task_role:
            yield _key("task_role", seen.task_role)
        if seen.execution_role:
            yield _key("execution_role", seen.execution_role)
        used = {role for one in seen.siblings for role in (one.task_role, one.execution_role)}
        if others := used - {"", seen.task_role, seen.execution_role}:
            yield _key("other_roles", tuple(sorted(others)))
        if roles := {role for _, role in seen.safeguards.hook_roles}:
            yield _key("hook_roles", tuple(sorted(roles)))


def _host_ports(seen: RunningService) -> str:
    """The instances' ports that lead to the server's, unless they are the same."""
    port = seen.raft_keys.get("port", Raft().port)
    bound = {one.host_ports[port] for one in seen.services if port in one.host_ports} - {port}
    if 0 in bound:
        bound = bound - {0} | {FIRST_DYNAMIC, LAST_DYNAMIC}
    return "-".join(map(str, sorted({min(bound), max(bound)}))) if bound else ""


def _secrets_to_copy(seen: RunningService) -> Mapping[str, str]:
    return {} if seen.app is None or seen.is_ours_to_deploy else seen.app.secrets


def _secrets(seen: RunningService) -> Iterator[str]:
    for name, given in _secrets_to_copy(seen).items():
        if SECRETS_MANAGER in given:
            arn, part = _split_secret(given)
            yield _key(name, f"{arn}#{part}" if part else arn)


def _names(seen: RunningService) -> Iterator[str]:
    yield _key("cluster", seen.cluster)
    if seen.is_ours_to_deploy:
        yield _key("service", seen.service)
    for name, value in (
        ("family", seen.family),
        ("application", seen.has_group and seen.application),
        ("deployment_group", seen.has_group and seen.deployment_group),
        ("repository", seen.has_own_repository and seen.repository.partition("/")[2]),
    ):
        if value:
            yield _key(name, value)
    if seen.by_guard or (seen.rolls and not seen.our_stack):
        yield _key("by_guard", True)
    if seen.by_region or not seen.our_stack:
        yield _key("by_region", True)


def _images(seen: RunningService) -> Iterator[str]:
    if seen.repository and not seen.has_own_repository:
        yield _key("allow", (seen.repository,))


def _declared(seen: RunningService) -> str:
    marked = f"[raft]\n{_GUESSED}\n" if seen.is_guessed else "[raft]\n"
    return seen.declaration.replace("[raft]\n", marked, 1).strip()


def _raft(seen: RunningService) -> tuple[str, list[str]]:
    unknown = [] if seen.server_kind else [f"# port = {Raft().port}"]
    own = registry.server_kind(seen.dialect).own_keys
    needed = (*own.drafted, *(() if seen.siblings else own.drafted_if_managed))
    lines = (one.replace("NAME", seen.name) for one in needed)
    keys = [*_server_keys(seen.dialect), *lines, *unknown, *[_GUESSED] * seen.is_guessed]
    if seen.rolls and "raft.snapshot_days" in own.exclusive:
        keys += _BACKUP
    return "raft", keys


def _server_keys(kind: str) -> Iterator[str]:
    """Yield the keys of ``[raft]`` that select a server kind, with its usual ports."""
    yield _key("dialect", kind)
    for dotted, value in registry.server_kind(kind).own_keys.defaults.items():
        if dotted.startswith("raft."):
            yield _key(dotted.removeprefix("raft."), value)


def _balancer(seen: RunningService) -> Iterator[str]:
    if seen.production is None:
        return
    yield _key("listener_port", seen.production.port)
    if seen.grpc:
        yield _key("grpc", True)
    if seen.test is not None and seen.is_ours_to_deploy:
        yield _key("test_listener_port", seen.test.port)
    if not seen.secured:
        yield _key("plain_http", True)
    else:
        yield '# host = "service.example.com"'
        if seen.production.certificate and not seen.is_ours_to_deploy:
            yield _key("certificate", seen.production.certificate)


def _deployment(seen: RunningService) -> Iterator[str]:
    if seen.rolls:
        yield _key("engine", "rolling")
        if seen.observe_only:
            yield f"{_key('observe_only', True)} # nothing is guarded; remove this line to guard"
        yield f"{_key('roll_back_others', True)} # a bad version, whoever deployed it"
        if (needed := seen.nodes * Deployment().node_minutes) > Deployment().deadline_minutes:
            yield _key("deadline_minutes", needed)
        return
    has, usual = seen.safeguards, Deployment()
    by_ecs = seen.controller == "ECS" and len(seen.groups) == 2
    if by_ecs:
        yield _key("engine", "ecs")
    if has.config and (by_ecs or seen.controller != "ECS"):
        yield _key("config", has.config)
    stays = usual.termination_wait_minutes if has.wait_minutes is None else has.wait_minutes
    # ECS's bake time is the rollback window, so blue keeps its votes for as much of it as it can.
    wait = min(stays, _LONGEST_WAIT_BY_ECS) if by_ecs else stays
    if has.wait_minutes is not None:
        yield _key("termination_wait_minutes", wait)
    if wait < stays:
        yield _key("bake_minutes", stays - wait)
    needed = has.manual_minutes + has.traffic_minutes + stays + _SPARE_MINUTES
    if needed > usual.deadline_minutes:
        yield _key("deadline_minutes", min(needed, LONGEST_DEADLINE))


def _split_secret(given: str) -> tuple[str, str]:
    """``arn:…:secret:name-abc123:key::`` → ARN and key."""
    parts = given.split(":")
    return ":".join(parts[:7]), parts[7] if len(parts) > 7 else ""


def _key(name: str, value: str | int | bool | tuple[str, ...]) -> str:
    key = name if re.fullmatch(r"[A-Za-z0-9_-]+", name) else json.dumps(name, ensure_ascii=False)
    return f"{key} = {json.dumps(value, ensure_ascii=False)}"


_FRESH = """\
# The service, its tasks, and how it is deployed. `quorumshift manual configuration` explains every
# key. `quorumshift doctor` says what is missing.
format = 3

[service]
# All other names are made from this one.
name = "NAME"
# The container that the load balancer talks to, and its port.
container = "app"
port = 8080
# Answers 200 to 299 when the task may get traffic.
health_path = "/health"
# The number of tasks, each with a voter: 3, 5, 7 or 9.
desired_count = 3
cpu = 256
memory = 512
# The image of the first revision: a tag in the ECR repository NAME, which must exist.
image_tag = "v1"

# Variables of the container that are not secret.
[service.environment]

# Variable = the name of a secret that is generated for it.
[service.secrets]

# The kind of server, and its ports. For a Raft that is built into your service, read
# `quorumshift manual your-own-raft`.
[raft]
SERVER

[load_balancer]
# Your certificate in AWS Certificate Manager, and the name that it is for:
# certificate = "arn:aws:acm:REGION:ACCOUNT:certificate/ID"
# host = "NAME.example.com"
# Without a certificate users connect by HTTP, which everybody on the way can read:
plain_http = true

[deployment]
config = "CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
"""
