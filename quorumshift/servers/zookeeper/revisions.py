"""Finds the traps that show in a container definition of ZooKeeper's official image."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.domain.cluster.policy import Finding
from quorumshift.servers.zookeeper.config import OLDEST, SUPPORTED

Container = Mapping[str, Any]


def judge(container: Container, serving: Container) -> Iterator[Finding]:
    """See ``ServerKind.judge_container``."""
    yield from _version(_minor(container), _minor(serving))
    new, old = _variables(container), _variables(serving)
    if old.get("ZOO_MY_ID") not in (None, new.get("ZOO_MY_ID", "1")):
        seen = f"ZOO_MY_ID was {old['ZOO_MY_ID']} and is now {new.get('ZOO_MY_ID', 'not set')}"
        yield Finding(
            "server id",
            seen,
            "keep the previous ID, which the other servers use to identify this node",
        )
    if (before := _listed(old)) and (after := _listed(new)) != before:
        seen = (
            f"ZOO_SERVERS changed from {', '.join(before)} to {', '.join(after) or 'an empty list'}"
        )
        fix = "keep the previous list, because servers with different lists could form two quorums"
        yield Finding("member list", seen, fix)
    command = " ".join((container.get("healthCheck") or {}).get("command") or ())
    if re.search(r"zkServer\.sh\W+status|zkCli\.sh", command):
        seen = "if the quorum is lost, this check fails on every node and ECS stops all tasks"
        fix = "check the port instead, for example with `nc -z localhost 2181`"
        yield Finding("health check", seen, fix, unsure=True)


def _version(new: int | None, old: int | None) -> Iterator[Finding]:
    """A minor version is promised to work beside the one before it, and no other."""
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


def _minor(container: Container) -> int | None:
    found = re.search(r"(?:^|/)zookeeper:3\.(\d+)", container.get("image") or "")
    return int(found[1]) if found else None


def _variables(container: Container) -> dict[str, str]:
    return {one["name"]: one.get("value", "") for one in container.get("environment") or ()}


def _listed(variables: Mapping[str, str]) -> list[str]:
    """The ids of the voters."""
    lines = re.findall(r"server\.(\d+)=(\S+)", variables.get("ZOO_SERVERS", ""))
    return sorted(one for one, rest in lines if ":observer" not in rest)
