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

_LOCAL = ("serializable=true", "/livez")
"""Parts of the paths at which etcd reports its own health, without a quorum. etcd 3.5.1 accepts
``serializable=true`` and still needs a quorum."""


@check("voters")
def check_health_path(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check the path that ECS and the load balancer request, if it is on etcd's port."""
    port, path = expected.service.health
    also = " and both target groups' health check paths" if expected.adopt.blue_target_group else ""
    if expected.raft.port == port and not expected.in_place:  # there nobody requests this key
        checks.require(
            any(each in path for each in _LOCAL),
            "health check",
            path,
            f"set service.health_path{also} to /health?serializable=true (etcd 3.5.3 or later). "
            "If the quorum is lost, the current path fails on every node, so ECS stops all tasks "
            "and their data is lost",
        )


@check("voters")
def check_health_commands(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check the containers of an adopted revision. ``etcdctl endpoint health`` reads a key, which
    needs a quorum."""
    definition = facts[read_definition].value
    if not (expected.adopt.service and definition):
        return
    needs_quorum = re.compile(rf"endpoint\W+health|:{expected.raft.port}/(health|readyz)\b")
    for one in definition.containers:
        command = one.health_command
        local = any(each in command for each in _LOCAL)
        if needs_quorum.search(command) and not (local or one.optional):
            checks.fail(
                f"health check of {one.name}",
                "if the quorum is lost, this check fails on every node and ECS stops all tasks",
                "register and deploy a revision whose health check runs `etcdctl endpoint status` "
                "or requests /health?serializable=true",
            )
