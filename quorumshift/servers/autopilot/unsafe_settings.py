"""Finds the versions and settings with which a deployment of Consul or Nomad goes wrong.

Both allow an upgrade by at most two releases, such as from 1.9 to 1.11 (Consul, "Upgrade
instructions"; Nomad's upgrade guide). Nomad supports no downgrade, and Consul is held to the same.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.text import comma_list

if TYPE_CHECKING:
    from quorumshift.adapters.http import JsonResponse
    from quorumshift.servers.autopilot import AutopilotKind
    from quorumshift.servers.autopilot.nodes import Agent

Version = tuple[int, ...]
_LONGEST_STEP = 2
_FEWEST_EXPECTED = 3
_EXPECT = re.compile(r"bootstrap[-_]expect\W+(\d+)", re.IGNORECASE)
_ALONE = re.compile(r"(?<!\S)--?(bootstrap|dev)(=true)?(?!\S)|\bbootstrap\"?\s*[:=]\s*true")
_OWN_CLUSTER = "so new tasks could form a separate cluster"
_EXPECT_ALL = "set bootstrap_expect to the cluster size on every server"
UNBLOCK = "remove the path from http_config.block_endpoints"
_RESTRICTIONS = {
    "Endpoint is blocked": UNBLOCK,
    "Access is restricted": "add the caller's subnet to http_config.allow_write_http_from",
    "too many concurrent connections": "raise limits.http_max_conns_per_client",
    "rate limit exceeded": "raise limits.request_limits",
}
"""Words of a refusal → its remedy. No token would help."""


def read_version(text: str) -> Version | None:
    """The numbers with which a version or an image tag begins; ``None``: it is no version."""
    found = re.match(r"v?(\d+\.\d+(\.\d+)?)", text)
    return tuple(map(int, found[1].split("."))) if found else None


def dotted(version: Version) -> str:
    """The version as it is written."""
    return ".".join(map(str, version))


def skips(one: Version, other: Version) -> bool:
    """Whether the two are known to be too far apart to run in one cluster."""
    return one[0] == other[0] and abs(one[1] - other[1]) > _LONGEST_STEP


def judge_container(
    kind: AutopilotKind, container: Mapping[str, Any], serving: Mapping[str, Any]
) -> Iterator[Finding]:
    """See ``ServerKind.judge_container``. Files inside an image cannot be seen here."""
    if version := _official_version(kind, container):
        yield _judge_version(kind, version, _official_version(kind, serving) or version)
    variables = (f"{one['name']}={one.get('value')}" for one in container.get("environment") or ())
    command = " ".join((*(container.get("entryPoint") or ()), *(container.get("command") or ())))
    text = " ".join((command, *variables))
    if alone := _ALONE.search(text):
        fix = f"remove that option, and {_EXPECT_ALL}"
        yield Finding("bootstrap", f"the container sets {alone[0]}, {_OWN_CLUSTER}", fix)
    elif few := [n for n in map(int, _EXPECT.findall(text)) if 0 < n < _FEWEST_EXPECTED]:
        yield Finding("bootstrap", f"bootstrap_expect is {few[0]}, {_OWN_CLUSTER}", _EXPECT_ALL)


def _official_version(kind: AutopilotKind, container: Mapping[str, Any]) -> Version | None:
    """The tag of any other image may count something else."""
    official = rf"(?:(?:.*/)?(?:hashicorp|library)/)?{kind.name}:(.+)"
    found = re.fullmatch(official, container.get("image") or "")
    return read_version(found[1]) if found else None


def _judge_version(kind: AutopilotKind, new: Version, old: Version) -> Finding:
    seen = f"{kind.title} {dotted(new)}" + ("" if new == old else f" (from {dotted(old)})")
    notes = "read HashiCorp's upgrade notes for both versions"
    if new < kind.oldest:
        return Finding("version", seen, f"use {dotted(kind.oldest)} or later")
    if new[:2] < old[:2]:
        fix = "restore a snapshot of the older version into a new cluster instead"
        return Finding("version", f"{seen} is a downgrade", fix)
    if skips(new, old):
        fix = f"deploy {old[0]}.{old[1] + _LONGEST_STEP} first"
        return Finding("version", f"{seen} is a jump of more than two releases", fix)
    if new[0] != old[0] or new < old[: len(new)]:
        return Finding(
            "version", f"{seen} may not be a supported version change", notes, unsure=True
        )
    return Finding("version", seen)


def warnings(kind: AutopilotKind, agents: Sequence[Agent]) -> dict[str, str]:
    """Judge running members: what was seen → what to do. None of it stops a deployment, because
    only a deployment can change it."""
    found = {}
    fewest = max(_FEWEST_EXPECTED, len(agents) / 2)
    if few := [one.address for one in agents if 0 < one.expects < fewest]:
        seen = f"bootstrap or a low bootstrap_expect is set on {comma_list(few)}, {_OWN_CLUSTER}"
        found[seen] = _EXPECT_ALL
    if staying := [one.address for one in agents if not one.leaves]:
        found[f"leave_on_terminate is disabled on {comma_list(staying)}"] = (
            "enable leave_on_terminate. Otherwise a stopped server remains a voter, and its "
            "replacement cannot join the gossip pool under the same name for up to two minutes"
        )
    if keyless := [one.address for one in agents if one.version < kind.whole_snapshots_from]:
        found[
            f"snapshots from {comma_list(keyless)} do not include the keyring that encrypts "
            "variables"
        ] = (
            f"upgrade to {dotted(kind.whole_snapshots_from)} or later. Until then, back up the "
            "server/keystore directory, which is needed to read restored variables"
        )
    if len(versions := sorted({one.version for one in agents})) > 1:
        seen = f"the servers run different versions: {comma_list(map(dotted, versions))}"
        found[seen] = "finish this upgrade before starting another"
    return found


def restriction(response: JsonResponse) -> str:
    """Name the option, other than the ACLs, with which a server has refused a request, and the
    remedy; empty: there is none."""
    if response.status < HTTPStatus.BAD_REQUEST:
        return ""
    return next((why for words, why in _RESTRICTIONS.items() if words in response.message), "")


def blocked(agent: Agent, paths: Iterable[str]) -> list[str]:
    """Those of these paths that the server's ``block_endpoints`` refuses."""
    whole = (f"/v1/{re.split('[?{]', path)[0]}" for path in paths)
    return [path for path in whole if path.startswith(agent.blocks)]
