"""Finds unsafe settings in a container definition that uses ZooKeeper's official image.

A ``Finding`` with a fix blocks the deployment, unless it's marked ``unsure``.
"""

import re
from collections.abc import Iterator, Mapping

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift_guard.servers.zookeeper.config import OLDEST, SUPPORTED


def check_container(container: Container, serving: Container) -> Iterator[Finding]:
    """Yield the problems with a container's version, server ID, member list and health check.
    ``serving`` is the container definition that it replaces."""
    yield from _check_minor_version(_parse_minor_version(container), _parse_minor_version(serving))
    new, old = container.environment, serving.environment
    if old.get("ZOO_MY_ID") not in (None, new.get("ZOO_MY_ID", "1")):  # the image defaults to 1
        problem = f"ZOO_MY_ID was {old['ZOO_MY_ID']} and is now {new.get('ZOO_MY_ID', 'not set')}"
        yield Finding(
            "server id",
            problem,
            "keep the previous ID, which the other servers use to identify this node",
        )
    if (before := _list_voter_ids(old)) and (after := _list_voter_ids(new)) != before:
        problem = (
            f"ZOO_SERVERS changed from {', '.join(before)} to {', '.join(after) or 'an empty list'}"
        )
        fix = "keep the previous list, because servers with different lists could form two quorums"
        yield Finding("member list", problem, fix)
    if re.search(r"zkServer\.sh\W+status|zkCli\.sh", container.health_command):
        problem = "if the quorum is lost, this check fails on every node and ECS stops all tasks"
        fix = "check the port instead, for example with `nc -z localhost 2181`"
        yield Finding("health check", problem, fix, unsure=True)


def _check_minor_version(new: int | None, old: int | None) -> Iterator[Finding]:
    """Check a change from 3.``old`` to 3.``new``, where ``None`` means unknown. ZooKeeper only
    promises that a minor version works with the previous one."""
    if new is None:
        return
    if (3, new) < OLDEST:
        yield Finding(
            "version", f"the image is ZooKeeper 3.{new}", f"use a different image ({SUPPORTED})"
        )
    elif old is not None and new > old + 1:
        fix = f"deploy 3.{old + 1} first, unless you have tested the two versions together"
        yield Finding("version", f"3.{old} to 3.{new} skips a version", fix, unsure=True)
    elif old is not None and new < old:
        fix = f"make sure that 3.{new} can read data written by 3.{old}"
        yield Finding("version", f"3.{old} to 3.{new} is a downgrade", fix, unsure=True)


def _parse_minor_version(container: Container) -> int | None:
    match = re.search(r"(?:^|/)zookeeper:3\.(\d+)", container.image)
    return int(match[1]) if match else None


def _list_voter_ids(variables: Mapping[str, str]) -> list[str]:
    lines = re.findall(r"server\.(\d+)=(\S+)", variables.get("ZOO_SERVERS", ""))
    return sorted(server_id for server_id, rest in lines if ":observer" not in rest)
