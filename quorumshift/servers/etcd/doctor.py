"""Checks that no health check of etcd needs a quorum.

Such a check fails on every node when the quorum is lost. ECS then stops all tasks, and with them
all data that could be recovered (etcd, ``server/etcdserver/api/etcdhttp/health.go``).
"""

from __future__ import annotations

import re

from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.service import read_definition

_LOCAL_HEALTH_MARKERS = ("serializable=true", "/livez")
"""Parts of the paths at which etcd reports its own health, without a quorum. etcd 3.5.1 accepts
``serializable=true`` and still needs a quorum."""


@check("voters")
def check_health_path(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that the health path works without a quorum, if it's requested on etcd's own port."""
    port, path = expected.service.health
    target_group_advice = (
        " and both target groups' health check paths" if expected.adopt.blue_target_group else ""
    )
    # A service that is guarded in place keeps its own health checks, so this path is unused.
    if expected.raft.port == port and not expected.in_place:
        checks.require(
            any(marker in path for marker in _LOCAL_HEALTH_MARKERS),
            "health check",
            path,
            f"set service.health_path{target_group_advice} to /health?serializable=true (etcd "
            "3.5.3 or later). If the quorum is lost, the current path fails on every node, so ECS "
            "stops all tasks and their data is lost",
        )


@check("voters")
def check_health_commands(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Fail if an essential container of an adopted service has a health check that needs a quorum.
    For example, ``etcdctl endpoint health`` does, because it reads a key."""
    definition = facts[read_definition].value
    if not (expected.adopt.service and definition):
        return
    needs_quorum = re.compile(rf"endpoint\W+health|:{expected.raft.port}/(health|readyz)\b")
    for container in definition.containers:
        command = container.health_command
        is_local = any(marker in command for marker in _LOCAL_HEALTH_MARKERS)
        if needs_quorum.search(command) and not (is_local or container.optional):
            checks.fail(
                f"health check of {container.name}",
                "if the quorum is lost, this check fails on every node and ECS stops all tasks",
                "register and deploy a revision whose health check runs `etcdctl endpoint status` "
                "or requests /health?serializable=true",
            )
